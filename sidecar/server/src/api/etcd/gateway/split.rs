//! Finds where each JSON object of a request stream ends. Whether it is valid is left to `decode`.

use bytes::{Buf as _, Bytes};

/// What [`Splitter::push`] has found.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Found {
    Object(Vec<u8>),
    /// The input is used up.
    NeedsMore,
    /// Something other than an object or whitespace starts here.
    OtherText,
}

/// Splits objects that arrive in any pieces, with or without whitespace between them.
#[derive(Debug, Default)]
pub(super) struct Splitter {
    object: Vec<u8>,
    open_braces: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Splitter {
    /// The bytes of the incomplete object; 0 between objects.
    pub(super) const fn buffered(&self) -> usize {
        self.object.len()
    }

    /// Takes bytes from `input`, up to the end of the next object.
    pub(super) fn push(&mut self, input: &mut Bytes) -> Found {
        if self.object.is_empty() {
            input.advance(input.len() - input.trim_ascii_start().len());
            if input.first().is_some_and(|first| *first != b'{') {
                return Found::OtherText;
            }
        }
        let last = input.iter().position(|byte| self.is_last(*byte));
        self.object.extend_from_slice(&input.split_to(last.map_or(input.len(), |last| last + 1)));
        if last.is_some() { Found::Object(std::mem::take(&mut self.object)) } else { Found::NeedsMore }
    }

    const fn is_last(&mut self, byte: u8) -> bool {
        match (self.is_in_string, byte) {
            (true, _) if self.is_escaped => self.is_escaped = false,
            (true, b'\\') => self.is_escaped = true,
            (_, b'"') => self.is_in_string = !self.is_in_string,
            (false, b'{') => self.open_braces += 1,
            (false, b'}') => self.open_braces -= 1,
            _ => {}
        }
        self.open_braces == 0
    }
}
