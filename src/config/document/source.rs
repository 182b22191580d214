//! Parts of a TOML file that are parsed one at a time, so that memory does not grow with the file.

use super::syntax::SyntaxErrors;
use crate::problem::ProblemCollector;
use std::{borrow::Cow, ops::Range};
use toml::de::DeTable;
use toml_parser::{Source, lexer::TokenKind};

/// Maximum weight of a part. The parser needs roughly 64 bytes per unit.
const MAX_WEIGHT: usize = 6_000_000;
/// The parser keeps every syntax error of a part, so heavier parts report only their first.
const MAX_WEIGHT_FOR_ALL_ERRORS: usize = 100_000;
/// So do longer ones: each byte of one string or comment can be an error, which takes 400 bytes.
const MAX_BYTES_FOR_ALL_ERRORS: usize = 64 << 10;
/// The deepest valid value is nested 9 levels. Dropping a parsed tree recurses, and the parser's
/// own limit counts brackets and dotted keys separately, so it does not protect the stack.
const MAX_NESTING: usize = 12;

/// A header with the keys below it, or the keys before the first header.
pub(crate) struct SourceSection<'s> {
    /// The first two keys of the header, without quotes; empty where there is none.
    pub(crate) path: [&'s str; 2],
    /// The number of keys in the header.
    pub(crate) depth: usize,
    /// The header has double brackets.
    pub(crate) is_array: bool,
    /// The byte offset of the header.
    pub(crate) at: usize,
    end: usize,
    weight: usize,
    /// The offset of the first bracket that is nested too deeply.
    too_deep: Option<usize>,
}

impl SourceSection<'_> {
    /// Translates the offsets of a section from a text that begins at `start`.
    pub(crate) fn shifted(self, start: usize) -> Self {
        let too_deep = self.too_deep.map(|at| at + start);
        Self { at: self.at + start, end: self.end + start, too_deep, ..self }
    }

    pub(crate) fn range(&self) -> Range<usize> {
        self.at..self.end
    }
}

/// Splits a text at its headers. This only runs the lexer, which allocates nothing.
pub(crate) fn sections(text: &str) -> impl Iterator<Item = SourceSection<'_>> {
    let empty = |at| SourceSection {
        path: [""; 2],
        depth: 0,
        is_array: false,
        at,
        end: at,
        weight: 0,
        too_deep: None,
    };
    let mut section = empty(0);
    let mut nesting = 0_usize;
    let mut is_line_start = true;
    let mut is_in_header = false;
    Source::new(text).lex().filter_map(move |token| {
        let kind = token.kind();
        let at = token.span().start();
        // No value looks like this header, so it ends a list whose closing bracket is missing.
        let is_header = kind == TokenKind::LeftSquareBracket
            && is_line_start
            && (nesting == 0 || text[at..].starts_with("[[service"));
        let mut done = None;
        if is_header || kind == TokenKind::Eof {
            let next = SourceSection { is_array: text[at..].starts_with("[["), ..empty(at) };
            done = Some(SourceSection { end: at, ..std::mem::replace(&mut section, next) });
            nesting = 0;
            is_in_header = true;
        }
        // A table takes as much memory as 20 tokens, and a list as 4.
        section.weight += match kind {
            _ if is_header => 20,
            TokenKind::Dot | TokenKind::LeftCurlyBracket => 20,
            TokenKind::LeftSquareBracket => 4,
            _ => 1,
        };
        match kind {
            TokenKind::Newline => is_in_header = false,
            TokenKind::Atom | TokenKind::BasicString | TokenKind::LiteralString if is_in_header => {
                if let Some(key) = section.path.get_mut(section.depth) {
                    *key = text[at..token.span().end()].trim_matches(['"', '\'']);
                }
                section.depth += 1;
            }
            _ if is_in_header => {}
            TokenKind::LeftSquareBracket | TokenKind::LeftCurlyBracket => nesting += 1,
            TokenKind::RightSquareBracket | TokenKind::RightCurlyBracket => {
                nesting = nesting.saturating_sub(1)
            }
            _ => {}
        }
        if nesting > MAX_NESTING {
            section.too_deep.get_or_insert(at);
        }
        is_line_start =
            kind == TokenKind::Newline || (is_line_start && kind == TokenKind::Whitespace);
        done
    })
}

/// Sections that form a TOML document when they are put together.
#[derive(Default)]
pub(crate) struct Part {
    /// Ranges of the file, each after its offset in the part.
    runs: Vec<(usize, Range<usize>)>,
    weight: usize,
    /// The weight of the parts that are parsed together with it.
    other_weight: usize,
}

