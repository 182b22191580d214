//! Records what becomes of each line of the input, and enforces the limits on its size.

use crate::{
    FileAccess, ImportError, ImportFinding, Line, Options, Report, Suggestion, Summary, Treatment,
    files::MAX_FILES,
};
use lvs_base::text::{
    Format,
    characters::{Unreadable, visible},
    decode,
};
use std::{
    cell::{Cell, Ref, RefCell},
    collections::BTreeMap,
    path::Path,
    rc::Rc,
};

/// The limit on all input, after includes, macros and ranges are expanded.
const MAX_EXPANDED_BYTES: usize = 128 << 20;
/// The approximate memory of a line, server or address besides its text. It counts towards the size
/// limit.
pub(crate) const ITEM_BYTES: usize = 128;
/// The same for a service, which is written, read back and compared.
pub(crate) const SERVICE_BYTES: usize = 4096;
/// A line in a macro can have a different finding in each expansion.
const MAX_NOTES_PER_LINE: usize = 4;
const MAX_DIFFERENCES: usize = 1000;
const MAX_TEXT_CHARS: usize = 160;
const MAX_NOTE_CHARS: usize = 500;

const UNREAD: &str = "the importer has no translation for this line: add its effect by hand";

/// A line of the input, or a block of lines. Line 0 stands for the whole file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct At {
    pub file: usize,
    pub line: usize,
    pub last_line: usize,
}

impl At {
    pub fn new(file: usize, line: usize) -> Self {
        Self { file, line, last_line: line }
    }

    pub fn first_line(self) -> Self {
        Self::new(self.file, self.line)
    }

    pub fn covers(self, other: Self) -> bool {
        self.file == other.file && self.line <= other.line && other.last_line <= self.last_line
    }
}

/// A value and the line that set it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Found<T> {
    pub value: T,
    pub at: At,
}

impl<T> Found<T> {
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Found<U> {
        Found { value: convert(self.value), at: self.at }
    }
}

/// The state of a line without findings. A line that is read several times, for several directors
/// or as part of a macro, has the greatest of its states.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum LineState {
    Blank,
    /// The original never evaluates it, for this reason.
    Skipped(&'static str),
    /// Nothing has translated it yet. If that remains so, it is unsupported.
    Unread,
    Carried,
}

struct InputFile {
    name: String,
    text: Rc<str>,
    lines: Vec<LineState>,
}

/// Shared by all stages of an import, hence the interior mutability.
pub(crate) struct Ledger {
    tool: &'static str,
    files: RefCell<Vec<InputFile>>,
    numbers: RefCell<BTreeMap<String, usize>>,
    findings: RefCell<BTreeMap<(At, Treatment), Vec<String>>>,
    differences: RefCell<Vec<String>>,
    notes: RefCell<Vec<String>>,
    /// The parts that are not written, each with the equal one that stands for it.
    twins: RefCell<BTreeMap<At, At>>,
    max_bytes: usize,
    spent_bytes: Cell<usize>,
}

impl Ledger {
    pub fn new(tool: &'static str, options: &Options) -> Self {
        Self {
            tool,
            files: RefCell::default(),
            numbers: RefCell::default(),
            findings: RefCell::default(),
            differences: RefCell::default(),
            notes: RefCell::default(),
            twins: RefCell::default(),
            max_bytes: options.max_expanded_bytes.unwrap_or(usize::MAX).min(MAX_EXPANDED_BYTES),
            spent_bytes: Cell::new(0),
        }
    }

