//! Expands a keepalived.conf into statements and braces: includes, `@host` conditions, parameters
//! and loops, in the order of keepalived.conf(5).

use super::{
    include::{self, Includes},
    parameters::{self, Definition, Loop, Reference},
    words::{split_braces, strip_comment, trim},
};
use crate::{
    FileAccess, ImportError, Options,
    ledger::{At, ITEM_BYTES, Ledger},
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

const MAX_INCLUDE_DEPTH: usize = 16;
/// The most loops and multi-line parameters inside each other.
const MAX_NESTING: usize = 32;
/// The most substitutions in one line.
const MAX_SUBSTITUTIONS: usize = 256;
const MAX_LINE_BYTES: usize = 16 << 10;

/// A statement, or a single brace.
pub(super) struct ConfigToken {
    pub at: At,
    pub text: String,
    /// It stems from a loop or a multi-line parameter, so its neighbours may be far away.
    pub is_expanded: bool,
}

pub(super) struct Expanded {
    /// The number of the main file.
    pub file: usize,
    pub tokens: Vec<ConfigToken>,
    /// The names in `@host` conditions, in order and with repetitions.
    pub hosts: Vec<String>,
}

/// Expands the file at `path` for the host `config_id`.
pub(super) fn expand(
    path: &Path,
    config_id: Option<&str>,
    options: &Options,
    files: &dyn FileAccess,
    ledger: &Ledger,
) -> Result<Expanded, ImportError> {
    let main = path.parent().unwrap_or(Path::new(""));
    let mut preprocessor = Preprocessor {
        includes: Includes { files, options, ledger, main },
        ledger,
        config_id,
        directories: Vec::new(),
        definitions: BTreeMap::new(),
        unfinished: None,
        tokens: Vec::new(),
        hosts: Vec::new(),
    };
    let file = preprocessor.file(path, 0)?;
    Ok(Expanded { file, tokens: preprocessor.tokens, hosts: preprocessor.hosts })
}

struct Preprocessor<'a> {
    includes: Includes<'a>,
    ledger: &'a Ledger,
    config_id: Option<&'a str>,
    /// The directory of each open file, innermost last.
    directories: Vec<PathBuf>,
    definitions: BTreeMap<String, (At, Definition)>,
    /// The multi-line definition that the next line continues.
    unfinished: Option<Unfinished>,
    tokens: Vec<ConfigToken>,
    hosts: Vec<String>,
}

struct Unfinished {
    name: String,
    at: At,
    lines: Vec<(At, String)>,
}

const UNUSED: &str = "this parameter is not used";

