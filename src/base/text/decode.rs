//! Turns the bytes of a text file into a string, whichever editor saved it.

/// The content of a text file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Text {
    /// Has no byte order mark. Lines end with LF or CRLF, as [`str::lines`] expects. CRLF is kept
    /// because it is data inside a multi-line TOML string.
    pub content: String,
    /// Some bytes were not valid Unicode and became U+FFFD. A reader must refuse that character
    /// wherever it matters, which is anywhere but in a comment.
    pub is_lossy: bool,
}

/// The number of leading bytes that decide whether a file without a byte order mark is UTF-16.
const SAMPLE_BYTES: usize = 256;

/// Decodes UTF-8, UTF-16 or UTF-32.
///
/// Legacy encodings such as GBK and Latin-1 cannot be told apart reliably, so none is guessed.
/// Their ASCII characters and line ends survive, and the rest is replaced.
pub fn decode(mut bytes: Vec<u8>) -> Text {
    let mut text = match bytes.as_slice() {
        [0xff, 0xfe, 0, 0, rest @ ..] => utf32(rest, u32::from_le_bytes),
        [0, 0, 0xfe, 0xff, rest @ ..] => utf32(rest, u32::from_be_bytes),
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        all if has_zeros_at(1, all) => utf16(all, u16::from_le_bytes),
        all if has_zeros_at(0, all) => utf16(all, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, ..] => {
            bytes.drain(..3);
            utf8(bytes)
        }
        _ => utf8(bytes),
    };
    if text.content.match_indices('\r').any(|(at, _)| !text.content[at..].starts_with("\r\n")) {
        // Converting a file to CRLF twice leaves CR CR LF.
        text.content =
            text.content.replace("\r\r\n", "\n").replace("\r\n", "\n").replace('\r', "\n");
    }
    text
}

/// ASCII in UTF-16 has a zero in every other byte, and text in UTF-8 has none at all.
fn has_zeros_at(half: usize, bytes: &[u8]) -> bool {
    let (pairs, _) = bytes[..bytes.len().min(SAMPLE_BYTES)].as_chunks::<2>();
    pairs.iter().filter(|pair| pair[half] == 0 && pair[1 - half] != 0).count() > pairs.len() / 4
}

fn utf8(bytes: Vec<u8>) -> Text {
    match String::from_utf8(bytes) {
        Ok(content) => Text { content, is_lossy: false },
        Err(error) => {
            Text { content: String::from_utf8_lossy(error.as_bytes()).into_owned(), is_lossy: true }
        }
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Text {
    let (units, rest) = bytes.as_chunks();
    collect(char::decode_utf16(units.iter().copied().map(unit)).map(Result::ok), rest)
}

fn utf32(bytes: &[u8], unit: fn([u8; 4]) -> u32) -> Text {
    let (units, rest) = bytes.as_chunks();
    collect(units.iter().copied().map(unit).map(char::from_u32), rest)
}

/// `rest` is the incomplete code unit at the end of a truncated file.
fn collect(chars: impl Iterator<Item = Option<char>>, rest: &[u8]) -> Text {
    let mut text = Text { content: String::new(), is_lossy: false };
    for decoded in chars.chain((!rest.is_empty()).then_some(None)) {
        text.is_lossy |= decoded.is_none();
        text.content.push(decoded.unwrap_or(char::REPLACEMENT_CHARACTER));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE: &str = "# 正常 é 🙂\r\nport = 80\n";

    #[test]
    fn unicode_encodings_give_the_same_text() {
        for text in [SAMPLE.to_owned(), format!("\u{feff}{SAMPLE}")] {
            let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
            let wide = "\u{feff}"
                .chars()
                .chain(SAMPLE.chars())
                .flat_map(|c| u32::from(c).to_le_bytes())
                .collect();
            for bytes in [text.into_bytes(), little, big, wide] {
                assert_eq!(decode(bytes), Text { content: SAMPLE.to_owned(), is_lossy: false });
            }
        }
    }

    #[test]
    fn invalid_bytes_are_marked() {
        assert_eq!(
            decode(b"# caf\xe9\na".to_vec()),
            Text { content: "# caf\u{fffd}\na".to_owned(), is_lossy: true }
        );
        assert_eq!(
            decode(b"\xff\xfea\0b".to_vec()),
            Text { content: "a\u{fffd}".to_owned(), is_lossy: true }
        );
    }

    #[test]
    fn carriage_returns_end_lines() {
        assert_eq!(decode(b"a\rb\r\r\nc\r\nd\r".to_vec()).content, "a\nb\nc\nd\n");
    }
}