    pub fn tool(&self) -> &'static str {
        self.tool
    }

    /// Returns a file's number and text. Each file is read once, so stdin can be used repeatedly.
    pub fn open(
        &self,
        files: &dyn FileAccess,
        path: &Path,
    ) -> Result<(usize, Rc<str>), ImportError> {
        let name = visible(&path.display().to_string()).into_owned();
        let known = self.numbers.borrow().get(&name).copied();
        let number = match known {
            Some(number) => number,
            None => self.load(files, path, name)?,
        };
        let text = self.files.borrow()[number].text.clone();
        self.spend(At::new(number, 0), text.len() + ITEM_BYTES)?;
        Ok((number, text))
    }

    fn load(
        &self,
        files: &dyn FileAccess,
        path: &Path,
        name: String,
    ) -> Result<usize, ImportError> {
        let number = self.files.borrow().len();
        if number == MAX_FILES {
            let limit = format!("an import reads at most {MAX_FILES} files: narrow the includes");
            return Err(ImportError::Limit { place: name, limit });
        }
        let bytes =
            files.read(path).map_err(|source| ImportError::Read { file: name.clone(), source })?;
        let text: Rc<str> = decode(&bytes).content.into();
        if let Some((line, cause)) = Unreadable::find_line(&text) {
            return Err(ImportError::Unreadable { file: name, line, cause });
        }
        let lines = vec![LineState::Blank; text.lines().count()];
        let bytes = size_of_val(lines.as_slice());
        self.numbers.borrow_mut().insert(name.clone(), number);
        self.files.borrow_mut().push(InputFile { name, text, lines });
        self.spend(At::new(number, 0), bytes)?;
        Ok(number)
    }

    /// The texts of all files so far, by number.
    pub fn texts(&self) -> Vec<Rc<str>> {
        self.files.borrow().iter().map(|file| file.text.clone()).collect()
    }

    /// Charges expanded input to the limit.
    pub fn spend(&self, at: At, bytes: usize) -> Result<(), ImportError> {
        self.spent_bytes.set(self.spent_bytes.get().saturating_add(bytes));
        if self.spent_bytes.get() <= self.max_bytes {
            return Ok(());
        }
        let limit = self.max_bytes.div_ceil(1 << 20);
        Err(self.limit(
            at,
            format!(
                "the configuration expands beyond the limit of {limit} MiB: import it in parts, or \
                 shorten its loops and ranges"
            ),
        ))
    }

    /// Charges each line of a file that needs no expansion.
    pub fn spend_lines(&self, file: usize, text: &str) -> Result<(), ImportError> {
        self.spend(At::new(file, 0), text.lines().count() * ITEM_BYTES)
    }

    pub fn limit(&self, at: At, limit: String) -> ImportError {
        ImportError::Limit { place: self.place(at), limit }
    }

    /// The error for a file without any keyword of the tool.
    pub fn unrecognised(&self, file: usize, expected: &str) -> ImportError {
        let files = self.files.borrow();
        let InputFile { name, text, .. } = &files[file];
        let hint = match Format::guess(text).map(|(_, format)| format) {
            Some(Format::Keepalived) if self.tool != "keepalived" => {
                "use `lvs-agent import keepalived`".to_owned()
            }
            Some(Format::Ldirectord) if self.tool != "ldirectord" => {
                "use `lvs-agent import ldirectord`".to_owned()
            }
            Some(Format::Heartbeat) if self.tool != "heartbeat" => {
                "use `lvs-agent import heartbeat` on its directory".to_owned()
            }
            Some(Format::IpvsListing | Format::IpvsRules) => {
                "use `lvs-agent import ipvsadm`".to_owned()
            }
            Some(Format::ClusterFile) => "this is already a cluster file".to_owned(),
            _ => format!("expected {expected}"),
        };
        ImportError::Unrecognised { file: name.clone(), tool: self.tool, hint }
    }

    /// Renders `FILE:LINE`.
    pub fn place(&self, at: At) -> String {
        let name = self.files.borrow().get(at.file).map(|file| file.name.clone());
        let name = name.unwrap_or_default();
        if at.line == 0 { name } else { format!("{name}:{}", at.line) }
    }

    /// Notes that a line has content, which some stage must account for.
    pub fn expect(&self, at: At) {
        self.raise(at, LineState::Unread);
    }

    /// Notes that the original does not evaluate a line, unless it does so on another occasion.
    pub fn skip(&self, at: At, reason: &'static str) {
        self.raise(at, LineState::Skipped(reason));
    }

    pub fn carry(&self, at: At) {
        self.raise(at, LineState::Carried);
    }

    fn raise(&self, at: At, state: LineState) {
        let mut files = self.files.borrow_mut();
        let lines = files.get_mut(at.file).map(|file| &mut file.lines);
        if let Some(line) = lines.and_then(|lines| lines.get_mut(at.line.checked_sub(1)?)) {
            *line = state.max(*line);
        }
    }

    /// A change concerns only the first line of a block: the others have their own outcomes.
    pub fn change(&self, at: At, note: impl AsRef<str>) {
        self.record(at.first_line(), Treatment::Changed, note.as_ref());
    }

    pub fn ignore(&self, at: At, note: impl AsRef<str>) {
        self.record(at, Treatment::Ignored, note.as_ref());
    }

    pub fn refuse(&self, at: At, note: impl AsRef<str>) {
        self.record(at, Treatment::Unsupported, note.as_ref());
    }

    /// True if a line within `block` is unsupported.
    pub fn has_refusal(&self, block: At) -> bool {
        let findings = self.findings.borrow();
        let later = findings.range((block.first_line(), Treatment::Carried)..).map(|(key, _)| key);
        later.take_while(|(at, _)| block.covers(*at)).any(|(_, it)| *it == Treatment::Unsupported)
    }

    pub fn record(&self, at: At, outcome: Treatment, note: &str) {
        self.carry(at);
        let mut findings = self.findings.borrow_mut();
        let notes = findings.entry((at, outcome)).or_default();
        if notes.len() < MAX_NOTES_PER_LINE {
            push_new(notes, printable(note, MAX_NOTE_CHARS));
        }
    }

    /// Notes that `kept` stands for `twin` in the output, and so gets its comments.
    pub fn merge(&self, twin: At, kept: At) {
        if twin != kept && twin.line > 0 {
            self.twins.borrow_mut().entry(twin).or_insert(kept);
        }
    }

    pub fn twins(&self) -> Ref<'_, BTreeMap<At, At>> {
        self.twins.borrow()
    }

    pub fn difference(&self, text: &str) {
        let mut differences = self.differences.borrow_mut();
        if differences.len() < MAX_DIFFERENCES {
            push_new(&mut differences, printable(text, MAX_NOTE_CHARS));
        }
    }

    /// Adds something to know or do before applying the result.
    pub fn note(&self, text: &str) {
        push_new(&mut self.notes.borrow_mut(), printable(text, MAX_NOTE_CHARS));
    }

    pub fn into_report(self, suggestions: Vec<Suggestion>) -> Report {
        let mut recorded = self.findings.into_inner().into_iter().peekable();
        let mut lines = Vec::new();
        let mut findings = Vec::new();
        for (number, file) in self.files.into_inner().iter().enumerate() {
            let texts: Vec<&str> = file.text.lines().collect();
            let mut entries = Vec::new();
            while let Some(((at, outcome), notes)) =
                recorded.next_if(|((at, _), _)| at.file == number)
            {
                entries.extend(notes.into_iter().map(|note| file.entry(&texts, at, outcome, note)));
            }
            lines.extend(file.account(&texts, &mut entries));
            entries.sort_by_key(|entry| entry.line);
            findings.append(&mut entries);
        }
        Report {
            tool: self.tool,
            complete: findings.iter().all(|entry| entry.outcome != Treatment::Unsupported),
            summary: Summary::count(&lines),
            lines,
            findings,
            differences: self.differences.into_inner(),
            notes: self.notes.into_inner(),
            suggestions,
        }
    }
}

