//! Collects and renders configuration errors with their positions, in file order.

use super::{
    budget::{Budget, Share},
    excerpt::Excerpts,
    files::Input,
};
use lvs_base::text::characters::visible;
use lvs_model::ServiceName;
use std::{cell::OnceCell, collections::BTreeSet, fmt, ops::Range};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FileProblem {
    /// The name of the file that has it.
    pub file: String,
    /// Starts at 1.
    pub line: usize,
    /// In characters, starting at 1.
    pub column: usize,
    /// The fault and its remedy.
    pub message: String,
    /// The source line above a line with a caret, without credentials. Empty if there is none.
    pub excerpt: String,
}

/// All problems in one file, or in several that form one configuration. Never empty.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Problems {
    /// The file's name as the user gave it.
    pub file: String,
    /// In file order.
    pub list: Vec<FileProblem>,
}

/// Maximum problems shown. Beyond that, most share one cause.
const MAX_SHOWN: usize = 100;
/// Reading stops at this many problems.
const MAX_PROBLEMS: usize = 1000;
/// Longer messages quote too much of the file, and are cut.
const MAX_MESSAGE_BYTES: usize = 2000;
/// Follows a problem that an administrator's limits might not cause.
const FOR_READERS: &str = "this is the limit for read-only clients: run `plan` as an \
     administrator, or with --offline";

impl Problems {
    /// A single problem at the byte `at` of `text`.
    pub(super) fn one(file: &str, text: &str, at: usize, message: impl Into<String>) -> Self {
        Self::one_in(Input::one(file, text), at, message)
    }

    pub(super) fn one_in(input: Input<'_>, at: usize, message: impl Into<String>) -> Self {
        let mut collector = ProblemCollector::for_input(input);
        collector.add(at, message);
        collector.into_problems()
    }

    /// The summary line printed before the problems.
    pub fn headline(&self) -> String {
        match self.list.len() {
            1 => format!("{} has 1 problem", self.file),
            count @ ..MAX_PROBLEMS => format!("{} has {count} problems", self.file),
            count => format!("{} has at least {count} problems", self.file),
        }
    }

    /// One `file:line:column: message` line per problem, and a count of any that were omitted.
    pub fn lines(&self) -> Vec<String> {
        let place = |p: &FileProblem| format!("{}:{}:{}: {}", p.file, p.line, p.column, p.message);
        let mut lines: Vec<String> = self.list.iter().take(MAX_SHOWN).map(place).collect();
        if self.list.len() > MAX_SHOWN {
            lines.push(format!(
                "{}: … and {} more problems",
                self.file,
                self.list.len() - MAX_SHOWN
            ));
        }
        lines
    }

    /// Like [`Self::lines`], with each problem's excerpt below its message.
    pub fn details(&self) -> Vec<String> {
        let mut details = self.lines();
        for (detail, problem) in
            details.iter_mut().zip(&self.list).filter(|(_, problem)| !problem.excerpt.is_empty())
        {
            *detail = format!("{detail}\n{}", problem.excerpt);
        }
        details
    }
}

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.lines().join("\n"))
    }
}

impl std::error::Error for Problems {}

/// The distance between the entries of the line index, which is sparse so that a file of empty
/// lines does not take eight times its size.
const BLOCK_BYTES: usize = 256;

/// Bounds the memory for the values of one file. Address ranges and inherited checks can make them
/// far larger than the text. A file with the most services and servers uses about half.
const VALUE_BUDGET_BYTES: usize = 512 << 20;

/// The regular expressions of a file so far.
#[derive(Default)]
pub(super) struct CompiledPatterns {
    pub(super) valid: BTreeSet<String>,
    pub(super) effort: usize,
}

/// Collects problems by byte offset while a file is read, and decides when reading stops.
pub(super) struct ProblemCollector<'s> {
    input: Input<'s>,
    pub(super) budget: Budget<'s>,
    /// The line in which each block begins.
    block_lines: OnceCell<Vec<usize>>,
    found: Vec<(usize, String)>,
    /// The lines with an unknown key, which may be a misspelt `password`.
    doubtful_lines: BTreeSet<usize>,
    spent_bytes: usize,
    pub(super) patterns: CompiledPatterns,
    /// The sorted ranges of the tables that several services share.
    shared: Vec<Range<usize>>,
    /// The service that is being read or validated.
    service: Option<ServiceName>,
}

impl<'s> ProblemCollector<'s> {
    pub(super) fn new(file: &'s str, text: &'s str) -> Self {
        Self::for_input(Input::one(file, text))
    }

    pub(super) fn for_input(input: Input<'s>) -> Self {
        Self {
            input,
            budget: Budget::FULL,
            block_lines: OnceCell::new(),
            found: Vec::new(),
            doubtful_lines: BTreeSet::new(),
            spent_bytes: 0,
            patterns: CompiledPatterns::default(),
            shared: Vec::new(),
            service: None,
        }
    }

    /// A problem in a shared table is reported once, with the first service that has it.
    pub(super) fn add(&mut self, at: usize, message: impl Into<String>) {
        if self.has_stopped() {
            return;
        }
        let mut message = message.into();
        if message.len() > MAX_MESSAGE_BYTES {
            message = format!("{}…", &message[..message.floor_char_boundary(MAX_MESSAGE_BYTES)]);
        }
        let next = self.shared.get(self.shared.partition_point(|range| range.end <= at));
        if next.is_some_and(|range| range.contains(&at)) {
            if self.found.iter().any(|known| known.0 == at && known.1.starts_with(&message)) {
                return;
            }
            message.extend(self.service.iter().map(|name| format!(" (used by service {name})")));
        }
        self.found.push((at, message));
    }

