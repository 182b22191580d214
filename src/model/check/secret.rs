//! Finds credentials in checks and redacts the inline ones.

use super::{
    Check, CheckKind,
    http::HttpRequest,
    steps::{Step, StepsCheck},
};

/// Placeholder for a hidden value. A cluster file that contains it is rejected.
pub const REDACTED: &str = "<redacted>";

/// Prefixes of the headers that are known to carry no credential. All others are redacted.
const PUBLIC_HEADERS: [&str; 7] =
    ["accept", "cache-control", "content-", "origin", "pragma", "user-agent", "x-forwarded-pro"];

/// A query parameter whose name contains one of these is a credential.
const SECRET_PARAMETERS: [&str; 13] = [
    "auth", "code", "cred", "hash", "jwt", "key", "pass", "pw", "secret", "sess", "sig", "ticket",
    "token",
];

/// A query value of this length may be a token, whatever its name.
const TOKEN_BYTES: usize = 16;

impl Check {
    /// Replaces every inline value that may be a credential by [`REDACTED`].
    pub fn redact(&mut self) {
        self.kind.redact();
    }
}

impl CheckKind {
    /// Whether it takes a header, payload or argument from a file.
    pub fn has_secret_files(&self) -> bool {
        match self {
            CheckKind::Http(check) => check
                .requests()
                .any(|request| !request.header_files.is_empty() || request.send_file.is_some()),
            CheckKind::Steps(check) => {
                check.steps.iter().any(|step| matches!(step, Step::SendFile(_)))
            }
            CheckKind::Script { arg_files, .. } => !arg_files.is_empty(),
            CheckKind::Tcp
            | CheckKind::Ping
            | CheckKind::Protocol(_)
            | CheckKind::Dns(_)
            | CheckKind::File { .. }
            | CheckKind::Process(_) => false,
        }
    }

    pub(super) fn redact(&mut self) {
        match self {
            CheckKind::Http(check) => check.requests_mut().for_each(redact_request),
            CheckKind::Steps(StepsCheck { steps, .. }) => {
                for step in steps {
                    if let Step::Send(bytes) = step {
                        *bytes = REDACTED.into();
                    }
                }
            }
            CheckKind::Script { args, .. } => {
                for arg in args {
                    if let (option, Some(_)) = split_argument(arg) {
                        *arg = format!("{option}{REDACTED}");
                    }
                }
            }
            CheckKind::Tcp
            | CheckKind::Ping
            | CheckKind::Protocol(_)
            | CheckKind::Dns(_)
            | CheckKind::File { .. }
            | CheckKind::Process(_) => {}
        }
    }
}

fn redact_request(request: &mut HttpRequest) {
    request.path = redacted_path(&request.path);
    let headers = request
        .headers
        .iter_mut()
        .filter(|(name, _)| !is_public_header(name))
        .map(|(_, value)| value);
    headers.chain(&mut request.send).for_each(|value| *value = REDACTED.to_owned());
}

/// Whether a header, named in lower case, is known to carry no credential.
pub fn is_public_header(name: &str) -> bool {
    PUBLIC_HEADERS.iter().any(|public| name.starts_with(public))
}

/// Splits a script's argument into the name of an option, which may be shown, and a value.
pub fn split_argument(arg: &str) -> (&str, Option<&str>) {
    let is_name = |name: &str| name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-');
    let option_bytes = match (arg.as_bytes(), arg.split_once('=')) {
        ([b'-', b'-', ..], Some((name, _))) if is_name(name) => name.len() + 1,
        ([b'-', b'-', ..], None) if is_name(arg) => arg.len(),
        ([b'-', letter, ..], _) if letter.is_ascii_alphabetic() => 2,
        _ => 0,
    };
    let (option, value) = arg.split_at(option_bytes);
    (option, Some(value).filter(|value| !value.is_empty()))
}

/// A request's path without the values of parameters that may be credentials.
pub fn redacted_path(path: &str) -> String {
    const SEPARATORS: [char; 3] = ['?', '&', ';'];
    let (route, parameters) = path.split_at(path.find(['?', ';']).unwrap_or(path.len()));
    let shown = parameters.split_inclusive(SEPARATORS).map(|piece| {
        let parameter = piece.trim_end_matches(SEPARATORS);
        let (name, value) = parameter.split_at(parameter.find('=').map_or(0, |at| at + 1));
        let lower = name.to_ascii_lowercase();
        let is_secret =
            value.len() >= TOKEN_BYTES || SECRET_PARAMETERS.iter().any(|word| lower.contains(word));
        // Base64 ends in `=`, so a bare token looks like a name without a value.
        let is_bare_token = name.len() > TOKEN_BYTES && value.trim_matches('=').is_empty();
        match (is_bare_token, is_secret) {
            (true, _) => format!("{REDACTED}{}", &piece[parameter.len()..]),
            (false, true) => format!("{name}{REDACTED}{}", &piece[parameter.len()..]),
            (false, false) => piece.to_owned(),
        }
    });
    std::iter::once(route.to_owned()).chain(shown).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_lose_only_credentials() {
        for (path, shown) in [
            ("/health", "/health"),
            ("/health?full=1&verbose", "/health?full=1&verbose"),
            ("/up?user=a&Password=b&x=1", "/up?user=a&Password=<redacted>&x=1"),
            ("/up?api_key=k;access_token=t", "/up?api_key=<redacted>;access_token=<redacted>"),
            ("/up;jsessionid=1?t=0123456789abcdef", "/up;jsessionid=<redacted>?t=<redacted>"),
            ("/up?0123456789abcdef", "/up?<redacted>"),
            ("/up?MDEyMzQ1Njc4OWFiYw==", "/up?<redacted>"),
        ] {
            assert_eq!(redacted_path(path), shown);
        }
    }

    #[test]
    fn arguments_keep_only_option_names() {
        for (arg, parts) in [
            ("--user", ("--user", None)),
            ("--password=a=b", ("--password=", Some("a=b"))),
            ("-pé", ("-p", Some("é"))),
            ("-v", ("-v", None)),
            ("--Xy7", ("", Some("--Xy7"))),
            ("hunter2", ("", Some("hunter2"))),
        ] {
            assert_eq!(split_argument(arg), parts);
        }
    }
}
