//! Recognises credentials in text that may be invalid TOML, to keep them out of error messages.

/// Parts of the keys, table names and values that may go with credentials.
const SENSITIVE: [&str; 15] = [
    "pas", "pwd", "secret", "token", "auth", "cookie", "header", "send", "step", "args", "url",
    "key", "query", "command", "://",
];
/// The least length of a generated key or secret.
const RANDOM_BYTES: usize = 32;

pub(super) fn may_have_credential(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    SENSITIVE.iter().any(|word| lower.contains(word)) || has_secret_form(text)
}

/// True for a query string, `user:password@`, or a generated key.
fn has_secret_form(text: &str) -> bool {
    let has_login = |word: &str| word.split_once('@').is_some_and(|(login, _)| login.contains(':'));
    text.contains('?')
        || text.split(' ').any(has_login)
        || text.split(|c: char| !c.is_ascii_alphanumeric() && !"+/".contains(c)).any(is_random)
}

fn is_file_name(text: &str) -> bool {
    text.starts_with('/') || [".key", ".pem"].iter().any(|ending| text.ends_with(ending))
}

/// True for hex and base64.
fn is_random(word: &str) -> bool {
    let has_both_cases = || word.contains(char::is_uppercase) && word.contains(char::is_lowercase);
    let is_hex = || word.contains(char::is_numeric) && word.chars().all(|c| c.is_ascii_hexdigit());
    word.len() >= RANDOM_BYTES && (has_both_cases() || is_hex())
}

/// True if `text` looks like one of our keys, and not like a value in a key's place.
pub(super) fn is_key(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "_-".contains(c);
    let is_part = |part: &str| part.len() < RANDOM_BYTES && part.chars().all(is_plain);
    text.trim().split('.').all(is_part)
}

/// Hides the credentials that `message` quotes from a line that may have some.
pub(super) fn hide_quoted(message: &str, line: &str) -> String {
    let mut parts: Vec<&str> = message.split('`').collect();
    for quoted in parts.iter_mut().skip(1).step_by(2) {
        if is_credential(quoted, line) {
            *quoted = "***";
        }
    }
    parts.join("`")
}

fn is_credential(quoted: &str, line: &str) -> bool {
    let is_delimiter = |c: char| c.is_whitespace() || "\"'“”[]{},=".contains(c);
    let text = quoted.trim_end_matches('…');
    if !text.contains(char::is_alphanumeric) {
        return false;
    }
    line.match_indices(text).any(|(at, _)| {
        let before = &line[..at];
        let after = &line[at + text.len()..];
        let is_whole = before.chars().next_back().is_none_or(is_delimiter)
            && (text != quoted || after.chars().next().is_none_or(is_delimiter));
        let is_in_place_of_key = after.trim_start_matches(['"', '\'', ' ']).starts_with('=');
        let own_key = before.rsplit('=').nth(1).and_then(|left| left.rsplit([',', '{']).next());
        match own_key {
            _ if !is_whole => false,
            _ if is_in_place_of_key => !is_key(text),
            Some(key) => has_secret_form(text) || (may_have_credential(key) && !is_file_name(text)),
            // A stray word, unless it is a key without its `=`.
            None => {
                !(is_key(text) && before.trim().is_empty() && after.contains(char::is_alphanumeric))
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use crate::{AgentConfig, cluster};

    fn vrrp_error(lines: &str) -> String {
        let group = "[[vip]]\nname = 'a'\ninterface = 'e'\naddresses = ['192.0.2.1']\n[vip.vrrp]";
        cluster::parse("f", &format!("{group}\nvrid = 1\n{lines}")).unwrap_err().details().concat()
    }

    fn agent_error(lines: &str) -> String {
        let text = format!("roles = ['director']\naddress = '192.0.2.1'\n{lines}");
        AgentConfig::parse("f", &text, "d1").unwrap_err().details().concat()
    }

    #[test]
    fn misplaced_credential_is_hidden() {
        let key = "c0ffee12".repeat(8);
        for error in [
            vrrp_error(&format!("auth_hmac = {{ keys = {{ 'hex:{key}' = 1 }} }}")),
            vrrp_error(&format!("[vip.vrrp.auth_hmac.keys]\n{key} = 1")),
            vrrp_error(&format!("[vip.vrrp.auth_hmac]\nactive_key = '{key}'")),
            vrrp_error("password =\nc0ffee"),
            vrrp_error("pwd = 'c0ffee'"),
            vrrp_error("pasword = c0ffee"),
            vrrp_error("password = \"\nc0ffee\""),
            agent_error(&format!("Q{key}=")),
            agent_error("token_file = 'lvs1_c0ffee'"),
            agent_error("[[notify]]\nsmtp = 'ann:c0ffee@mail:25'"),
            agent_error("[[track]]\ncommand = mysql -pc0ffee"),
        ] {
            assert!(error.contains("***") && !error.contains("c0ffee"), "{error}");
        }
    }

    #[test]
    fn mistake_beside_a_credential_is_named() {
        let error = vrrp_error("auth_hmac = { kyes = 1, mode = 'strikt' }");
        assert!(error.contains("`kyes`") && error.contains("`strikt`"), "{error}");
    }
}