    /// Reports an unknown key, and hides the values in its line.
    pub(super) fn add_unknown_key(&mut self, at: usize, message: String) {
        self.doubtful_lines.insert(self.line_in_text(at));
        self.add(at, message);
    }

    /// The part of the size limit `full` that the budget grants.
    pub(super) fn limit(&self, full: usize) -> usize {
        self.budget.share.scale(full)
    }

    /// Reports that a [`Self::limit`] is exceeded.
    pub(super) fn add_excess(&mut self, at: usize, message: String) {
        let is_full = self.budget.share == Share::FULL;
        self.add(at, if is_full { message } else { format!("{message}; {FOR_READERS}") });
    }

    /// Marks a table that services share. Call it in file order.
    pub(super) fn mark_shared(&mut self, range: Range<usize>) {
        self.shared.push(range);
    }

    /// Sets the service that problems in shared tables name.
    pub(super) fn set_service(&mut self, service: Option<&ServiceName>) {
        self.service = service.cloned();
    }

    pub(super) fn spent_bytes(&self) -> usize {
        self.spent_bytes
    }

    pub(super) fn count(&self) -> usize {
        self.found.len()
    }

    /// Whether there are too many problems or values to go on, or no time. [`Self::finish`] fails
    /// then.
    pub(super) fn has_stopped(&self) -> bool {
        self.found.len() >= MAX_PROBLEMS
            || self.spent_bytes > self.limit(VALUE_BUDGET_BYTES)
            || (self.budget.is_late)()
    }

    /// Accounts for the memory of the value at `at`.
    pub(super) fn spend(&mut self, at: usize, bytes: usize) {
        if self.spent_bytes + bytes > self.limit(VALUE_BUDGET_BYTES) {
            let limit = self.limit(VALUE_BUDGET_BYTES) >> 20;
            let remedy = "use fewer address ranges and fewer per-server checks";
            self.add_excess(
                at,
                format!(
                    "the configuration up to here expands beyond the limit of {limit} MiB: \
                     {remedy}"
                ),
            );
        }
        self.spent_bytes += bytes;
    }

    /// Names another position in a message: `line 7`, or `web.toml:7` if there are several files.
    pub(super) fn place_of(&self, at: usize) -> String {
        match self.input.part_at(at) {
            (_, item) if self.input.is_generated => item.to_owned(),
            _ if self.input.starts.is_empty() => format!("line {}", self.line_of(at)),
            (_, file) => format!("{file}:{}", self.line_of(at)),
        }
    }

    /// The 1-based line of byte offset `at` in its file.
    pub(super) fn line_of(&self, at: usize) -> usize {
        1 + self.line_in_text(at) - self.line_in_text(self.input.part_at(at).0)
    }

    fn line_in_text(&self, at: usize) -> usize {
        let bytes = self.input.text.as_bytes();
        let at = at.min(self.input.text.len());
        let newlines = |bytes: &[u8]| bytes.iter().filter(|byte| **byte == b'\n').count();
        let block_lines = self.block_lines.get_or_init(|| {
            let ends = bytes.chunks(BLOCK_BYTES).scan(1, |line, block| {
                *line += newlines(block);
                Some(*line)
            });
            std::iter::once(1).chain(ends).collect()
        });
        block_lines[at / BLOCK_BYTES] + newlines(&bytes[at - at % BLOCK_BYTES..at])
    }

    /// The 1-based line and column of byte offset `at`.
    pub(super) fn position(&self, at: usize) -> (usize, usize) {
        let before = &self.input.text[..self.input.text.floor_char_boundary(at)];
        let start = before.rfind('\n').map_or(0, |end| end + 1);
        (self.line_of(at), before[start..].chars().count() + 1)
    }

    /// Returns `value`, which may only be missing if there are problems.
    pub(super) fn finish<T>(mut self, value: Option<T>) -> Result<T, Problems> {
        if (self.budget.is_late)() {
            self.found = vec![(0, format!("the file takes too long to read; {FOR_READERS}"))];
        }
        if self.found.is_empty() {
            return Ok(value.expect("a missing value is always reported as a problem"));
        }
        Err(self.into_problems())
    }

    fn into_problems(mut self) -> Problems {
        self.found.sort();
        self.found.dedup();
        let mut excerpts = Excerpts::new(self.input.text);
        let problem = |(number, (at, message)): (usize, &(usize, String))| {
            let (line, column) = self.position(*at);
            let mut excerpt = String::new();
            let mut message = message.clone();
            if number < MAX_SHOWN {
                excerpt = excerpts.at(*at, self.doubtful_lines.contains(&self.line_in_text(*at)));
                message = excerpts.clean(&message, *at);
            }
            let file = self.input.part_at(*at).1.to_owned();
            FileProblem { file, line, column, message: visible(&message).into_owned(), excerpt }
        };
        Problems {
            file: self.input.name.to_owned(),
            list: self.found.iter().enumerate().map(problem).collect(),
        }
    }
}
