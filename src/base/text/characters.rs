//! Detects characters that are unsafe on a terminal, invisible, or easily mistaken for ASCII.

use std::{borrow::Cow, fmt};

/// Whether a character can move the cursor, change the terminal's state or reorder a line.
pub fn is_unsafe(c: char) -> bool {
    // The line and paragraph separators, and the Bidi_Control characters of Unicode.
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Writes the characters that `pick` selects as `\u001B`, which JSON and TOML strings read back.
pub fn escape(text: &str, pick: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(&pick) {
        return text.into();
    }
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if pick(c) {
            escaped.push_str(&format!("\\u{:04X}", u32::from(c)))
        } else {
            escaped.push(c)
        }
    }
    escaped.into()
}

/// Escapes unsafe and invisible characters, for a message that quotes a user's text.
pub fn visible(text: &str) -> Cow<'_, str> {
    escape(text, |c| Suspect::classify(c).is_some_and(|suspect| suspect.is_invisible()))
}

/// A character that word processors, web pages and input methods put into pasted text.
///
/// It is displayed as its name, its code point and the remedy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Suspect {
    character: char,
    name: &'static str,
    /// The ASCII character that it resembles.
    lookalike: Option<char>,
}

impl Suspect {
    /// Classifies one character.
    pub fn classify(found: char) -> Option<Self> {
        let (name, lookalike) = match found {
            ' '..='~' => return None,
            '\u{201c}'..='\u{201f}' | '«' | '»' => ("curly quotes", Some('"')),
            '\u{2018}'..='\u{201b}' => ("curly quotes", Some('\'')),
            '\u{a0}' | '\u{2007}' | '\u{202f}' => ("a non-breaking space", Some(' ')),
            '\u{3000}' => ("a full-width space", Some(' ')),
            '\u{2000}'..='\u{200a}' | '\u{205f}' => ("a typographic space", Some(' ')),
            '\u{200b}' | '\u{2060}' => ("a zero-width space", None),
            '\u{200c}' | '\u{200d}' => ("a zero-width character", None),
            '\u{feff}' => ("a zero-width space or byte order mark", None),
            '\u{ad}' => ("a soft hyphen", None),
            '\u{2013}' => ("an en dash", Some('-')),
            '\u{2010}'..='\u{2015}' | '\u{2212}' => ("a typographic dash", Some('-')),
            '\u{3002}' => ("a full-width character", Some('.')),
            '\u{ff01}'..='\u{ff5e}' => {
                ("a full-width character", char::from_u32(u32::from(found) - 0xfee0))
            }
            char::REPLACEMENT_CHARACTER => ("bytes that are not UTF-8", None),
            _ if is_unsafe(found) => ("a control character", None),
            _ => return None,
        };
        Some(Self { character: found, name, lookalike })
    }

    /// Finds the first one in a text, with its byte offset. Tabs and line ends do not count.
    pub fn find(text: &str) -> Option<(usize, Self)> {
        text.char_indices()
            .filter(|(_, c)| !matches!(c, '\t' | '\r' | '\n'))
            .find_map(|(at, c)| Some((at, Self::classify(c)?)))
    }

    /// The ASCII character that it resembles, if any.
    pub fn lookalike(self) -> Option<char> {
        self.lookalike
    }

    fn is_invisible(self) -> bool {
        self.character != char::REPLACEMENT_CHARACTER && matches!(self.lookalike, None | Some(' '))
    }
}

impl fmt::Display for Suspect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.name;
        let code = u32::from(self.character);
        match self.lookalike {
            _ if self.character == char::REPLACEMENT_CHARACTER => {
                write!(f, "{name}: save the file as UTF-8")
            }
            None => write!(f, "{name} (U+{code:04X}): remove it"),
            Some(' ') => write!(f, "{name} (U+{code:04X}): type a plain space instead"),
            Some(lookalike) => write!(f, "{name} (U+{code:04X}): type `{lookalike}` instead"),
        }
    }
}

/// A character that shows that the whole file was saved in a form that no reader understands.
/// Unlike a [`Suspect`], it counts in a comment too, which might otherwise swallow the next lines.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unreadable {
    #[error(
        "a NUL byte, as in UTF-32 or in UTF-16 without a byte order mark: save the file as UTF-8"
    )]
    Nul,
    #[error("a carriage return (CR) without a line feed: save the file with LF or CRLF line ends")]
    LoneCr,
}

impl Unreadable {
    /// Finds one, with its byte offset. A NUL comes first, because it also splits CRLF in UTF-16.
    pub fn find(text: &str) -> Option<(usize, Self)> {
        if let Some(at) = text.find('\0') {
            return Some((at, Self::Nul));
        }
        let (at, _) = text.match_indices('\r').find(|(at, _)| !text[*at..].starts_with("\r\n"))?;
        Some((at, Self::LoneCr))
    }

    /// Like [`Self::find`], with the number of the line.
    pub fn find_line(text: &str) -> Option<(usize, Self)> {
        let (at, found) = Self::find(text)?;
        Some((text[..at].matches('\n').count() + 1, found))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suspects_are_named_with_a_remedy() {
        let named = |text| Suspect::find(text).map(|(at, suspect)| format!("{at}: {suspect}"));
        assert_eq!(named("a\t“b”").unwrap(), "2: curly quotes (U+201C): type `\"` instead");
        assert_eq!(
            named("10：80").unwrap(),
            "2: a full-width character (U+FF1A): type `:` instead"
        );
        assert_eq!(named("1\u{200b}").unwrap(), "1: a zero-width space (U+200B): remove it");
        assert_eq!(named("正常 é\r\n"), None);
    }

    #[test]
    fn only_invisible_characters_are_escaped() {
        assert_eq!(
            visible("“正常”\u{a0}\x1b\u{9b}\u{202e}\n"),
            r"“正常”\u00A0\u001B\u009B\u202E\u000A"
        );
    }

    #[test]
    fn nul_and_lone_cr_are_unreadable() {
        for (text, found) in [
            ("a\r\nb\n", None),
            ("a\r\n# b\rc\n", Some((2, Unreadable::LoneCr))),
            ("a\r\r\n", Some((1, Unreadable::LoneCr))),
            ("\r\0\n\0", Some((1, Unreadable::Nul))),
        ] {
            assert_eq!(Unreadable::find_line(text), found, "{text:?}");
        }
    }
}