impl Part {
    /// The whole text as one part; `None` and a problem if it is too large.
    pub(crate) fn whole(text: &str, problems: &mut ProblemCollector<'_>) -> Option<Self> {
        let mut part = Self::default();
        sections(text).try_for_each(|section| part.push(&section, problems))?;
        Some(part)
    }

    /// Appends a section; `None` and a problem if the part becomes too large or deep to parse.
    pub(crate) fn push(
        &mut self,
        section: &SourceSection<'_>,
        problems: &mut ProblemCollector<'_>,
    ) -> Option<()> {
        if let Some(at) = section.too_deep {
            problems.add(
                at,
                format!(
                    "brackets are nested more than {MAX_NESTING} deep here: check that each one \
                     is closed"
                ),
            );
            return None;
        }
        self.weight += section.weight;
        let limit = problems.limit(MAX_WEIGHT);
        if self.weight + self.other_weight > limit {
            problems.add_excess(section.at, too_large(limit));
            return None;
        }
        match self.runs.last_mut() {
            Some((_, run)) if run.end == section.at => run.end = section.end,
            last => {
                let offset = last.map_or(0, |(offset, run)| *offset + run.len());
                self.runs.push((offset, section.at..section.end));
            }
        }
        Some(())
    }

    /// An empty part that will be in memory together with `other`, and so shares its size limit.
    pub(crate) fn beside(other: &Self) -> Self {
        Self { other_weight: other.other_weight + other.weight, ..Self::default() }
    }

    /// Whether a part that can be split should not grow further.
    pub(crate) fn is_full(&self) -> bool {
        let bytes = self.runs.last().map_or(0, |(offset, run)| offset + run.len());
        self.weight > MAX_WEIGHT_FOR_ALL_ERRORS / 2 || bytes > MAX_BYTES_FOR_ALL_ERRORS / 2
    }

    /// Translates an offset in the part to one in the file.
    pub(crate) fn in_file(&self, at: usize) -> usize {
        let run = self.runs[..self.runs.partition_point(|(offset, _)| *offset <= at)].last();
        run.map_or(0, |(offset, run)| run.start + (at - offset))
    }
}

fn too_large(limit: usize) -> String {
    format!(
        "the table that starts here is over the limit of {} million tokens (each nested table \
         counts as 20): shorten it, or write its entries as [[service]] and [[service.server]] \
         tables",
        limit as f64 / 1e6
    )
}

/// Parses the parts of one file and keeps their syntax errors.
pub(crate) struct PartParser<'s> {
    text: &'s str,
    pub(crate) errors: SyntaxErrors<'s>,
}

impl<'s> PartParser<'s> {
    pub(crate) fn new(text: &'s str) -> Self {
        Self { text, errors: SyntaxErrors::new(text) }
    }

    /// Parses a part and hands it to `read`; `None` if it has syntax errors.
    pub(crate) fn parse<T>(
        &mut self,
        part: &Part,
        read: impl FnOnce(&DeTable<'_>, &mut Self) -> T,
    ) -> Option<T> {
        let text = self.text_of(part);
        let document = self.document(part, &text)?;
        Some(read(&document, self))
    }

    /// Parses several parts, and hands those without syntax errors to `read`.
    pub(crate) fn parse_together<T>(
        &mut self,
        parts: &[&Part],
        read: impl FnOnce(&[Option<DeTable<'_>>], &mut Self) -> T,
    ) -> T {
        let texts: Vec<_> = parts.iter().map(|part| self.text_of(part)).collect();
        let documents: Vec<_> =
            parts.iter().zip(&texts).map(|(part, text)| self.document(part, text)).collect();
        read(&documents, self)
    }

    fn text_of(&self, part: &Part) -> Cow<'s, str> {
        let whole = self.text;
        match part.runs.as_slice() {
            [(_, run)] => whole[run.clone()].into(),
            runs => runs.iter().map(|(_, run)| &whole[run.clone()]).collect(),
        }
    }

    fn document<'t>(&mut self, part: &Part, text: &'t str) -> Option<DeTable<'t>> {
        if self.errors.is_full() {
            return None;
        }
        let is_large =
            part.weight > MAX_WEIGHT_FOR_ALL_ERRORS || text.len() > MAX_BYTES_FOR_ALL_ERRORS;
        let parsed = if is_large {
            DeTable::parse(text).map_err(|error| vec![error])
        } else {
            let (document, errors) = DeTable::parse_recoverable(text);
            if errors.is_empty() { Ok(document) } else { Err(errors) }
        };
        match parsed {
            Ok(document) => Some(document.into_inner()),
            Err(errors) => {
                for error in errors {
                    self.errors.add(
                        part.in_file(error.span().map_or(0, |span| span.start)),
                        error.message(),
                    );
                }
                None
            }
        }
    }
}
