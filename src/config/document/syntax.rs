//! Replaces TOML syntax errors with their likely causes, one message per cause.

use super::decode::clip;
use crate::{
    excerpt::line_around,
    files::Input,
    keepalived,
    problem::{ProblemCollector, Problems},
};
use lvs_base::text::{
    Format, Text,
    characters::{Suspect, Unreadable},
    decode, prompt,
};
use lvs_model::state::join_abbreviated;
use std::{collections::BTreeMap, ops::Range, path::Path};
use toml::de::DeValue;
use toml_parser::{Source, lexer::TokenKind};

/// Parsing stops when this many lines have errors.
const MAX_LINES: usize = 1000;
/// A longer value is not parsed again to explain its error. Inside a string, it has met no limit.
const MAX_EXPLAINED_BYTES: usize = 4096;

/// The first syntax error of each line.
pub(crate) struct SyntaxErrors<'s> {
    text: &'s str,
    /// By the offset of the line.
    lines: BTreeMap<usize, LineError>,
}

struct LineError {
    end: usize,
    at: usize,
    message: String,
}

impl<'s> SyntaxErrors<'s> {
    pub(super) fn new(text: &'s str) -> Self {
        Self { text, lines: BTreeMap::new() }
    }

    pub(super) fn is_full(&self) -> bool {
        self.lines.len() >= MAX_LINES
    }

    pub(super) fn add(&mut self, at: usize, message: &str) {
        let at = self.text.floor_char_boundary(at);
        if !self.is_full()
            && self.lines.range(..=at).next_back().is_none_or(|(_, line)| line.end < at)
        {
            let Range { start, end } = line_around(self.text, at);
            self.lines.insert(start, LineError { end, at, message: message.to_owned() });
        }
    }

    /// Fails if there are errors. `wanted` is the expected kind of file.
    pub(crate) fn check(self, file: &str, wanted: Format) -> Result<(), Problems> {
        let input = Input::one(file, self.text);
        self.check_all(input, wanted)
    }

    /// Like [`SyntaxErrors::check`], for a text that may consist of several files.
    pub(crate) fn check_all(mut self, input: Input<'_>, wanted: Format) -> Result<(), Problems> {
        let mut problems = ProblemCollector::for_input(input);
        for (file, range) in input.documents().into_iter().rev() {
            let lines = self.lines.split_off(&range.start);
            if lines.is_empty() {
                continue;
            }
            match other_format(file, &self.text[range.clone()], wanted) {
                Some((at, message)) => problems.add(range.start + at, message),
                None => self.explain(lines, &mut problems),
            }
        }
        problems.finish(Some(()))
    }

    fn explain(&self, lines: BTreeMap<usize, LineError>, problems: &mut ProblemCollector<'_>) {
        // Pasting leaves the same fault on many lines.
        let mut pasted = BTreeMap::<String, Vec<usize>>::new();
        for (start, LineError { end, at, message }) in lines {
            let line = &self.text[start..end];
            match paste_fault(line) {
                Some((offset, cause)) => pasted.entry(cause).or_default().push(start + offset),
                None => problems.add(at, typing_fault(line).unwrap_or(message)),
            }
        }
        for (cause, places) in pasted {
            let others: Vec<usize> = places[1..].iter().map(|at| problems.line_of(*at)).collect();
            let also = if others.is_empty() {
                String::new()
            } else {
                format!(" (also on line {})", join_abbreviated(&others))
            };
            problems.add(places[0], format!("{cause}{also}"));
        }
    }
}

/// Detects that an unparsable text is in another format or encoding, and returns the position and a
/// message.
pub(crate) fn other_format(file: &str, text: &str, wanted: Format) -> Option<(usize, String)> {
    if let Some((at, unreadable)) = Unreadable::find(text) {
        return Some((at, format!("this line has {unreadable}")));
    }
    let by_name = || Some((0, Format::of_name(Path::new(file))?));
    let (at, found) = Format::guess(text).or_else(by_name)?;
    let remedy = match found {
        _ if found == wanted => return None,
        Format::ClusterFile => "pass it to `lvs-agent apply`",
        Format::AgentFile => "pass it with --config",
        Format::Keepalived | Format::Ldirectord | Format::Heartbeat => found.import_advice()?,
        _ if wanted == Format::AgentFile => "`lvs-agent configure` writes one",
        Format::IpvsListing | Format::IpvsRules | Format::Script => {
            "`lvs-agent ipvs restore FILE` creates one from ipvsadm's rules"
        }
        Format::Haproxy | Format::Nginx | Format::Json | Format::Yaml => {
            "`lvs-agent export` writes one"
        }
    };
    Some(match found {
        Format::ClusterFile | Format::AgentFile => {
            (at, format!("this is {found}, not {wanted}: {remedy}"))
        }
        _ => (at, format!("this is {found}, and {wanted} is TOML: {remedy}")),
    })
}

