//! Puts the comments of the input into the rendered files.
//!
//! `scan` ties each comment to a statement, and `secrets` withholds possible passwords. The tables
//! and keys know their input lines, which tells where a statement went. Comments are added to the
//! validated text, so they cannot change the configuration.

mod scan;
mod secrets;

use crate::{
    ledger::{At, Ledger},
    table::OutputTable,
};
use lvs_base::text::characters::visible;
use scan::{Comment, CommentPosition};
pub(crate) use scan::{Marker, first_hash};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    iter,
};

/// Keywords whose key has another name or does not record its line, with a part of the header of
/// the key's table.
const KEYS: [(&str, &str, &str); 21] = [
    ("virtual_ipaddress", "[[vip]]", "addresses"),
    ("virtual_router_id", "vrrp", "vrid"),
    ("priority", "vrrp", "priorities"),
    ("advert_int", "vrrp", "interval"),
    ("version", "vrrp", "version"),
    ("authentication auth_type", "vrrp", "password"),
    ("preempt nopreempt", "vrrp", "preempt"),
    ("preempt_delay", "vrrp", "preempt_delay"),
    ("unicast_peer unicast_src_ip", "vrrp", "peers"),
    ("lb_algo lvs_sched", "[[service]]", "scheduler"),
    ("lb_kind lvs_method", "]]", "forward"),
    ("persistence_timeout persistent", "persistence", "timeout"),
    ("checktype service", "check", "type"),
    ("delay_loop checkinterval", "check", "interval"),
    ("connect_timeout misc_timeout checktimeout negotiatetimeout", "check", "timeout"),
    ("retry nb_get_retry failurecount", "check", "fall"),
    ("delay_before_retry", "check", "retry"),
    ("connect_port checkport", "check", "port"),
    ("status_code", "check", "status"),
    ("misc_path", "check", "script"),
    ("script", "track", "command"),
];
/// The subtables that are searched for such a key. A group can have many routes.
const MAX_SEARCHED: usize = 4;
/// A part is merged across directors, then across servers, then across services.
const MAX_MERGES: usize = 3;
const MAX_KEYWORD_BYTES: usize = 48;

/// An output file.
pub(crate) struct Rendered {
    pub root: OutputTable,
    /// The last rendering of `root`.
    pub text: String,
    /// The size beyond which it does without comments.
    pub max_bytes: usize,
}

/// Adds the comments. Those that belong to no table go to the start or end of the first file.
pub(crate) fn insert(files: &mut [Rendered], marker: Marker, ledger: &Ledger) {
    let comments = scan::read(marker, ledger);
    if comments.is_empty() {
        return;
    }
    let twins = ledger.twins();
    let indexes: Vec<Index<'_>> = files.iter().map(|file| Index::new(&file.root, &twins)).collect();
    let homes: Vec<_> = indexes.iter().map(|index| index.homes(&comments)).collect();
    let mut margins: Vec<Margin> = files.iter().map(|_| Margin::default()).collect();
    let mut loose = Vec::new();
    let mut first_files = BTreeMap::new();
    for (number, comment) in comments.iter().enumerate() {
        let identity = (&comment.statement, &comment.lines);
        let is_copy = *first_files.entry(identity).or_insert(comment.at.file) != comment.at.file;
        let best = homes.iter().filter_map(|homes| Some(homes[number]?.fit)).min();
        if best.is_none() {
            loose.push(comment);
        }
        for (homes, margin) in homes.iter().zip(&mut margins) {
            match homes[number] {
                Some(home) if Some(home.fit) == best && !(home.is_merged && is_copy) => {
                    margin.add(comment, home.place);
                }
                Some(_) | None => {}
            }
        }
    }
    let mut ends = iter::once(around(&loose, &indexes[0], ledger));
    for (file, margin) in files.iter_mut().zip(margins) {
        let [head, tail] = ends.next().unwrap_or_default();
        let text = head + &margin.fill(&file.text) + &tail;
        if text.len() <= file.max_bytes {
            file.text = text;
        } else {
            ledger.note("A file is written without comments, since they would make it too large.");
        }
    }
}

