//! Turns the bytes of a text file into a string.

use encoding_rs::UTF_8;

/// The content of a text file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Text {
    /// Has no byte order mark. A reader must refuse it if it is
    /// [`Unreadable`](super::characters::Unreadable).
    pub content: String,
    /// Some bytes were not valid Unicode and became U+FFFD. A reader must refuse that character
    /// wherever it matters, which is anywhere but in a comment.
    pub is_lossy: bool,
}

/// Decodes UTF-8, or UTF-16 with a byte order mark.
///
/// Legacy encodings such as GBK and Latin-1 cannot be told apart reliably, so none is guessed.
/// Their ASCII characters and line ends survive, and the rest is replaced.
pub fn decode(bytes: &[u8]) -> Text {
    let (content, _, is_lossy) = UTF_8.decode(bytes);
    Text { content: content.into_owned(), is_lossy }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE: &str = "# 正常 é 🙂\r\nport = 80\n";

    #[test]
    fn unicode_encodings_give_the_same_text() {
        let marked = format!("\u{feff}{SAMPLE}");
        let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [SAMPLE.into(), marked.into_bytes(), little, big] {
            assert_eq!(decode(&bytes), Text { content: SAMPLE.to_owned(), is_lossy: false });
        }
    }

    #[test]
    fn invalid_bytes_are_marked() {
        assert_eq!(
            decode(b"# caf\xe9\na"),
            Text { content: "# caf\u{fffd}\na".to_owned(), is_lossy: true }
        );
        assert_eq!(
            decode(b"\xff\xfea\0b"),
            Text { content: "a\u{fffd}".to_owned(), is_lossy: true }
        );
    }
}
