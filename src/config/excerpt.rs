//! Renders the source line of a problem with a caret, hiding credentials.

use super::credentials::{hide_quoted, is_key, may_have_credential};
use lvs_base::text::characters::{Suspect, visible};
use std::{mem::replace, ops::Range};
use unicode_width::UnicodeWidthStr;

/// The number of bytes shown on each side of the caret.
const REACH_BYTES: usize = 80;
/// The number of preceding bytes that are searched for an enclosing table or list.
const CONTEXT_BYTES: usize = 64 << 10;

/// Renders the excerpts of one text, in ascending order of their offsets. It remembers what it has
/// searched for credentials, so that many problems do not multiply that work.
#[derive(Default)]
pub(super) struct Excerpts<'t> {
    text: &'t str,
    /// The line of the last excerpt, up to the end of that excerpt.
    searched: Range<usize>,
    is_line_sensitive: bool,
    /// By the header of that line's table, and by the lists and strings that were opened since.
    is_context_sensitive: bool,
}

impl<'t> Excerpts<'t> {
    pub(super) fn new(text: &'t str) -> Self {
        Self { text, ..Self::default() }
    }

    /// Returns two indented lines, or nothing for an empty line. `at` is a byte offset.
    pub(super) fn at(&mut self, at: usize, hides_values: bool) -> String {
        let text = self.text;
        let at = self.text.floor_char_boundary(at);
        let Range { start, end } = line_around(text, at);
        // No credential would be recognised between the NUL bytes of UTF-16.
        let end = text[at..end].find(['\r', '\0']).map_or(end, |end| at + end);
        if text[start..end].trim_ascii().is_empty() {
            return String::new();
        }
        let to = text.floor_char_boundary(at + REACH_BYTES).min(end);
        render(
            &text[start..end],
            at - start,
            to - start,
            self.is_sensitive(start..to) || hides_values,
        )
    }

    /// The text may be invalid TOML, so this errs on the side of hiding.
    fn is_sensitive(&mut self, line: Range<usize>) -> bool {
        let text = self.text;
        let last = replace(&mut self.searched, line.clone());
        let earliest = text.ceil_char_boundary(line.end.saturating_sub(CONTEXT_BYTES));
        for above in text[last.start.max(earliest).min(line.start)..line.start].lines() {
            if is_header(above) {
                self.is_context_sensitive = may_have_credential(above);
            } else if opens_value(above) {
                self.is_context_sensitive |= may_have_credential(above);
            }
        }
        // The searches overlap, because the last one may have ended inside a word.
        let resumed = text.floor_char_boundary(last.end.saturating_sub(REACH_BYTES));
        self.is_line_sensitive = (self.is_line_sensitive && last.start == line.start)
            || may_have_credential(&text[resumed.max(earliest).max(line.start)..line.end]);
        // A line without a key may have the value of the line above.
        let above = text[earliest.min(line.start)..line.start].trim_end().lines().next_back();
        let line = &text[line];
        let is_continued = key_bytes(line) == 0 && above.is_some_and(may_have_credential);
        self.is_line_sensitive || is_continued || (self.is_context_sensitive && !is_header(line))
    }

    /// Returns the message of the problem at `at`, without the credentials that it quotes.
    pub(super) fn clean(&mut self, message: &str, at: usize) -> String {
        let text = self.text;
        let at = text.floor_char_boundary(at);
        let Range { start, end } = line_around(text, at);
        let to = text.floor_char_boundary(at + REACH_BYTES).min(end);
        if is_header(&text[start..to]) || !self.is_sensitive(start..to) {
            return message.to_owned();
        }
        let reach = message.len() + REACH_BYTES;
        let from = text.ceil_char_boundary(at.saturating_sub(reach)).max(start);
        hide_quoted(message, &text[from..text.floor_char_boundary(at + reach).min(end)])
    }
}

pub(super) fn line_around(text: &str, at: usize) -> Range<usize> {
    text[..at].rfind('\n').map_or(0, |end| end + 1)
        ..text[at..].find('\n').map_or(text.len(), |end| at + end)
}

