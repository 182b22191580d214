//! Turns the content of secret files into values, and masks secrets that a server echoes. Pure.

use lvs_base::text::characters::Unreadable;
use lvs_model::check::{MAX_ARG_BYTES, is_script_arg, secret::REDACTED};

const BOM: &[u8] = b"\xef\xbb\xbf";
const MAX_PASSWORD_BYTES: usize = 256;
/// The usual limit of web servers for a header.
const MAX_HEADER_BYTES: usize = 8 << 10;
const MAX_PAYLOAD_BYTES: usize = 16 << 10;
/// Shorter words of a secret are not masked: they would match ordinary text.
const MIN_MASKED_BYTES: usize = 4;
/// This much of the start of a longer word is masked too, since servers truncate what they echo.
const MASKED_PREFIX_BYTES: usize = 8;

/// A value, or the requirement that the file fails. The error never quotes the contents.
pub type FileValue<T> = Result<T, String>;

/// True if the file has a private key in PEM or OpenSSH format.
pub fn has_private_key(file: &[u8]) -> bool {
    const MARK: &[u8] = b"PRIVATE KEY-----";
    file.windows(MARK.len()).any(|window| window == MARK)
}

/// The first line. Its bytes are kept, since a server may expect them in a legacy encoding.
pub fn password(file: &[u8]) -> FileValue<Vec<u8>> {
    if file.contains(&0) {
        return Err(format!("text, but has {}", Unreadable::Nul));
    }
    let line =
        without_bom(file).split(|byte| matches!(byte, b'\r' | b'\n')).next().unwrap_or_default();
    if line.is_empty() || line.len() > MAX_PASSWORD_BYTES {
        return Err(format!(
            "the password or secret in its first line, 1 to {MAX_PASSWORD_BYTES} bytes"
        ));
    }
    Ok(line.to_vec())
}

/// The only line, without the spaces around it. A second line would be another header.
pub fn header_value(file: &[u8]) -> FileValue<String> {
    let value = text(without_bom(file).trim_ascii())
        .filter(|value| value.chars().all(|c| c == ' ' || c.is_ascii_graphic()));
    let value = value.filter(|value| value.len() <= MAX_HEADER_BYTES);
    value.ok_or_else(|| {
        format!("a header's value: one line of ASCII, 1 to {MAX_HEADER_BYTES} bytes")
    })
}

/// The only line.
pub fn argument(file: &[u8]) -> FileValue<String> {
    let argument =
        text(without_line_ends(without_bom(file))).filter(|argument| is_script_arg(argument));
    argument.ok_or_else(|| {
        format!(
            "an argument: one line of UTF-8 without control characters, 1 to {MAX_ARG_BYTES} bytes"
        )
    })
}

/// The body of an HTTP request. A single line loses its line end, which would corrupt a form's last
/// value.
pub fn body(file: &[u8]) -> FileValue<String> {
    let whole = without_bom(file);
    let line = without_line_ends(whole);
    let body = text(if line.contains(&b'\n') { whole } else { line })
        .filter(|body| body.len() <= MAX_PAYLOAD_BYTES);
    body.ok_or_else(|| format!("1 to {MAX_PAYLOAD_BYTES} bytes of UTF-8"))
}

/// The bytes of a step. Line ends are part of the protocol, so they stay.
pub fn payload(file: &[u8]) -> FileValue<Vec<u8>> {
    let payload = if std::str::from_utf8(file).is_ok() { without_bom(file) } else { file };
    if (1..=MAX_PAYLOAD_BYTES).contains(&payload.len()) {
        Ok(payload.to_vec())
    } else {
        Err(format!("1 to {MAX_PAYLOAD_BYTES} bytes"))
    }
}

fn text(bytes: &[u8]) -> Option<String> {
    std::str::from_utf8(bytes).ok().filter(|text| !text.is_empty()).map(str::to_owned)
}

fn without_bom(file: &[u8]) -> &[u8] {
    file.trim_prefix(BOM)
}

fn without_line_ends(mut bytes: &[u8]) -> &[u8] {
    while let [rest @ .., b'\r' | b'\n'] = bytes {
        bytes = rest;
    }
    bytes
}

/// Replaces the `secrets`, and their words, in output of a server or script that is to be shown.
pub fn masked(output: &[u8], secrets: &[&[u8]]) -> Vec<u8> {
    let is_separator = |byte: &u8| {
        byte.is_ascii_whitespace() || byte.is_ascii_control() || b"\"'=&:;,?<>".contains(byte)
    };
    let words =
        secrets.iter().flat_map(|secret| secret.split(is_separator).chain([secret.trim_ascii()]));
    let words: Vec<&[u8]> = words.filter(|word| word.len() >= MIN_MASKED_BYTES).collect();
    let mut shown = Vec::new();
    let mut rest = output;
    while let [first, ..] = rest {
        let matched = words.iter().filter_map(|word| {
            let common = word.iter().zip(rest).take_while(|(one, other)| one == other).count();
            // The output itself may have been cut in the middle of the word.
            let enough = if common == rest.len() {
                MIN_MASKED_BYTES
            } else {
                word.len().min(MASKED_PREFIX_BYTES)
            };
            (common >= enough).then_some(common)
        });
        let length = matched.max();
        shown.extend_from_slice(if length.is_some() {
            REDACTED.as_bytes()
        } else {
            std::slice::from_ref(first)
        });
        rest = &rest[length.unwrap_or(1)..];
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_ends_and_bom_are_dropped() {
        for file in ["a b", "a b\n", "a b\r\n", "\u{feff}a b\r\n\r\n"].map(str::as_bytes) {
            assert_eq!(
                [header_value(file), argument(file), body(file)],
                ["a b"; 3].map(|value| Ok(value.to_owned()))
            );
            assert_eq!(password(file).unwrap(), b"a b");
        }
        assert_eq!(body(b"{}\n{}\n").unwrap(), "{}\n{}\n");
        assert_eq!(payload("\u{feff}AUTH a\r\n".as_bytes()).unwrap(), b"AUTH a\r\n");
        assert_eq!(payload(b"\xef\xbb\xbf\xff\n").unwrap(), b"\xef\xbb\xbf\xff\n");
    }

    #[test]
    fn password_in_utf16_is_refused() {
        for text in ["s3cret\r\n", "\u{feff}s3cret\r\n"] {
            let file: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            assert!(password(&file).unwrap_err().ends_with("save the file as UTF-8"));
        }
    }

    #[test]
    fn injected_lines_are_refused_unquoted() {
        for file in [
            "s3cret\r\nX-Admin: 1",
            "s3cret\nb\n",
            "s3cret\rb",
            "s3cret\0",
            "",
            "\n",
            &"s3cret".repeat(2000),
        ] {
            for value in [header_value(file.as_bytes()), argument(file.as_bytes())] {
                assert!(value.is_err_and(|why| !why.contains("s3cret")), "{file:?}");
            }
        }
    }

    #[test]
    fn echoed_secrets_are_masked() {
        let secrets: [&[u8]; 3] = [b"AUTH correct-horse-battery\r\n", b"a:b:c", b"1"];
        for (output, shown) in [
            ("-ERR bad 'correct-horse-battery' 1", "-ERR bad '<redacted>' 1"),
            ("unknown: correct-horse...", "unknown: <redacted>..."),
            ("got corre", "got <redacted>"),
            ("got a:b:c.", "got <redacted>."),
            ("incorrect", "in<redacted>"),
            ("corrupt request", "corrupt request"),
        ] {
            assert_eq!(String::from_utf8(masked(output.as_bytes(), &secrets)).unwrap(), shown);
        }
    }
}