impl InputFile {
    fn entry(&self, texts: &[&str], at: At, outcome: Treatment, note: String) -> ImportFinding {
        let text = at.line.checked_sub(1).and_then(|index| texts.get(index));
        let text = text.map_or_default(|text| excerpt(text));
        let line = at.line;
        let last_line = at.last_line;
        ImportFinding { file: self.name.clone(), line, last_line, text, outcome, note }
    }

    /// Gives each line its outcome. Adds entries for skipped and unread lines.
    fn account(&self, texts: &[&str], entries: &mut Vec<ImportFinding>) -> Vec<Line> {
        let mut worst: BTreeMap<usize, usize> = BTreeMap::new();
        for (index, entry) in entries.iter().enumerate() {
            for line in entry.line..=entry.last_line {
                let known = worst.entry(line).or_insert(index);
                if entries[*known].outcome < entry.outcome {
                    *known = index;
                }
            }
        }
        let mut lines = Vec::new();
        for (line, (state, text)) in (1..).zip(self.lines.iter().zip(texts)) {
            let (outcome, note) = match (*state, worst.get(&line)) {
                (LineState::Blank, _) => continue,
                (_, Some(index)) => (entries[*index].outcome, Some(entries[*index].note.clone())),
                (LineState::Carried, None) => (Treatment::Carried, None),
                (LineState::Skipped(reason), None) => (Treatment::Ignored, Some(reason.to_owned())),
                (LineState::Unread, None) => (Treatment::Unsupported, Some(UNREAD.to_owned())),
            };
            if let Some(note) = note.clone().filter(|_| !worst.contains_key(&line)) {
                entries.push(self.entry(texts, At::new(0, line), outcome, note));
            }
            lines.push(Line { file: self.name.clone(), line, text: excerpt(text), outcome, note });
        }
        lines
    }
}

fn push_new(list: &mut Vec<String>, text: String) {
    if !list.contains(&text) {
        list.push(text);
    }
}

/// Shortens a text and makes it safe for terminals and TOML comments.
fn printable(text: &str, max_chars: usize) -> String {
    let mut chars = text.chars().map(|c| if c == '\t' || c == '\n' { ' ' } else { c });
    let mut kept: String = chars.by_ref().take(max_chars).collect();
    kept.extend(chars.next().map(|_| '…'));
    visible(&kept).into_owned()
}

/// Quotes a line, up to anything that may be a password or key.
fn excerpt(line: &str) -> String {
    let start = &line[..line.floor_char_boundary(8 * MAX_TEXT_CHARS)];
    let line = start.split_ascii_whitespace().collect::<Vec<_>>().join(" ");
    let lower = line.to_ascii_lowercase();
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let starts = ["pass", "secret", "key"].into_iter().flat_map(|word| lower.match_indices(word));
    let ends = starts.filter_map(|(start, _)| {
        let end = start + lower[start..].find(|c| !is_name(c))?;
        let value = lower[end..].strip_prefix([' ', '='])?;
        (!value.starts_with(['#', '!', '}'])).then_some(end)
    });
    match ends.min() {
        Some(end) => format!("{} <redacted>", printable(&line[..end], MAX_TEXT_CHARS)),
        None => printable(&line, MAX_TEXT_CHARS),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excerpts_hide_secrets_and_escape_controls() {
        for (line, expected) in [
            ("\t auth_pass   s3cret", "auth_pass <redacted>"),
            ("auth_type PASS # simple", "auth_type PASS # simple"),
            ("passwd = \"s3cret\"", "passwd <redacted>"),
            ("$VRRP_PASSWORD=s3cret", "$VRRP_PASSWORD <redacted>"),
            ("key 1 hex:00ff", "key <redacted>"),
            ("router_id a\u{1b}[2J", "router_id a\\u001B[2J"),
        ] {
            assert_eq!(excerpt(line), expected);
        }
    }
}