/// Renders the comments without a table: those before a file's first table, and the others.
fn around(loose: &[&Comment], index: &Index<'_>, ledger: &Ledger) -> [String; 2] {
    let has_several = ledger.texts().len() > 1;
    let mut parts = [(String::new(), None), (String::new(), None)];
    let mut seen = BTreeMap::new();
    for comment in loose {
        let At { file, line, .. } = comment.at;
        if *seen.entry(comment.paragraphs()).or_insert(file) != file {
            continue;
        }
        let first = index.tables.range(At::new(file, 1)..At::new(file + 1, 0)).next();
        let (text, last_file) =
            &mut parts[usize::from(first.is_some_and(|(at, _)| at.line < line))];
        if last_file.replace(file) != Some(file) {
            text.push('\n');
            if has_several {
                let path = ledger.place(At::new(file, 0));
                *text += &format!("# From {}:\n", path.rsplit('/').next().unwrap_or_default());
            }
        }
        text.extend(comment.displaced().into_iter().map(|line| line + "\n"));
    }
    parts.map(|(text, _)| text)
}

/// How well a place suits a comment, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    /// The statement starts a table from this many lines. Derived tables have only that one.
    Table(Reverse<usize>),
    Key,
    /// The statement is within a table from this many lines.
    Inside(usize),
}

#[derive(Clone, Copy)]
enum CommentPlace<'t> {
    Table(&'t OutputTable),
    Line(usize),
    Inside(&'t OutputTable),
}

#[derive(Clone, Copy)]
struct Home<'t> {
    fit: Fit,
    place: CommentPlace<'t>,
    /// The place stems from an equal part elsewhere in the input.
    is_merged: bool,
}

/// The tables and lines of one output file by their origin, each with [`Home::is_merged`].
#[derive(Default)]
struct Index<'t> {
    tables: BTreeMap<At, (&'t OutputTable, bool)>,
    lines: BTreeMap<At, (usize, bool)>,
}

impl<'t> Index<'t> {
    fn new(root: &'t OutputTable, twins: &BTreeMap<At, At>) -> Self {
        let mut index = Self::default();
        index.add(root);
        for (twin, kept) in twins {
            let chain = iter::successors(Some(kept), |at| twins.get(*at)).take(MAX_MERGES);
            if let Some((table, _)) = chain.clone().find_map(|at| index.tables.get(at).copied()) {
                index.tables.entry(*twin).or_insert((table, true));
            }
            if let Some((line, _)) = chain.clone().find_map(|at| index.lines.get(at).copied()) {
                index.lines.entry(*twin).or_insert((line, true));
            }
        }
        index
    }

    fn add(&mut self, table: &'t OutputTable) {
        if table.at.line > 0 {
            let (known, _) = self.tables.entry(table.at).or_insert((table, false));
            // Groups, checks and pools can be derived from a service's line, and come before it.
            if table.header() == "[[service]]" && known.header() != table.header() {
                *known = table;
            }
        }
        for (at, line) in table.keys().iter().flat_map(|key| key.origins()) {
            if at.line > 0 {
                self.lines.entry(at.first_line()).or_insert((line, false));
            }
        }
        table.tables().iter().for_each(|inner| self.add(inner));
    }

    /// Finds the best place for each of the sorted comments.
    fn homes(&self, comments: &[Comment]) -> Vec<Option<Home<'t>>> {
        let of_key = |comment: &Comment| {
            let (line, is_merged) = *self.lines.get(&comment.at)?;
            Some(Home { fit: Fit::Key, place: CommentPlace::Line(line), is_merged })
        };
        let mut homes: Vec<Option<Home<'t>>> = comments.iter().map(of_key).collect();
        for (at, &(table, is_merged)) in &self.tables {
            let start = comments.partition_point(|comment| comment.at < at.first_line());
            let all = comments[start..].iter().zip(&mut homes[start..]);
            for (comment, home) in all.take_while(|(comment, _)| at.covers(comment.at)) {
                let length = at.last_line - at.line;
                let (fit, place) = if comment.at.line == at.line {
                    (Fit::Table(Reverse(length)), CommentPlace::Table(table))
                } else {
                    (Fit::Inside(length), CommentPlace::Inside(table))
                };
                if home.is_none_or(|home| fit < home.fit) {
                    *home = Some(Home { fit, place, is_merged });
                }
            }
        }
        homes
    }
}

