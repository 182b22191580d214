//! Text helpers: colours, clipping, wrapping, ages and dates.

pub(super) use lvs_api::describe::{age, date, day, for_duration, timestamp};

use lvs_base::text::characters::is_unsafe;
use unicode_width::UnicodeWidthStr;

/// The meaning of a piece of text, which determines its colour.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Tone {
    #[default]
    Plain,
    /// A heading.
    Strong,
    Good,
    Warn,
    Bad,
    /// Less important than the rest.
    Faint,
}

/// Whether tones are shown as colours.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Palette {
    pub(crate) colours: bool,
}

impl Palette {
    /// Wraps `text` in the colour codes for `tone` (ECMA-48 SGR).
    pub(super) fn paint(self, tone: Tone, text: &str) -> String {
        let code = match tone {
            Tone::Plain => return text.to_owned(),
            Tone::Strong => "1",
            Tone::Good => "32",
            Tone::Warn => "33",
            Tone::Bad => "31",
            Tone::Faint => "2",
        };
        if self.colours && !text.trim().is_empty() {
            format!("\x1b[{code}m{text}\x1b[0m")
        } else {
            text.to_owned()
        }
    }
}

/// Replaces control characters, so that untrusted text stays on one line and cannot move the
/// cursor.
pub(super) fn clean(text: &str) -> String {
    text.replace(is_unsafe, "?")
}

/// The number of columns that a [`clean`] text takes. Chinese characters take two, accents none.
pub(super) fn columns(text: &str) -> usize {
    text.width()
}

/// Truncates `text` to `width` columns, ending it with `…`.
pub(super) fn clip(text: &str, width: usize) -> String {
    if columns(text) <= width {
        return text.to_owned();
    }
    // Whole prefixes are measured, since a character can change the width of the one before it.
    let end =
        text.char_indices().map(|(at, _)| at).take_while(|at| columns(&text[..*at]) < width).last();
    format!("{}…", &text[..end.unwrap_or(0)])
}

/// Like [`clip`], but cuts between words, unless even the first is too long.
pub(super) fn clip_words(text: &str, width: usize) -> String {
    if columns(text) <= width {
        return text.to_owned();
    }
    let gaps =
        text.match_indices(' ').map(|(at, _)| text[..at].trim_end_matches([' ', ':', ';', ',']));
    match gaps.take_while(|start| columns(start) < width).last() {
        Some(start) if !start.is_empty() => format!("{start}…"),
        _ => clip(text, width),
    }
}

/// Wraps `text` to `width` columns. Longer words are clipped.
pub(super) fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        let word = clip(word, width);
        match lines.last_mut() {
            Some(line) if columns(line) + 1 + columns(&word) <= width => {
                line.push(' ');
                line.push_str(&word);
            }
            _ => lines.push(word),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn clean_replaces_control_characters() {
        assert_eq!(clean("a\x1b[2Jb\nc\u{202e}é"), "a?[2Jb?c?é");
    }

    #[test]
    fn wide_characters_take_two_columns() {
        assert_eq!((columns("正常 e\u{301}"), clip("服务正常", 6)), (6, "服务…".to_owned()));
        assert_eq!(wrap("正常 正常 ok", 8), ["正常", "正常 ok"]);
    }

    proptest! {
        #[test]
        fn wrapped_lines_fit_and_keep_every_short_word(
            words in proptest::collection::vec("[a-z]{1,30}", 0..40),
            width in 8usize..60,
        ) {
            let lines = wrap(&words.join(" "), width);
            prop_assert!(lines.iter().all(|line| columns(line) <= width));
            let shown: Vec<&str> = lines.iter().flat_map(|line| line.split(' ')).collect();
            let clipped: Vec<String> = words.iter().map(|word| clip(word, width)).collect();
            prop_assert_eq!(shown, clipped);
        }
    }
}
