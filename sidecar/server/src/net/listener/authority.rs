//! Overwrites every request's `:authority` with one that the HTTP/2 library accepts.
//!
//! etcd's server never looks at it, and neither does this one. But clients put there what no authority may have: Go's escapes the last
//! slash of `http://etcd:2379/`, and C++'s lists all endpoints. The library ends such a request with a protocol error, so the value is
//! overwritten before it reads it. An empty one has no room for another, and is still refused.
//!
//! No text is decoded for that, only lengths (RFC 7541 §5 and §6). The new value takes as many bytes of the stream as the old one, without Huffman's
//! code. So it is never longer than the old one once that is decoded, and the reader's table keeps every entry that the client's has.

use super::frames::{Header, Part, Scanner};

const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;
/// The index of `:authority` in the static table.
const STATIC_INDEX: u8 = 1;
/// The name, where a client spells it out, and the same in Huffman's code.
const NAME: [&[u8]; 2] = [b":authority", b"\xb8\x3b\x53\x39\xec\x32\x7d\x7f"];
/// What the value is overwritten with, as often as it has bytes: a host's name.
const FILLER: u8 = b'a';

/// The position in a connection's header blocks.
#[derive(Debug, Default)]
pub(super) struct Authorities {
    scanner: Scanner,
    /// Whether the next byte of the payload is the length of its padding.
    is_padded: bool,
    /// The unread bytes of the frame before its header block, and in the block.
    before: usize,
    block: usize,
    field: Field,
}

impl Authorities {
    /// Overwrites the values in the next bytes of the stream.
    pub(super) fn overwrite(&mut self, mut bytes: &mut [u8]) {
        while !bytes.is_empty() {
            let (part, length) = self.scanner.next(bytes);
            let (taken, rest) = std::mem::take(&mut bytes).split_at_mut(length);
            match part {
                Part::PartialHeader => {}
                Part::Header(header) => self.begin_frame(header),
                Part::Payload => self.read_payload(taken),
            }
            bytes = rest;
        }
    }

    fn begin_frame(&mut self, header: Header) {
        let has = |flag: u8| header.kind == HEADERS && header.flags & flag != 0;
        self.is_padded = has(PADDED);
        self.before = usize::from(self.is_padded) + if has(PRIORITY) { PRIORITY_BYTES } else { 0 };
        let has_block = matches!(header.kind, HEADERS | CONTINUATION);
        self.block = if has_block { header.length.saturating_sub(self.before) } else { 0 };
        if header.kind == HEADERS {
            self.field = Field::First;
        }
    }

    fn read_payload(&mut self, bytes: &mut [u8]) {
        if std::mem::take(&mut self.is_padded) {
            self.block = self.block.saturating_sub(bytes.first().copied().map_or(0, usize::from));
        }
        let skipped = self.before.min(bytes.len());
        let count = self.block.min(bytes.len() - skipped);
        self.before -= skipped;
        self.block -= count;
        self.field.read(bytes.get_mut(skipped..skipped + count).unwrap_or_default());
    }
}

/// A header field, as far as it was read.
#[derive(Clone, Copy, Debug, Default)]
enum Field {
    #[default]
    First,
    /// More bytes of an index or of a table's size.
    Number {
        has_value: bool,
    },
    /// The first byte of a text's length.
    Length(Text),
    /// More bytes of it.
    LongLength {
        text: Text,
        length: usize,
        shift: u32,
    },
    Text {
        text: Text,
        left: usize,
    },
}

#[derive(Clone, Copy, Debug)]
enum Text {
    /// How many bytes were read, and whether they begin each form of [`NAME`].
    Name {
        read: usize,
        fits: [bool; 2],
    },
    Value,
    Authority,
}

impl Field {
    fn read(&mut self, mut bytes: &mut [u8]) {
        while !bytes.is_empty() {
            let left = if let Self::Text { left, .. } = self { *left } else { 1 };
            let taken = left.min(bytes.len());
            let (part, rest) = std::mem::take(&mut bytes).split_at_mut(taken);
            *self = self.after(part);
            bytes = rest;
        }
    }

    /// What follows these bytes: one, or several of a text.
    fn after(self, part: &mut [u8]) -> Self {
        if let Self::Text { mut text, left } = self {
            text.read(part);
            return if left == part.len() {
                text.next()
            } else {
                Self::Text { text, left: left - part.len() }
            };
        }
        part.iter_mut().fold(self, Self::next)
    }

    fn next(self, byte: &mut u8) -> Self {
        match self {
            Self::First => first(*byte),
            Self::Number { .. } if *byte & 0x80 != 0 => self,
            Self::Number { has_value: true } => Self::Length(Text::Value),
            Self::Number { has_value: false } | Self::Text { .. } => Self::First,
            Self::Length(text) => {
                let (length, text) = (usize::from(*byte & 0x7f), text.coded(*byte & 0x80 != 0));
                if matches!(text, Text::Authority) {
                    // The new value has no code.
                    *byte &= 0x7f;
                }
                if length == 0x7f { Self::LongLength { text, length, shift: 0 } } else { text.begin(length) }
            }
            Self::LongLength { text, length, shift } => {
                let more = usize::from(*byte & 0x7f).checked_shl(shift).unwrap_or(0);
                let length = length.saturating_add(more);
                if *byte & 0x80 == 0 {
                    text.begin(length)
                } else {
                    Self::LongLength { text, length, shift: shift + 7 }
                }
            }
        }
    }
}