/// The comments of one output file, by its line numbers.
#[derive(Default)]
struct Margin {
    above: BTreeMap<usize, Vec<String>>,
    behind: BTreeMap<usize, String>,
    below: BTreeMap<usize, Vec<String>>,
    /// Equal parts that became one often had equal comments.
    seen: BTreeSet<(usize, Vec<String>)>,
}

impl Margin {
    fn add(&mut self, comment: &Comment, place: CommentPlace<'_>) {
        let (line, side, is_displaced) = match (place, comment.side) {
            (CommentPlace::Table(table), CommentPosition::Below) => {
                (table.last_key_line(), CommentPosition::Below, false)
            }
            (CommentPlace::Table(table), side) => (table.line(), side, false),
            (CommentPlace::Line(line), side) => (line, side, false),
            (CommentPlace::Inside(table), side) => match line_of_key(table, comment.keyword()) {
                Some(line) if !table.is_inline() => (line, side, false),
                _ if table.is_inline() => (table.line(), CommentPosition::Above, true),
                _ => (table.last_key_line(), CommentPosition::Below, true),
            },
        };
        if !self.seen.insert((line, comment.lines.clone())) {
            return;
        }
        let is_taken = side == CommentPosition::Behind && self.behind.contains_key(&line);
        let lines =
            if is_displaced || is_taken { comment.displaced() } else { comment.lines.clone() };
        match side {
            CommentPosition::Behind if !is_taken => self.behind.extend([(line, lines.concat())]),
            CommentPosition::Above | CommentPosition::Behind => {
                self.above.entry(line).or_default().extend(lines)
            }
            CommentPosition::Below => self.below.entry(line).or_default().extend(lines),
        }
    }

    fn fill(&self, text: &str) -> String {
        let mut filled = String::new();
        for (number, line) in (1..).zip(text.lines()) {
            let indent = &line[..line.len() - line.trim_start().len()];
            let own = |comments: &BTreeMap<usize, Vec<String>>| -> String {
                let lines = comments.get(&number).into_iter().flatten();
                lines.flat_map(|it| [if it.is_empty() { "" } else { indent }, it, "\n"]).collect()
            };
            let behind = self.behind.get(&number).map_or_default(|it| format!("  {it}"));
            filled += &format!("{}{line}{behind}\n{}", own(&self.above), own(&self.below));
        }
        filled
    }
}

/// Finds the key that a statement with this keyword became.
fn line_of_key(table: &OutputTable, keyword: &str) -> Option<usize> {
    let known = KEYS.iter().find(|(keywords, ..)| keywords.split(' ').any(|it| it == keyword));
    let Some((_, header, name)) = known else { return Some(table.key(keyword)?.line()) };
    let inner = table.tables().iter().take_while(|inner| !inner.header().ends_with("server]]"));
    let tables = iter::once(table).chain(inner.take(MAX_SEARCHED));
    tables.filter(|it| it.header().contains(header)).find_map(|it| Some(it.key(name)?.line()))
}

impl Comment {
    fn keyword(&self) -> &str {
        self.statement.split([' ', '\t', '=', '{', '}', '"']).next().unwrap_or_default()
    }

    /// The lines without a blank one between them and the statement.
    fn paragraphs(&self) -> &[String] {
        &self.lines[..self.lines.iter().rposition(|line| !line.is_empty()).map_or(0, |it| it + 1)]
    }

    /// The lines for a place away from the statement, whose keyword then follows them.
    fn displaced(&self) -> Vec<String> {
        let mut lines = self.paragraphs().to_vec();
        let keyword = self.keyword();
        let is_prose = |line: &&mut String| {
            let first = line.trim_start_matches(['#', ' ']).split(' ').next().unwrap_or_default();
            self.side == CommentPosition::Behind
                || line.contains(char::is_alphabetic) && !first.contains(['=', '_'])
        };
        let is_adjacent = self.side != CommentPosition::Below && lines.len() == self.lines.len();
        let is_named = is_adjacent && (1..=MAX_KEYWORD_BYTES).contains(&keyword.len());
        if let Some(last) = lines.last_mut().filter(is_prose).filter(|_| is_named) {
            *last += &format!(" ({})", visible(keyword));
        }
        lines
    }
}
