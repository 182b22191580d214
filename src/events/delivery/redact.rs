//! Removes a receiver's credentials from its error messages, which reach logs and other nodes.
//! Pure.

use super::text::clipped;

const MAX_QUOTE_BYTES: usize = 200;
/// The fixed words in the services' URLs. Any other word in a path may be a token.
const PUBLIC_WORDS: [&str; 13] = [
    "alerts", "api", "apis", "bin", "bot", "cgi", "enqueue", "hook", "open", "robot", "send",
    "services", "webhook",
];
/// Shorter secrets are found only as whole words.
const MIN_INFIX_BYTES: usize = 6;

/// The secret words of one receiver. Comparing words finds a token that is quoted in part, or with
/// other punctuation escaped.
#[derive(Default)]
pub(super) struct Secrets(Vec<String>);

impl Secrets {
    pub(super) fn add(&mut self, secret: &str) {
        self.0.extend(words(secret).map(str::to_lowercase));
    }

    /// Adds a URL's path and the values of its query.
    pub(super) fn add_path(&mut self, path_and_query: &str) {
        let (path, query) = path_and_query.split_once('?').unwrap_or((path_and_query, ""));
        words(path).filter(|word| !PUBLIC_WORDS.contains(word)).for_each(|word| self.add(word));
        query
            .split('&')
            .for_each(|pair| self.add(pair.split_once('=').map_or(pair, |(_, value)| value)));
        url::form_urlencoded::parse(query.as_bytes()).for_each(|(_, decoded)| self.add(&decoded));
    }

    /// Returns a receiver's text as one short line without secrets.
    pub(super) fn quote(&self, text: &str) -> String {
        let mut line = String::new();
        for piece in text.trim().split_inclusive(|c: char| !c.is_alphanumeric()) {
            let word = piece.trim_end_matches(|c: char| !c.is_alphanumeric());
            line += if self.matches(&word.to_lowercase()) { "…" } else { word };
            line += &piece[word.len()..].replace(char::is_control, " ");
        }
        clipped(&line, MAX_QUOTE_BYTES)
    }

    fn matches(&self, word: &str) -> bool {
        let is_within =
            |part: &str, whole: &str| part.len() >= MIN_INFIX_BYTES && whole.contains(part);
        self.0
            .iter()
            .any(|secret| secret == word || is_within(secret, word) || is_within(word, secret))
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn echoed_tokens_are_removed() {
        let mut secrets = Secrets::default();
        secrets.add_path("/robot/send/T0KENPATH?access_token=ab12-cd34%2Fef");
        secrets.add("Bearer headersecret");
        for (text, quoted) in [
            (
                "Cannot POST /robot/send/T0KENPATH?access_token=ab12-cd34/ef",
                "Cannot POST /robot/send/…?access_token=…-…/…",
            ),
            ("bad %2Ft0kenpath, header\n\x1b[0m", "bad %…, …  [0m"),
            ("send too fast", "send too fast"),
        ] {
            assert_eq!(secrets.quote(text), quoted);
        }
    }
}