/// What follows the first byte of a field.
fn first(byte: u8) -> Field {
    let (index_bits, has_value) = match byte {
        0x80.. => (0x7f, false),
        0x40.. => (0x3f, true),
        0x20.. => (0x1f, false),
        _ => (0x0f, true),
    };
    match byte & index_bits {
        index if index == index_bits => Field::Number { has_value },
        _ if !has_value => Field::First,
        0 => Field::Length(Text::Name { read: 0, fits: [true; 2] }),
        STATIC_INDEX => Field::Length(Text::Authority),
        _ => Field::Length(Text::Value),
    }
}

impl Text {
    /// The text once it is known whether it is in Huffman's code.
    fn coded(self, is_coded: bool) -> Self {
        match self {
            Self::Name { read, .. } => Self::Name { read, fits: [!is_coded, is_coded] },
            Self::Value | Self::Authority => self,
        }
    }

    fn begin(self, length: usize) -> Field {
        if length == 0 { self.next() } else { Field::Text { text: self, left: length } }
    }

    fn read(&mut self, bytes: &mut [u8]) {
        match self {
            Self::Name { read, fits } => {
                for (fits, name) in fits.iter_mut().zip(NAME) {
                    *fits = *fits && name.get(*read..).is_some_and(|rest| rest.starts_with(bytes));
                }
                *read += bytes.len();
            }
            Self::Value => {}
            Self::Authority => bytes.fill(FILLER),
        }
    }

    /// What follows the whole text.
    fn next(self) -> Field {
        match self {
            Self::Name { read, fits } => {
                let is_whole = fits.iter().zip(NAME).any(|(fits, name)| *fits && read == name.len());
                Field::Length(if is_whole { Self::Authority } else { Self::Value })
            }
            Self::Value | Self::Authority => Field::First,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
        [&length[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
    }

    /// The stream after the filter, which gets it in pieces of this size.
    fn overwritten(stream: &[u8], size: usize) -> Vec<u8> {
        let (mut stream, mut authorities) = (stream.to_vec(), Authorities::default());
        stream.chunks_mut(size).for_each(|piece| authorities.overwrite(piece));
        stream
    }

    #[test]
    fn only_authorities_are_overwritten_however_the_stream_comes_in_pieces() {
        // `:method: POST` and `:path` by index, then the authority in each form that clients use.
        let rest = |of: &[u8]| [b"\x83\x44\x03/\x01\x02", of, b"\x40\x02te\x08trailers"].concat();
        let rows: [(&[u8], &[u8]); 5] = [
            (b"\x41\x07h:1%2F/", b"\x41\x07aaaaaaa"),
            (b"\x01\x83\xff\xff\xff", b"\x01\x03aaa"),
            (b"\x40\x0a:authority\x03a,b", b"\x40\x0a:authority\x03aaa"),
            (
                b"\x40\x88\xb8\x3b\x53\x39\xec\x32\x7d\x7f\x82\xff\xff",
                b"\x40\x88\xb8\x3b\x53\x39\xec\x32\x7d\x7f\x02aa",
            ),
            (b"\x40\x0a:authoritz\x03a,b", b"\x40\x0a:authoritz\x03a,b"),
        ];
        for (before, after) in rows {
            let stream = |field: &[u8]| {
                let (headers, data) = (rest(field), frame(0, 0, b"\x41\x01/ is data"));
                let padded = [&[4, 0, 0, 0, 0, 9][..], &headers, &[0x41, 1, b'/', 0]].concat();
                let (one, two) = headers.split_at(headers.len() / 2);
                let frames = [
                    frame(4, 0, &[0; 6]),
                    frame(HEADERS, 4, &headers),
                    data,
                    frame(HEADERS, PADDED | PRIORITY, &padded),
                ];
                let split =
                    [frame(HEADERS, 0, one), frame(CONTINUATION, 4, two), frame(HEADERS, 4, &headers)];
                [PREFACE.to_vec(), frames.concat(), split.concat()].concat()
            };
            for size in [1, 7, 10_000] {
                assert_eq!(
                    overwritten(&stream(before), size),
                    stream(after),
                    "in pieces of {size}: {before:?}"
                );
            }
        }
    }

    #[test]
    fn a_long_value_is_overwritten_to_its_end() {
        let field = |byte: u8, length: &[u8]| [b"\x41", length, &[byte; 300][..], b"\x83"].concat();
        // 300 is 127 and 173, which takes two bytes.
        let stream = |byte, length| [PREFACE.to_vec(), frame(HEADERS, 4, &field(byte, length))].concat();
        assert_eq!(overwritten(&stream(b'%', b"\xff\xad\x01"), 10), stream(FILLER, b"\x7f\xad\x01"));
    }
}