/// Finds a copy-and-paste artefact in a line, with its offset.
fn paste_fault(line: &str) -> Option<(usize, String)> {
    if prompt::strip(line).is_some() {
        return Some((
            0,
            "this line is a shell prompt, copied from a terminal: remove it".to_owned(),
        ));
    }
    if line.trim_start().starts_with("```") {
        return Some((0, "this line is a Markdown fence: remove it".to_owned()));
    }
    let (at, suspect) = Source::new(line)
        .lex()
        .find_map(|token| {
            let at = token.span().start();
            let content = &line[at..token.span().end()];
            let is_closed = |quote| content.len() > 1 && content.ends_with(quote);
            // Strings and comments may hold any character but controls.
            let is_free = match token.kind() {
                TokenKind::Comment => true,
                TokenKind::BasicString | TokenKind::MlBasicString => is_closed('"'),
                TokenKind::LiteralString | TokenKind::MlLiteralString => is_closed('\''),
                _ => false,
            };
            let skipped = if is_free {
                content.find(|c: char| c.is_ascii_control() && c != '\t')?
            } else {
                0
            };
            Suspect::find(&content[skipped..])
                .map(|(offset, suspect)| (at + skipped + offset, suspect))
        })
        // The lexer skips a byte order mark at the start of its input.
        .or_else(|| Suspect::find(line).filter(|_| line.starts_with('\u{feff}')))?;
    Some((at, format!("this line has {suspect}")))
}

/// Recognises the syntax of other configuration files. Values are left out, since they may be
/// secret.
fn typing_fault(line: &str) -> Option<String> {
    let line = line.trim();
    if line.starts_with([';', '!']) || line.starts_with("//") {
        return Some("comments start with `#`".to_owned());
    }
    let (key, rest) = line.split_at(
        line.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(line.len()),
    );
    if !key.starts_with(char::is_alphabetic) {
        return None;
    }
    let key = clip(key);
    let rest = rest.split('#').next().unwrap_or_default().trim();
    if let Some(hint) = keepalived::keyword_hint(&key) {
        return Some(format!("`{key}`: {hint}"));
    }
    let Some(value) = rest.strip_prefix('=').map(str::trim) else {
        return (!line.contains('='))
            .then(|| format!("`{key}` needs `=` and a value, as in `port = 80`"));
    };
    if value.len() > MAX_EXPLAINED_BYTES {
        return None;
    }
    let is_valid = value.bytes().all(|byte| byte.is_ascii_digit()) || DeValue::parse(value).is_ok();
    if is_valid
        || value.contains(['"', '\'', '{'])
        || value.starts_with('[') != value.ends_with(']')
    {
        return None;
    }
    let what = if key.starts_with("address") { "the address" } else { "the value" };
    Some(format!("`{key}`: put {what} in quotes"))
}

/// Decodes the bytes of a TOML file. `file` names it in messages.
///
/// # Errors
/// The text is [`Unreadable`], or bytes in a legacy encoding appear outside a comment. Guessing the
/// encoding could silently change the text that a check expects.
pub fn decode_file(file: &str, bytes: Vec<u8>, wanted: Format) -> Result<String, Problems> {
    let Text { content, is_lossy } = decode(&bytes);
    let undecoded = is_lossy.then(|| first_undecoded(&content)).flatten();
    let Some(at) = Unreadable::find(&content).map(|(at, _)| at).or(undecoded) else {
        return Ok(content);
    };
    let own = (
        at,
        "this line has bytes that are not UTF-8 outside of a comment: save the file as UTF-8"
            .to_owned(),
    );
    let (at, message) = other_format(file, &content, wanted).unwrap_or(own);
    Err(Problems::one(file, &content, at, message))
}

fn first_undecoded(text: &str) -> Option<usize> {
    Source::new(text).lex().filter(|token| token.kind() != TokenKind::Comment).find_map(|token| {
        let at = token.span().start();
        text[at..token.span().end()].find(char::REPLACEMENT_CHARACTER).map(|offset| at + offset)
    })
}
