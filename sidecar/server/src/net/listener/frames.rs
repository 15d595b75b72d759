//! Finds the frame boundaries in what an HTTP/2 client sends. It validates nothing: h2 reads the same bytes afterwards.

// RFC 9113 §3.4 and §4.1.
pub(super) const PREFACE_BYTES: usize = 24;
pub(super) const HEADER_BYTES: usize = 9;

/// A frame header.
#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    pub(super) length: usize,
    pub(super) kind: u8,
    pub(super) flags: u8,
    pub(super) stream: [u8; 4],
}

impl Header {
    pub(super) fn decode(bytes: [u8; HEADER_BYTES]) -> Self {
        let [high, middle, low, kind, flags, stream @ ..] = bytes;
        Self { length: u32::from_be_bytes([0, high, middle, low]) as usize, kind, flags, stream }
    }

    pub(super) fn encode(self) -> [u8; HEADER_BYTES] {
        let [.., high, middle, low] = self.length.to_be_bytes();
        let [a, b, c, d] = self.stream;
        [high, middle, low, self.kind, self.flags, a, b, c, d]
    }
}

/// What the next bytes of a connection are.
#[derive(Clone, Copy, Debug)]
pub(super) enum Part {
    /// Bytes of a header that continues in the next read.
    PartialHeader,
    /// A header, or the rest of one.
    Header(Header),
    /// Bytes of the last header's payload, or of the preface.
    Payload,
}

/// The position in a connection's incoming frames.
#[derive(Debug)]
pub(super) struct Scanner {
    /// The start of a header that continues in the next read.
    partial: Vec<u8>,
    /// Bytes until the next header.
    payload_left: usize,
}

impl Default for Scanner {
    fn default() -> Self {
        Self { partial: Vec::new(), payload_left: PREFACE_BYTES }
    }
}

impl Scanner {
    /// Consumes the part that `bytes` begins with, and returns it with its length, which is 0 only if `bytes` is empty.
    pub(super) fn next(&mut self, bytes: &[u8]) -> (Part, usize) {
        if self.payload_left > 0 {
            let count = self.payload_left.min(bytes.len());
            self.payload_left -= count;
            return (Part::Payload, count);
        }
        let count = (HEADER_BYTES - self.partial.len()).min(bytes.len());
        let whole = if count == HEADER_BYTES {
            bytes.first_chunk()
        } else {
            self.partial.extend(bytes.iter().take(count));
            self.partial.first_chunk()
        };
        let Some(header) = whole.copied().map(Header::decode) else { return (Part::PartialHeader, count) };
        self.partial.clear();
        self.payload_left = header.length;
        (Part::Header(header), count)
    }
}
