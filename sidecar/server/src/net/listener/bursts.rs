//! Keeps bursts of ordinary requests below the abuse limits of the h2 crate, which close the whole connection.
//!
//! h2 reads all available frames before any request is served. It sends GOAWAY if by then too many requests were cancelled, or if too
//! many small DATA frames are buffered, a limit that only the client port can raise. A busy client exceeds both when the member pauses briefly,
//! and so does a client that renews thousands of leases. etcd has neither limit. So the connection yields regularly, and consecutive
//! DATA frames of a stream are merged.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::task::JoinHandle;

use super::frames::{HEADER_BYTES, Header, Part, Scanner};

/// Requests that may be cancelled before they are accepted. One turn reads fewer.
pub const MAX_PENDING_RESETS: usize = 4096;
/// Frames after which the connection yields to the tasks that consume them.
const FRAMES_PER_TURN: usize = 256;

// RFC 9113 §4.2 and §6.1.
const MAX_PAYLOAD_BYTES: usize = 16_384;
const DATA: u8 = 0;
const END_STREAM: u8 = 0x1;

impl Header {
    /// The header of one frame that is equivalent to this frame followed by `next`. Padded frames are not merged.
    fn merged(self, next: Self) -> Option<Self> {
        let length = self.length + next.length;
        let is_mergeable = (self.kind, next.kind) == (DATA, DATA)
            && self.stream == next.stream
            && self.flags == 0
            && next.flags & !END_STREAM == 0
            && length <= MAX_PAYLOAD_BYTES;
        is_mergeable.then_some(Self { length, ..next })
    }
}

/// The incoming frames of one connection.
#[derive(Debug, Default)]
pub(super) struct Bursts {
    scanner: Scanner,
    /// Frames since the connection last yielded.
    frames: usize,
    marker: Option<JoinHandle<()>>,
}

impl Bursts {
    /// Ready when the connection may read again.
    ///
    /// Returning `Pending` once would not do, because hyper reads again for each request that it accepts. So this waits for an empty task,
    /// which the runtime queues behind the tasks of earlier requests.
    pub(super) fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.frames >= FRAMES_PER_TURN {
            let marker = self.marker.get_or_insert_with(|| tokio::spawn(async {}));
            // It fails only if the runtime is shutting down.
            drop(ready!(Pin::new(marker).poll(cx)));
            (self.frames, self.marker) = (0, None);
        }
        Poll::Ready(())
    }

    /// Merges frames within the bytes of one read, and returns their new length, which is 0 only if `bytes` is empty.
    pub(super) fn merge(&mut self, bytes: &mut [u8]) -> usize {
        let (mut read, mut written) = (0, 0);
        // The latest frame and its offset, if its whole header is in `bytes`.
        let mut latest: Option<(Header, usize)> = None;
        while let Some(rest) = bytes.get(read..).filter(|rest| !rest.is_empty()) {
            let (part, kept) = self.scanner.next(rest);
            if let Part::Header(header) = part {
                self.frames += 1;
                if let Some((previous, offset)) = &mut latest
                    && let Some(merged) = previous.merged(header)
                    && let Some(place) = bytes.split_at_mut(*offset).1.first_chunk_mut()
                {
                    (*place, *previous) = (merged.encode(), merged);
                    read += HEADER_BYTES;
                    continue;
                }
                latest = (kept == HEADER_BYTES).then_some((header, written));
            }
            if read != written {
                bytes.copy_within(read..read + kept, written);
            }
            read += kept;
            written += kept;
        }
        written
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::super::frames::PREFACE_BYTES;
    use super::*;

    const PADDED: u8 = 0x8;

    fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
        [&Header { length: payload.len(), kind, flags, stream: [0, 0, 0, stream] }.encode(), payload].concat()
    }

    fn merged(frames: &[u8], read_bytes: usize) -> Vec<u8> {
        let (mut bursts, mut output) = (Bursts::default(), Vec::new());
        for read in [&[b'P'; PREFACE_BYTES], frames].concat().chunks_mut(read_bytes) {
            let length = bursts.merge(read);
            assert_ne!(length, 0, "the reader would see the end of the connection");
            output.extend(&read[..length]);
        }
        output.split_off(PREFACE_BYTES)
    }

    /// What a receiver sees, as frames: unpadded data byte by byte and then its end, and all other frames unchanged.
    fn meaning(mut frames: &[u8]) -> Vec<Vec<u8>> {
        let mut seen = Vec::new();
        while let Some((header, rest)) = frames.split_first_chunk() {
            let Header { length, kind, flags, stream: [.., stream] } = Header::decode(*header);
            let (payload, rest) = rest.split_at(length);
            if kind == DATA && flags & PADDED == 0 {
                seen.extend(payload.iter().map(|byte| frame(DATA, 0, stream, &[*byte])));
                seen.extend((flags == END_STREAM).then(|| frame(DATA, flags, stream, &[])));
            } else {
                seen.push(frame(kind, flags, stream, payload));
            }
            frames = rest;
        }
        assert!(frames.is_empty());
        seen
    }

    #[test]
    fn data_is_merged_up_to_the_frame_size_that_every_receiver_accepts() {
        let half = [7; MAX_PAYLOAD_BYTES / 2];
        let frames = [frame(DATA, 0, 1, &half).repeat(3), frame(DATA, END_STREAM, 1, &[])].concat();
        let expected = [frame(DATA, 0, 1, &half.repeat(2)), frame(DATA, END_STREAM, 1, &half)].concat();
        assert!(merged(&frames, 1 << 20) == expected);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn merging_never_changes_what_the_receiver_sees(
            frames in vec((prop_oneof![4 => Just(DATA), 1 => 1..9_u8], prop_oneof![4 => Just(0), 1 => Just(END_STREAM), 1 => Just(PADDED)], 1..3_u8, vec(any::<u8>(), 0..20)), 0..30),
            read_bytes in 1..200_usize,
        ) {
            let frames: Vec<u8> = frames.iter().flat_map(|(kind, flags, stream, payload)| frame(*kind, *flags, *stream, payload)).collect();
            prop_assert_eq!(meaning(&merged(&frames, read_bytes)), meaning(&frames));
        }
    }
}
