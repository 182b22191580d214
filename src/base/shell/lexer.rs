//! Splits shell code into tokens. No I/O.
//!
//! Tokens borrow from the code and are produced one at a time, so a large script needs no further
//! memory. No input is an error: whatever lacks its end runs to the end of the code.

/// Deeper substitutions are read as if they stood on their own. This bounds the stack.
const MAX_DEPTH: usize = 32;

/// The rules for the constructs whose end a simple reader cannot be sure of.
///
/// | construct | `Basic` | `Bash` |
/// |---|---|---|
/// | here-document | more commands | data |
/// | `$((…))` | a substitution | a variable |
/// | `${…}` | ends at the first `}` | may nest, and `\` escapes |
/// | `` `…` `` | quotes and comments may hide its end | ends at the next unescaped backtick |
/// | `\` before a newline | empty text, so it starts a word | nothing |
/// | `\` at the end | text | nothing |
/// | `#` as the target of a redirection | text | a comment |
/// | blanks | space and tab | all whitespace, for pasted text |
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Syntax {
    /// Takes text for commands when in doubt, for security checks.
    Basic,
    /// Reads a script as its author meant it.
    Bash,
}

/// A piece of shell code. A word is a run of the tokens for which [`ShellToken::is_in_word`] is
/// true.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ShellToken<'a> {
    /// Literal text, without the backslash that escapes it.
    Text(&'a str),
    /// An opening or closing quote. It makes a word even if there is no text.
    Quote,
    /// The name in `$NAME`, or the text inside `${…}` or `$((…))`.
    Variable(&'a str),
    /// The code inside `$(…)` or backticks. [`Lexer::nested`] reads it.
    Substitution(&'a str),
    /// A backslash that joins two lines. It neither starts nor ends a word.
    Continuation,
    /// Blanks, or a comment.
    Blank,
    /// One of `;&|()`. `&&` is two tokens.
    Operator(char),
    /// An operator such as `>>` or `<&`. The next word is its target. `<<-` is given as `<<`.
    Redirection(&'a str),
    /// The end of a line, and the here-document that follows it.
    Newline { document: Option<&'a str> },
}

impl ShellToken<'_> {
    pub fn is_in_word(self) -> bool {
        match self {
            Self::Text(_) | Self::Quote | Self::Variable(_) | Self::Substitution(_) => true,
            Self::Continuation => true,
            Self::Blank | Self::Operator(_) | Self::Redirection(_) | Self::Newline { .. } => false,
        }
    }
}

/// An iterator over the [`ShellToken`]s of shell code.
#[derive(Debug)]
pub struct Lexer<'a> {
    code: &'a str,
    /// The part of `code` that has not been read.
    rest: &'a str,
    syntax: Syntax,
    /// The number of substitutions around `code`.
    depth: usize,
    /// Set while searching for a closing backtick, which then counts as an operator.
    is_in_backticks: bool,
    quote: Option<char>,
    /// False inside a word, where `#` is text.
    may_comment: bool,
    /// The last line of the here-document that starts on the next line.
    delimiter: Option<String>,
    has_open_expansion: bool,
}

impl<'a> Iterator for Lexer<'a> {
    type Item = ShellToken<'a>;

    fn next(&mut self) -> Option<ShellToken<'a>> {
        let first = self.rest.chars().next()?;
        let token = match self.quote {
            Some(quote) => self.quoted(first, quote),
            None => self.unquoted(first),
        };
        self.may_comment = match token {
            ShellToken::Continuation => self.may_comment,
            ShellToken::Redirection(_) => self.syntax == Syntax::Bash,
            _ => !token.is_in_word(),
        };
        Some(token)
    }
}

impl<'a> Lexer<'a> {
    pub fn new(code: &'a str, syntax: Syntax) -> Self {
        Self {
            code,
            rest: code,
            syntax,
            depth: 0,
            is_in_backticks: false,
            quote: None,
            may_comment: true,
            delimiter: None,
            has_open_expansion: false,
        }
    }

    /// Returns a lexer for code inside one of this lexer's tokens, unless that nests too deeply.
    pub fn nested<'b>(&self, code: &'b str) -> Option<Lexer<'b>> {
        let depth = self.depth + 1;
        (depth <= MAX_DEPTH).then(|| Lexer { depth, ..Lexer::new(code, self.syntax) })
    }

    /// The number of bytes read so far.
    pub fn offset(&self) -> usize {
        self.code.len() - self.rest.len()
    }

    /// The code from the offset `start` to the end of the last token.
    pub fn since(&self, start: usize) -> &'a str {
        &self.code[start..self.offset()]
    }

    /// The code behind the last token.
    pub fn rest(&self) -> &'a str {
        self.rest
    }

    /// Returns true if a quote is open behind the last token.
    pub fn is_quoted(&self) -> bool {
        self.quote.is_some()
    }

    /// Returns true if the last token is a variable or substitution that lacks its end.
    pub fn has_open_expansion(&self) -> bool {
        self.has_open_expansion
    }

    /// If the last token ends with the `=` of `NAME=(…)`, reads the array and returns its elements
    /// as they are written. Without this call, they are read as a subshell.
    pub fn array(&mut self) -> Option<&'a str> {
        let is_array = !self.is_quoted() && self.since(0).ends_with('=') && self.skip("(");
        is_array.then(|| self.take_enclosed(self.rest.find(')')))
    }

    fn unquoted(&mut self, first: char) -> ShellToken<'a> {
        let syntax = self.syntax;
        match first {
            '\n' => {
                self.take(1);
                ShellToken::Newline { document: self.document() }
            }
            ';' | '&' | '|' | '(' | ')' => self.operator(first),
            '`' if self.is_in_backticks => self.operator(first),
            '<' | '>' => self.redirection(),
            '\'' | '"' => self.set_quote(Some(first)),
            '\\' => self.escape(),
            '$' => self.dollar(),
            '`' => self.backticks(),
            '#' if self.may_comment => {
                self.take_until(|c| c == '\n');
                ShellToken::Blank
            }
            _ if syntax.is_blank(first) => {
                self.take_until(|c| !syntax.is_blank(c));
                ShellToken::Blank
            }
            _ => ShellToken::Text(self.plain_text()),
        }
    }

    fn quoted(&mut self, first: char, quote: char) -> ShellToken<'a> {
        match first {
            _ if first == quote => self.set_quote(None),
            _ if quote == '\'' => ShellToken::Text(self.take_until(|c| c == quote)),
            '\\' if self.rest[1..].starts_with(|c| is_active(c) || c == '\n') => self.escape(),
            '\\' => ShellToken::Text(self.take(1)),
            '$' => self.dollar(),
            '`' => self.backticks(),
            _ => ShellToken::Text(self.take_until(is_active)),
        }
    }

    /// Reads unquoted text up to the next character with a meaning.
    fn plain_text(&mut self) -> &'a str {
        // Most of a large input consists of addresses and options, which need no decoding.
        let is_common = |byte: &u8| matches!(byte, b'*'..=b':' | b'A'..=b'Z' | b'a'..=b'z');
        let start = self.offset();
        let syntax = self.syntax;
        self.take(self.rest.bytes().take_while(is_common).count());
        if !self.rest.starts_with(' ') {
            self.take_until(|c| syntax.ends_word(c) || c == '\'' || is_active(c));
        }
        self.since(start)
    }

    fn operator(&mut self, sign: char) -> ShellToken<'a> {
        self.take(1);
        ShellToken::Operator(sign)
    }

    fn set_quote(&mut self, quote: Option<char>) -> ShellToken<'a> {
        self.take(1);
        self.quote = quote;
        ShellToken::Quote
    }

    fn escape(&mut self) -> ShellToken<'a> {
        let backslash = self.take(1);
        let escaped = self.take(self.rest.chars().next().map_or(0, char::len_utf8));
        match (self.syntax, escaped) {
            (Syntax::Bash, "\n" | "") => ShellToken::Continuation,
            (Syntax::Basic, "\n") => ShellToken::Text(""),
            (Syntax::Basic, "") => ShellToken::Text(backslash),
            _ => ShellToken::Text(escaped),
        }
    }

    fn redirection(&mut self) -> ShellToken<'a> {
        let operator = self.take_until(|c| !matches!(c, '<' | '>' | '&' | '|'));
        let has_document = operator == "<<" && self.syntax == Syntax::Bash;
        if has_document {
            self.skip("-");
        }
        self.take_until(|c| !Syntax::Basic.is_blank(c));
        if has_document && let Some(delimiter) = delimiter(self.rest) {
            self.delimiter = Some(delimiter);
        }
        ShellToken::Redirection(operator)
    }

    /// Reads the pending here-document. Any whitespace may surround its delimiter.
    fn document(&mut self) -> Option<&'a str> {
        let delimiter = self.delimiter.take()?;
        // bash also lets the `)` of a substitution follow the delimiter.
        let is_nested = self.depth > 0;
        let is_last = |line: &str| {
            let behind = line.trim().strip_prefix(&delimiter);
            behind.is_some_and(|it| it.is_empty() || is_nested && it.starts_with(')'))
        };
        let lines = self.rest.split_inclusive('\n').take_while(|line| !is_last(line));
        let document = self.take(lines.map(str::len).sum());
        self.take_until(|c| !Syntax::Bash.is_blank(c));
        self.skip(&delimiter);
        self.take_until(|c| !Syntax::Bash.is_blank(c));
        self.skip("\n");
        Some(document)
    }

    fn dollar(&mut self) -> ShellToken<'a> {
        let is_bash = self.syntax == Syntax::Bash;
        let dollar = self.take(1);
        if self.skip("{") {
            let end =
                if is_bash { closing(self.rest, Some("${"), '}') } else { self.rest.find('}') };
            return ShellToken::Variable(self.take_enclosed(end));
        }
        if self.skip("(") {
            if !is_bash || !self.rest.starts_with('(') {
                return self.substitution(')');
            }
            let inner = &self.take_enclosed(closing(self.rest, Some("("), ')'))[1..];
            return ShellToken::Variable(inner.trim_suffix(')'));
        }
        if self.rest.starts_with(|c: char| c.is_ascii_digit() || "@*#?$!-".contains(c)) {
            return ShellToken::Variable(self.take(1));
        }
        match self.take_until(|c| !c.is_ascii_alphanumeric() && c != '_') {
            "" => ShellToken::Text(dollar),
            name => ShellToken::Variable(name),
        }
    }

    fn backticks(&mut self) -> ShellToken<'a> {
        self.take(1);
        match self.syntax {
            Syntax::Basic => self.substitution('`'),
            Syntax::Bash => {
                ShellToken::Substitution(self.take_enclosed(closing(self.rest, None, '`')))
            }
        }
    }

    /// Finds the end of a substitution by reading its code, where quotes may hide a `closer`.
    fn substitution(&mut self, closer: char) -> ShellToken<'a> {
        let Some(mut inner) = self.nested(self.rest) else { return ShellToken::Substitution("") };
        inner.is_in_backticks = closer == '`';
        let mut open = 0_usize;
        let end = loop {
            match inner.next() {
                Some(ShellToken::Operator('(')) => open += 1,
                Some(ShellToken::Operator(')')) if open > 0 => open -= 1,
                Some(ShellToken::Operator(sign)) if sign == closer => {
                    break Some(inner.offset() - 1);
                }
                Some(_) => {}
                None => break None,
            }
        };
        ShellToken::Substitution(self.take_enclosed(end))
    }

    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        taken
    }

    fn take_until(&mut self, is_end: impl Fn(char) -> bool) -> &'a str {
        self.take(self.rest.find(is_end).unwrap_or(self.rest.len()))
    }

    /// Returns the text before the closing character at `end`, and skips both.
    fn take_enclosed(&mut self, end: Option<usize>) -> &'a str {
        self.has_open_expansion = end.is_none();
        let text = self.take(end.unwrap_or(self.rest.len()));
        self.take(usize::from(end.is_some()));
        text
    }

    /// Skips `text` and returns true if it comes next.
    fn skip(&mut self, text: &str) -> bool {
        let rest = self.rest.strip_prefix(text);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }
}

