//! Builds the tree of statements, with keepalived's recovery from errors.
//!
//! keepalived has no grammar apart from its keywords. A keyword decides whether a block follows, a
//! `{` is optional, and any `}` closes the innermost known block. Its VRRP and checker processes
//! each read the whole file and skip the other's blocks by counting braces, so they can disagree
//! about a damaged file. The tree is therefore built in two passes as well.

use super::{
    keywords::{self, KeywordFate, KeywordShape, Keywords},
    preprocess::ConfigToken,
    words::words,
};
use crate::{
    Treatment,
    ledger::{At, Ledger},
};
use lvs_base::text::characters::Suspect;
use lvs_config::closest;

/// Searching for similar keywords is slow, so only the first unknown ones get a hint.
const MAX_HINTS: usize = 50;

#[derive(Clone, Default)]
pub(super) struct Statement {
    /// Includes its block, if that is one stretch of a file.
    pub at: At,
    /// Its position in the expanded input.
    pub position: usize,
    pub text: String,
    pub words: Vec<String>,
    pub body: Vec<Statement>,
}

impl Statement {
    /// Gives the statement and all of its block this outcome.
    pub fn dismiss(&self, outcome: Treatment, note: &str, ledger: &Ledger) {
        ledger.record(self.at, outcome, note);
        for inner in self.body.iter().filter(|inner| !self.at.covers(inner.at)) {
            inner.dismiss(outcome, note, ledger);
        }
    }
}

/// The outcome for a token. It is understood if either pass understands it.
#[derive(Clone, Copy)]
enum TokenOutcome {
    Skipped,
    /// With the keywords that are valid there.
    Unknown(&'static [Keywords]),
    StrayBrace,
    Understood,
}

/// Returns the statements to translate, or `None` if the input has no keyword at all.
pub(super) fn parse(tokens: &[ConfigToken], ledger: &Ledger) -> Option<Statement> {
    let mut parser = StatementParser {
        tokens,
        next: 0,
        ledger,
        readings: vec![TokenOutcome::Skipped; tokens.len()],
    };
    let mut body = parser.top_level(keywords::VRRP, keywords::CHECKER);
    let mut of_checker = parser.top_level(keywords::CHECKER, keywords::VRRP);
    // Both passes read the shared blocks.
    of_checker
        .retain(|it| body.binary_search_by_key(&it.position, |known| known.position).is_err());
    body.append(&mut of_checker);
    parser.report_rest();
    let is_understood = parser.readings.iter().any(|it| matches!(it, TokenOutcome::Understood));
    is_understood.then(|| Statement { body, ..Statement::default() })
}

struct StatementParser<'a> {
    tokens: &'a [ConfigToken],
    next: usize,
    ledger: &'a Ledger,
    readings: Vec<TokenOutcome>,
}