impl Preprocessor<'_> {
    fn file(&mut self, path: &Path, depth: usize) -> Result<usize, ImportError> {
        let (file, text) = self.ledger.open(self.includes.files, path)?;
        self.directories.push(path.parent().unwrap_or(Path::new("")).to_owned());
        for (number, raw) in (1..).zip(text.lines()) {
            let at = At::new(file, number);
            let line = strip_comment(raw);
            if raw.is_empty() {
                self.finish_definition();
            } else if self.unfinished.is_some() && !line.is_empty() {
                self.continue_definition(at, &line);
            } else if !line.is_empty() {
                self.line(at, line, depth)?;
            }
        }
        self.finish_definition();
        self.directories.pop();
        Ok(file)
    }

    fn continue_definition(&mut self, at: At, line: &str) {
        let Some(unfinished) = &mut self.unfinished else { return };
        let text = trim(line.trim_suffix('\\'));
        if !text.is_empty() {
            self.ledger.skip(at, UNUSED);
            unfinished.lines.push((at, text.to_owned()));
        }
        if !line.ends_with('\\') {
            self.finish_definition();
        }
    }

    fn finish_definition(&mut self) {
        if let Some(Unfinished { name, at, lines }) = self.unfinished.take() {
            self.definitions.insert(name, (at, Definition::Lines(lines.into())));
        }
    }

    /// `depth` counts the loops and multi-line parameters around the line.
    fn line(&mut self, at: At, mut text: String, depth: usize) -> Result<(), ImportError> {
        if depth > MAX_NESTING {
            let limit = format!(
                "parameters and loops nest more than {MAX_NESTING} deep: does one refer to itself?"
            );
            return Err(self.ledger.limit(at, limit));
        }
        self.ledger.spend(at, ITEM_BYTES)?;
        for _ in 0..MAX_SUBSTITUTIONS {
            self.ledger.spend(at, text.len())?;
            if text.len() > MAX_LINE_BYTES {
                let limit = format!("the line expands to more than {MAX_LINE_BYTES} bytes");
                return Err(self.ledger.limit(at, limit));
            }
            if text.starts_with('@') {
                let Some(rest) = self.condition(at, &text) else { return Ok(()) };
                text = rest;
            } else if let Some((name, value)) = parameters::definition(&text) {
                self.define(at, name, value, depth);
                return Ok(());
            } else if text.starts_with("~SEQ") || text.starts_with("~LST") {
                return self.repeat(at, &text, depth);
            } else {
                match self.first_parameter(at, &text) {
                    None => return self.emit(at, &text, depth),
                    Some((range, Definition::Line(value))) => {
                        text.replace_range(range, &value);
                        text = trim(&text).to_owned();
                    }
                    Some((range, Definition::Lines(lines))) => {
                        return self.insert(at, &text[..range.start], &lines, depth);
                    }
                }
            }
        }
        let limit = format!(
            "the line needs more than {MAX_SUBSTITUTIONS} substitutions: does a parameter refer to \
             itself?"
        );
        Err(self.ledger.limit(at, limit))
    }

    /// Evaluates `@host` or `@^host`, and returns the rest of the line if it holds.
    fn condition(&mut self, at: At, line: &str) -> Option<String> {
        let (condition, rest) = line[1..].split_once([' ', '\t']).unwrap_or((&line[1..], ""));
        let host = condition.trim_prefix('^');
        if !rest.is_empty() && self.hosts.last().is_none_or(|last| last != host) {
            self.hosts.push(host.to_owned());
        }
        let holds = (self.config_id == Some(host)) != condition.starts_with('^');
        if !holds {
            self.ledger.skip(at, "the line is for another host: see --config-id");
        }
        holds.then(|| trim(rest).to_owned())
    }

    fn define(&mut self, at: At, name: &str, value: &str, depth: usize) {
        self.ledger.skip(at, UNUSED);
        if value.ends_with('\\') && depth == 0 {
            self.unfinished = Some(Unfinished { name: name.to_owned(), at, lines: Vec::new() });
            self.continue_definition(at, value);
        } else {
            self.definitions.insert(name.to_owned(), (at, Definition::Line(value.to_owned())));
        }
    }

    /// Finds the first parameter that is defined. A multi-line one must end the line.
    fn first_parameter(&self, at: At, line: &str) -> Option<(std::ops::Range<usize>, Definition)> {
        parameters::references(line).find_map(|reference| {
            let Some((defined_at, definition)) = self.definitions.get(reference.name) else {
                let value = self.predefined(at, &reference)?;
                return Some((reference.range, Definition::Line(value)));
            };
            let fits =
                matches!(definition, Definition::Line(_)) || reference.range.end == line.len();
            (fits && reference.arguments.is_empty()).then(|| {
                self.ledger.carry(*defined_at);
                (reference.range, definition.clone())
            })
        })
    }

    fn predefined(&self, at: At, reference: &Reference<'_>) -> Option<String> {
        Some(match reference.name {
            "_PWD" => {
                let directory = self.directories.last()?.join(".");
                let absolute: PathBuf =
                    self.includes.files.absolute(&directory).components().collect();
                let root = self.includes.options.root.as_deref();
                let root = root.map(|root| self.includes.files.absolute(root));
                let on_director = root.and_then(|root| absolute.strip_prefix(root).ok());
                on_director
                    .map_or(absolute.clone(), |path| Path::new("/").join(path))
                    .display()
                    .to_string()
            }
            "_INSTANCE" => self.config_id.unwrap_or("localhost").to_owned(),
            "_RANDOM" => {
                self.ledger.change(at, "the random number is the lowest of its range");
                reference.arguments.split_whitespace().next().unwrap_or("0").to_owned()
            }
            "_HASH" => "#".to_owned(),
            "_BANG" => "!".to_owned(),
            _ => return None,
        })
    }

    /// Expands a multi-line parameter. Its first line continues `before`.
    fn insert(
        &mut self,
        at: At,
        mut before: &str,
        lines: &[(At, String)],
        depth: usize,
    ) -> Result<(), ImportError> {
        self.ledger.carry(at);
        if lines.is_empty() {
            return self.emit(at, before, depth);
        }
        for (line_at, line) in lines {
            self.line(*line_at, format!("{}{line}", std::mem::take(&mut before)), depth + 1)?;
        }
        Ok(())
    }

    fn repeat(&mut self, at: At, line: &str, depth: usize) -> Result<(), ImportError> {
        let Some((each, body)) = self.parse_loop(at, line) else {
            self.ledger.ignore(at, "the loop is invalid");
            return Ok(());
        };
        self.ledger.spend(at, each.rounds.saturating_mul(ITEM_BYTES / 4 * each.names.len()))?;
        for round in 0..each.rounds {
            for (variable, name) in each.names.iter().enumerate() {
                let value = Definition::Line(each.value(round, variable));
                self.definitions.insert(name.clone(), (At::default(), value));
            }
            self.line(at, body.to_owned(), depth + 1)?;
        }
        Ok(())
    }

    /// Returns a loop and the text that it repeats.
    fn parse_loop<'l>(&self, at: At, line: &'l str) -> Option<(Loop, &'l str)> {
        let (kind, rest) = line.split_once('(')?;
        let (inside, body) = rest.split_once(')')?;
        let each = match trim(kind) {
            "~LST" => Loop::list(inside)?,
            kind @ ("~SEQ" | "~SEQx") => {
                let mut inside = inside.to_owned();
                for _ in 0..MAX_SUBSTITUTIONS {
                    match self.first_parameter(at, &inside) {
                        Some((range, Definition::Line(value))) if inside.len() < MAX_LINE_BYTES => {
                            inside.replace_range(range, &value);
                        }
                        _ => break,
                    }
                }
                Loop::sequence(&inside, kind == "~SEQx")?
            }
            _ => return None,
        };
        Some((each, trim(body)))
    }

    fn emit(&mut self, at: At, line: &str, depth: usize) -> Result<(), ImportError> {
        if let Some(pattern) = include::pattern(line) {
            return self.include(at, pattern, depth);
        }
        let parts = split_braces(line);
        if parts.is_empty() {
            self.ledger.carry(at);
        }
        self.ledger.spend(at, parts.len().saturating_sub(1) * ITEM_BYTES)?;
        let token = |text: &str| ConfigToken { at, text: text.to_owned(), is_expanded: depth > 0 };
        self.tokens.extend(parts.into_iter().map(token));
        Ok(())
    }

    fn include(&mut self, at: At, pattern: &str, depth: usize) -> Result<(), ImportError> {
        if self.directories.len() > MAX_INCLUDE_DEPTH {
            let limit = format!(
                "includes nest more than {MAX_INCLUDE_DEPTH} deep: does a file include itself?"
            );
            return Err(self.ledger.limit(at, limit));
        }
        // Searching for files costs far more than a line.
        self.ledger.spend(at, 32 * ITEM_BYTES)?;
        let directory = self.directories.last().cloned().unwrap_or_default();
        for path in self.includes.find(at, pattern, &directory) {
            self.file(&path, depth)?;
        }
        Ok(())
    }
}