impl Syntax {
    fn is_blank(self, c: char) -> bool {
        match self {
            Self::Basic => c == ' ' || c == '\t',
            Self::Bash => c.is_whitespace() && c != '\n',
        }
    }

    fn ends_word(self, c: char) -> bool {
        matches!(c, '\n' | ';' | '&' | '|' | '(' | ')' | '<' | '>') || self.is_blank(c)
    }
}

/// Returns true for the characters that keep their meaning in double quotes.
fn is_active(c: char) -> bool {
    matches!(c, '$' | '`' | '"' | '\\')
}

/// Finds the first unescaped `close` that belongs to no `open` in `text`.
fn closing(text: &str, open: Option<&str>, close: char) -> Option<usize> {
    let mut chars = text.char_indices();
    let mut depth = 0_usize;
    while let Some((at, c)) = chars.next() {
        match c {
            '\\' => {
                chars.next();
            }
            _ if c == close && depth == 0 => return Some(at),
            _ if c == close => depth -= 1,
            _ => depth += usize::from(open.is_some_and(|open| text[at..].starts_with(open))),
        }
    }
    None
}

/// Returns the word at the start of `text` without its quotes, if it can end a here-document.
/// Before a number or a variable, `<<` is taken for a shift, as in `((mask = 1 << $bits))`.
fn delimiter(text: &str) -> Option<String> {
    let mut quote = None;
    let end = text.find(|c| {
        if matches!(c, '\'' | '"') && quote.is_none_or(|open| open == c) {
            quote = quote.xor(Some(c));
        }
        quote.is_none() && Syntax::Bash.ends_word(c)
    });
    let word = &text[..end.unwrap_or(text.len())];
    let is_shift = word.starts_with('$') || word.parse::<u32>().is_ok();
    (!word.is_empty() && !word.starts_with('#') && !is_shift)
        .then(|| word.replace(['\'', '"', '\\'], ""))
}

#[cfg(test)]
mod tests;
