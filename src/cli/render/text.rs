//! Text helpers: colours, clipping, wrapping, ages and dates.

use lvs_base::text::characters::is_unsafe;
use time::OffsetDateTime;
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

/// Formats a duration with its two largest units.
pub(super) fn age(ms: u64) -> String {
    let seconds = ms / 1000;
    match seconds {
        0 => format!("{ms}ms"),
        1..60 => format!("{seconds}s"),
        60..3600 => format!("{}m {}s", seconds / 60, seconds % 60),
        3600..86_400 => format!("{}h {}m", seconds / 3600, seconds % 3600 / 60),
        _ => format!("{}d {}h", seconds / 86_400, seconds % 86_400 / 3600),
    }
}

/// Formats ` for 2m 13s`, or nothing if the duration is unknown.
pub(super) fn for_duration(ms: Option<u64>) -> String {
    ms.map(|ms| format!(" for {}", age(ms))).unwrap_or_default()
}

/// Formats Unix seconds as a UTC time, to the minute.
pub(super) fn date(unix_s: u64) -> String {
    match utc(unix_s) {
        Some(at) => format!("{} {:02}:{:02} UTC", day(unix_s), at.hour(), at.minute()),
        None => day(unix_s),
    }
}

/// Formats Unix seconds as a UTC date.
pub(super) fn day(unix_s: u64) -> String {
    match utc(unix_s) {
        Some(at) => format!("{:04}-{:02}-{:02}", at.year(), u8::from(at.month()), at.day()),
        None => "never".to_owned(),
    }
}

/// Formats Unix milliseconds as an RFC 3339 UTC timestamp.
pub(super) fn timestamp(unix_ms: u64) -> String {
    match utc(unix_ms / 1000) {
        Some(at) => {
            let (day, ms) = (day(unix_ms / 1000), unix_ms % 1000);
            format!("{day}T{:02}:{:02}:{:02}.{ms:03}Z", at.hour(), at.minute(), at.second())
        }
        None => day(unix_ms / 1000),
    }
}

/// `None` after the year 9999.
fn utc(unix_s: u64) -> Option<OffsetDateTime> {
    OffsetDateTime::from_unix_timestamp(i64::try_from(unix_s).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn ages_have_two_units() {
        let shown: Vec<String> =
            [0, 999, 59_999, 60_000, 133_000, 3_600_000, 90_000_000].into_iter().map(age).collect();
        assert_eq!(shown, ["0ms", "999ms", "59s", "1m 0s", "2m 13s", "1h 0m", "1d 1h"]);
    }

    #[test]
    fn dates_are_in_utc_to_the_minute() {
        assert_eq!(date(1_795_000_000), "2026-11-18 11:06 UTC");
        assert_eq!((date(0).as_str(), date(u64::MAX).as_str()), ("1970-01-01 00:00 UTC", "never"));
    }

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
