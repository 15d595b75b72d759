//! Keys and names as the audit log shows them: bounded, readable, and different for different bytes.

use std::fmt;

use serde::{Serialize, Serializer};

/// A longer key or name is cut off.
const TEXT_BYTES: usize = 1024;

/// A copy of bytes that a client chose, so it does not keep the request's buffer in memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Text {
    bytes: Box<[u8]>,
    is_cut: bool,
}

impl Text {
    pub(crate) fn new(bytes: impl AsRef<[u8]>) -> Self {
        let bytes = bytes.as_ref();
        Self { bytes: bytes.get(..TEXT_BYTES).unwrap_or(bytes).into(), is_cut: bytes.len() > TEXT_BYTES }
    }
}

/// Whether a character could begin an escape, end a line, control a terminal or reverse the direction of the text.
fn is_escaped(letter: char) -> bool {
    letter == '\\'
        || letter.is_control()
        || matches!(letter, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let escape = |f: &mut fmt::Formatter<'_>, bytes: &[u8]| {
            bytes.iter().try_for_each(|byte| write!(f, "\\x{byte:02x}"))
        };
        for chunk in self.bytes.utf8_chunks() {
            let mut escaped = chunk.valid().matches(is_escaped);
            for plain in chunk.valid().split(is_escaped) {
                f.write_str(plain)?;
                escape(f, escaped.next().unwrap_or_default().as_bytes())?;
            }
            escape(f, chunk.invalid())?;
        }
        f.write_str(if self.is_cut { "\\..." } else { "" })
    }
}

impl Serialize for Text {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_text_and_other_bytes_are_escaped() {
        for (bytes, shown) in [
            ("/订单/é \"a\"".as_bytes(), "/订单/é \"a\""),
            (b"a\n\x1b\0\xff", r"a\x0a\x1b\x00\xff"),
            (br"\xff", r"\x5cxff"),
            ("\u{202e}".as_bytes(), r"\xe2\x80\xae"),
        ] {
            assert_eq!(Text::new(bytes).to_string(), shown);
        }
        let longest = "k".repeat(TEXT_BYTES);
        assert_eq!(Text::new(&longest).to_string(), longest);
        assert_eq!(Text::new(format!("{longest}k")).to_string(), format!(r"{longest}\..."));
    }
}