impl StatementParser<'_> {
    fn top_level(
        &mut self,
        own: &'static [Keywords],
        other: &'static [Keywords],
    ) -> Vec<Statement> {
        self.next = 0;
        let mut statements = Vec::new();
        while let Some(statement) = self.advance() {
            let find = |table| keywords::find(table, &statement.words[0]);
            if let Some(known) = find(own).or(find(keywords::SHARED)) {
                statements.extend(self.complete(statement, known));
            } else if find(other).is_some() {
                self.skip_block();
            } else {
                self.reject(&statement, own);
            }
        }
        statements
    }

    /// Returns the next token as a statement without a body. It has at least one word.
    fn advance(&mut self) -> Option<Statement> {
        let ConfigToken { at, text, .. } = self.tokens.get(self.next)?;
        let mut words = words(text);
        if words.is_empty() {
            words.push(text.clone());
        }
        self.next += 1;
        Some(Statement {
            at: *at,
            position: self.next - 1,
            text: text.clone(),
            words,
            body: vec![],
        })
    }

    /// Consumes the next token if it is this brace.
    fn brace(&mut self, brace: &str) -> bool {
        let is_next = self.tokens.get(self.next).is_some_and(|token| token.text == brace);
        if is_next {
            self.readings[self.next] = TokenOutcome::Understood;
            self.next += 1;
        }
        is_next
    }

    fn skip_block(&mut self) {
        let mut depth = 0;
        while let Some(token) = self.tokens.get(self.next).filter(|it| depth > 0 || it.text == "{")
        {
            depth += i32::from(token.text == "{") - i32::from(token.text == "}");
            self.next += 1;
            if depth == 0 {
                break;
            }
        }
    }

    fn reject(&mut self, statement: &Statement, expected: &'static [Keywords]) {
        let reading = &mut self.readings[statement.position];
        if matches!(reading, TokenOutcome::Skipped) {
            *reading = if is_brace(&statement.text) {
                TokenOutcome::StrayBrace
            } else {
                TokenOutcome::Unknown(expected)
            };
        }
    }

    /// Reads the block of a statement. Returns the statement if it is to be translated.
    fn complete(&mut self, mut statement: Statement, known: &Keywords) -> Option<Statement> {
        self.understand(&statement);
        if !matches!(known.shape, KeywordShape::Setting) {
            self.brace("{");
            statement.body = self.body(known.shape);
            let first = &self.tokens[statement.position];
            let last = &self.tokens[self.next - 1];
            if !first.is_expanded && !last.is_expanded && first.at.file == last.at.file {
                statement.at.last_line = last.at.line.max(first.at.line);
            }
        }
        match known.fate {
            KeywordFate::Translated => return Some(statement),
            KeywordFate::Dropped(reason) => {
                statement.dismiss(Treatment::Changed, reason, self.ledger);
                return Some(statement);
            }
            KeywordFate::Unsupported(advice) => {
                statement.dismiss(Treatment::Unsupported, advice, self.ledger)
            }
        }
        None
    }

    fn body(&mut self, shape: KeywordShape) -> Vec<Statement> {
        let mut body = Vec::new();
        while !self.brace("}") {
            let Some(statement) = self.advance() else { break };
            let KeywordShape::Block(table) = shape else {
                self.understand(&statement);
                body.push(statement);
                continue;
            };
            match keywords::find(table, &statement.words[0]) {
                Some(known) => body.extend(self.complete(statement, known)),
                None => self.reject(&statement, table),
            }
        }
        body
    }

    fn understand(&mut self, statement: &Statement) {
        self.readings[statement.position] = TokenOutcome::Understood;
        self.ledger.expect(statement.at);
    }

    /// Accounts for braces, and for the tokens that neither pass understood.
    fn report_rest(&self) {
        let mut hints = 0..MAX_HINTS;
        for (index, (token, reading)) in self.tokens.iter().zip(&self.readings).enumerate() {
            let ConfigToken { at, text, .. } = token;
            match reading {
                // A brace behind a statement must not hide that the statement is unread.
                TokenOutcome::Understood if is_brace(text) => {
                    let previous = index.checked_sub(1).map(|index| &self.tokens[index]);
                    if previous.is_none_or(|previous| previous.at != *at) {
                        self.ledger.carry(*at);
                    }
                }
                TokenOutcome::Understood => {}
                TokenOutcome::StrayBrace => {
                    self.ledger.skip(*at, "this brace belongs to no known block")
                }
                TokenOutcome::Skipped => {
                    self.ledger.ignore(*at, "braces before this line do not pair")
                }
                TokenOutcome::Unknown(expected) => {
                    let word = words(text).into_iter().next().unwrap_or_default();
                    let hint = hints.next().and_then(|_| hint(&word, expected));
                    let hint = hint.map_or_default(|hint| format!(": {hint}"));
                    let has_block = self.tokens.get(index + 1).is_some_and(|next| next.text == "{");
                    let block = if has_block { ". Its `}` closes any block around it" } else { "" };
                    self.ledger.ignore(*at, format!("unknown keyword{hint}{block}"));
                }
            }
        }
    }
}

fn is_brace(text: &str) -> bool {
    matches!(text, "{" | "}")
}

fn hint(word: &str, expected: &'static [Keywords]) -> Option<String> {
    if let Some(reason) = keywords::obsolete(word) {
        return Some(reason.to_owned());
    }
    if let Some(home) = keywords::home_of(word) {
        return Some(format!("it belongs in {home}, so check the braces"));
    }
    if let Some((_, suspect)) = Suspect::find(word) {
        return Some(format!("it contains {suspect}"));
    }
    let similar = closest(word, expected.iter().flat_map(Keywords::each_name))?;
    Some(format!("the author may have meant {similar}"))
}