/// Shows `line` up to the offset `to`, with a caret below `at`.
fn render(line: &str, at: usize, to: usize, hides_value: bool) -> String {
    let from = line.ceil_char_boundary(at.saturating_sub(REACH_BYTES));
    let hidden_from = if hides_value { key_bytes(&line[..to]) } else { to };
    let show = |from: usize, to: usize| {
        let shown = line[from..to].char_indices().map(|(offset, c)| match c {
            '\t' => ' ',
            _ if from + offset < hidden_from
                || " \"'[]{},=".contains(c)
                || Suspect::classify(c).is_some() =>
            {
                c
            }
            _ => '*',
        });
        visible(&shown.collect::<String>()).into_owned()
    };
    let ellipsis = |is_cut| if is_cut { "…" } else { "" };
    let before = format!("{}{}", ellipsis(from > 0), show(from, at).trim_start());
    format!(
        "    {before}{}{}\n    {}^",
        show(at, to).trim_end(),
        ellipsis(to < line.len()),
        " ".repeat(before.width())
    )
}

/// The length of the part of a line that is not a value: a table header or a key.
fn key_bytes(line: &str) -> usize {
    if is_header(line) {
        return line.rfind(']').unwrap_or(0);
    }
    line.split_once('=').map(|(key, _)| key).filter(|key| is_key(key)).map_or(0, str::len)
}

fn is_header(line: &str) -> bool {
    let name = line.trim_start().strip_prefix('[').map(|name| name.trim_start_matches(['[', ' ']));
    name.is_some_and(|name| name.starts_with(char::is_alphabetic))
}

/// True if a list, table or string may continue on the next line.
fn opens_value(line: &str) -> bool {
    line.matches(['[', '{']).count() > line.matches([']', '}']).count()
        || line.contains("\"\"\"")
        || line.contains("'''")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The excerpt for the position marked by `|`.
    fn shown(text: &str) -> String {
        Excerpts::new(&text.replace('|', "")).at(text.find('|').unwrap(), false)
    }

    #[test]
    fn earlier_excerpts_do_not_change_later_ones() {
        let filler = "é".repeat(REACH_BYTES);
        let text = format!(
            "a = 1\nb = {{ c = '{filler}', password = '{filler}' }}\nd = 2\r\n\nargs = [\n'x',\n]\n\
             [check]\ne = 3\n[check.headers]\nf = 4\n[[service]]\ng = 5"
        );
        for step in [1, 7, 50] {
            let mut excerpts = Excerpts::new(&text);
            for at in (0..=text.len()).step_by(step) {
                assert_eq!(excerpts.at(at, false), Excerpts::new(&text).at(at, false), "at {at}");
            }
        }
    }

    #[test]
    fn caret_aligns_after_wide_and_escaped_characters() {
        assert_eq!(
            shown("a = 1\r\n\tb =\u{a0}\"正常\" |x\r\nc"),
            "    b =\\u00A0\"正常\" x\n                    ^"
        );
        assert_eq!(shown("a = 1\n|\n"), "");
    }

    #[test]
    fn long_line_is_cut_on_both_sides() {
        let long = "a".repeat(500);
        let short = "a".repeat(REACH_BYTES);
        assert!(shown(&format!("{long}|{long}")).starts_with(&format!("    …{short}{short}…\n")));
    }

    #[test]
    fn credentials_are_hidden() {
        for text in [
            "password = |“hunter2”",
            "auth_pass |hunter2",
            "url = |https://example.org/hunter2",
            "path = |\"/health?sig=hunter2",
            "[service.check.headers]\naccept = \"a\"\nx-id = |hunter2",
            "args = [\n  \"-p\",\n  |\"hunter2=\" \"b\"",
            "send = \"\"\"\nLOGIN |hunter2\x01",
            "check = { type = |tcp, send = \"hunter2\" }",
        ] {
            assert!(
                shown(text).contains("*******") && !shown(text).contains("hunter"),
                "{}",
                shown(text)
            );
        }
        assert!(
            shown("[service.check]\nheaders = { a = \"b\" }\ninterval = |5")
                .starts_with("    interval = 5\n")
        );
    }
}
