//! Parses credential files: `headers_file` and single-secret files. Pure.
//!
//! Errors never quote the content.

use hyper::{
    HeaderMap,
    header::{CONNECTION, CONTENT_LENGTH, HeaderName, HeaderValue, TRANSFER_ENCODING},
};
use lvs_base::text::characters::Unreadable;

const MAX_HEADERS: usize = 64;

/// Reads lines of `Name: value`. Empty lines and comments are skipped.
pub(super) fn headers(path: &str, bytes: &[u8]) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    for (number, line) in (1..).zip(text(path, bytes)?.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, value) = header(line)
            .ok_or_else(|| format!("{path}:{number}: write a header as `Name: value`"))?;
        if [CONNECTION, CONTENT_LENGTH, TRANSFER_ENCODING].contains(&name) {
            return Err(format!("{path}:{number}: remove `{name}`, which the agent sets itself"));
        }
        if headers.len() == MAX_HEADERS {
            return Err(format!("{path}:{number}: use at most {MAX_HEADERS} headers"));
        }
        headers.append(name, value);
    }
    if headers.is_empty() {
        Err(format!("{path} has no header: write one `Name: value` per line"))
    } else {
        Ok(headers)
    }
}

fn header(line: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = line.split_once(':')?;
    Some((name.trim().parse().ok()?, HeaderValue::from_bytes(value.trim().as_bytes()).ok()?))
}

/// Returns the first line.
pub(super) fn secret<'a>(path: &str, bytes: &'a [u8]) -> Result<&'a str, String> {
    let line = text(path, bytes)?.lines().next().filter(|line| !line.trim().is_empty());
    line.ok_or_else(|| format!("the first line of {path} is empty: put the secret there"))
}

fn text<'a>(path: &str, bytes: &'a [u8]) -> Result<&'a str, String> {
    let text =
        std::str::from_utf8(bytes).map_err(|_| format!("{path} is not text: save it as UTF-8"))?;
    let text = text.trim_start_matches('\u{feff}').trim_end_matches('\r');
    match Unreadable::find_line(text) {
        Some((line, cause)) => Err(format!("{path}:{line}: this line has {cause}")),
        None => Ok(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_files_are_read() {
        let read = headers(
            "/h",
            "\u{feff}# note\r\nAuthorization: Bearer a:b \r\n\r\nX-Team:ops".as_bytes(),
        )
        .unwrap();
        assert_eq!([&read["authorization"], &read["x-team"]], ["Bearer a:b", "ops"]);
        assert_eq!(secret("/s", "\u{feff}pass word\r\nrest".as_bytes()), Ok("pass word"));
    }

    #[test]
    fn errors_name_the_line_but_not_its_content() {
        let error = |text: &str| headers("/h", text.as_bytes()).unwrap_err();
        assert_eq!(error("A: b\nBearer TOKEN"), "/h:2: write a header as `Name: value`");
        assert_eq!(error("A: TOKEN\x01"), "/h:1: write a header as `Name: value`");
        assert!(
            error("Content-Length: 1").contains("sets itself")
                && error("\n").contains("has no header")
        );
        assert!(secret("/s", b"\nTOKEN").unwrap_err().contains("is empty"));
    }

    #[test]
    fn utf16_and_lone_cr_are_refused() {
        for (file, cause) in [
            ("A\0:\0b\0\n\0", "/f:1: this line has a NUL byte"),
            ("A: b\n# note\rC: d\n", "/f:2: this line has a carriage return"),
        ] {
            assert!(secret("/f", file.as_bytes()).unwrap_err().starts_with(cause));
            assert!(headers("/f", file.as_bytes()).unwrap_err().starts_with(cause));
        }
    }
}
