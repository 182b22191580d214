//! Renders the source line of a problem with a caret, hiding credentials.

use lvs_base::text::characters::{Suspect, visible};
use unicode_width::UnicodeWidthStr;

/// The number of bytes shown on each side of the caret.
const REACH_BYTES: usize = 80;
/// The number of bytes before the caret that are searched for an enclosing table or list.
const CONTEXT_BYTES: usize = 64 << 10;
/// Parts of the keys and table names whose values may be credentials.
const SENSITIVE: [&str; 14] = [
    "pass", "secret", "token", "auth", "cookie", "header", "send", "step", "args", "url", "key",
    "query", "://", "?",
];

/// Returns two indented lines, or nothing for an empty line. `at` is a byte offset into `text`.
pub(super) fn excerpt(text: &str, at: usize) -> String {
    let at = text.floor_char_boundary(at);
    let start = text[..at].rfind('\n').map_or(0, |end| end + 1);
    let end = text[at..].find(['\r', '\n']).map_or(text.len(), |end| at + end);
    if text[start..end].trim_ascii().is_empty() {
        return String::new();
    }
    let from = text.ceil_char_boundary(at.saturating_sub(REACH_BYTES)).max(start);
    let to = text.floor_char_boundary(at + REACH_BYTES).min(end);
    let context = &text[text.ceil_char_boundary(at.saturating_sub(CONTEXT_BYTES))..to];
    let hidden_from = if is_sensitive(context) { start + key_bytes(&text[start..to]) } else { to };
    let show = |from: usize, to: usize| {
        let shown = text[from..to].char_indices().map(|(offset, c)| match c {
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
    let before = format!("{}{}", ellipsis(from > start), show(from, at).trim_start());
    format!(
        "    {before}{}{}\n    {}^",
        show(at, to).trim_end(),
        ellipsis(to < end),
        " ".repeat(before.width())
    )
}

/// The length of the part of a line that is not a value: a table header or a key.
fn key_bytes(line: &str) -> usize {
    if is_header(line) {
        return line.rfind(']').unwrap_or(0);
    }
    let is_key = |key: &&str| !key.contains(['"', '\'', '#', '/', '?']);
    line.split_once('=').map(|(key, _)| key).filter(is_key).map_or(0, str::len)
}

fn is_header(line: &str) -> bool {
    let name = line.trim_start().strip_prefix('[').map(|name| name.trim_start_matches(['[', ' ']));
    name.is_some_and(|name| name.starts_with(char::is_alphabetic))
}

/// Judges the last line of `context` by itself, by the header of its table, and by the lists and
/// strings that were opened since. The text may be invalid TOML, so this errs on the side of
/// hiding.
fn is_sensitive(context: &str) -> bool {
    for (back, line) in context.rsplit('\n').enumerate() {
        let opens = line.matches(['[', '{']).count() > line.matches([']', '}']).count()
            || line.contains("\"\"\"")
            || line.contains("'''");
        let lower = line.to_ascii_lowercase();
        if (back == 0 || opens || is_header(line))
            && SENSITIVE.iter().any(|word| lower.contains(word))
        {
            return true;
        }
        if is_header(line) {
            break;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The excerpt for the position marked by `|`.
    fn shown(text: &str) -> String {
        excerpt(&text.replace('|', ""), text.find('|').unwrap())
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
        let (long, short) = ("a".repeat(500), "a".repeat(REACH_BYTES));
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
