//! Moves a saved state between the member's streams and blocking readers, a few pieces at a time.

use std::io::{self, BufRead, Read};

use bytes::{Buf as _, Bytes};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio_stream::wrappers::ReceiverStream;

use crate::member::Stub;
use crate::saved::Saved;
use crate::wire::{LoadSnapshot, SaveSnapshotRequest};

const PIECE_BYTES: u64 = 512 << 10;
/// When this many pieces are queued, the sender waits.
const QUEUED_PIECES: usize = 2;

/// Uploads a state for the `TakeSnapshot` with the id `save`. Fails only if the state cannot be read.
pub(crate) async fn upload(mut stub: Stub, save: u64, saved: Saved) -> io::Result<()> {
    let Saved { mut reader, total_bytes } = saved;
    let (sender, pieces) = mpsc::channel(QUEUED_PIECES);
    let reading = spawn_blocking(move || {
        let mut remaining = total_bytes;
        loop {
            let mut data = vec![0; remaining.min(PIECE_BYTES) as usize];
            reader.read_exact(&mut data)?;
            remaining -= data.len() as u64;
            let last = remaining == 0;
            let piece = SaveSnapshotRequest { save, data: data.into(), last, total_bytes };
            if sender.blocking_send(piece).is_err() || last {
                return Ok(());
            }
        }
    });
    if let Err(status) = stub.save_snapshot(ReceiverStream::new(pieces)).await {
        // The member asks again, or asks another replica.
        tracing::warn!(error = status.message(), "the state is not saved");
    }
    reading.await?
}

/// Reads the pieces of a state on a blocking thread. It fails if the sender is dropped before the last piece.
pub(crate) struct Download {
    pieces: mpsc::Receiver<LoadSnapshot>,
    current: Bytes,
    is_last: bool,
    /// The reader has failed, so a failure of the load is not the application's fault.
    pub(crate) is_interrupted: bool,
}

impl Download {
    pub(crate) fn new() -> (mpsc::Sender<LoadSnapshot>, Self) {
        let (sender, pieces) = mpsc::channel(QUEUED_PIECES);
        (sender, Self { pieces, current: Bytes::new(), is_last: false, is_interrupted: false })
    }
}

impl BufRead for Download {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.current.is_empty() && !self.is_last {
            let Some(piece) = self.pieces.blocking_recv() else {
                self.is_interrupted = true;
                return Err(io::Error::new(
                    io::ErrorKind::ConnectionAborted,
                    "the stream ended during a load",
                ));
            };
            (self.current, self.is_last) = (piece.data, piece.last);
        }
        Ok(&self.current)
    }

    fn consume(&mut self, amount: usize) {
        self.current.advance(amount.min(self.current.len()));
    }
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let amount = self.fill_buf()?.read(buffer)?;
        self.consume(amount);
        Ok(amount)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_download_ends_only_at_the_last_piece() {
        for last in [true, false] {
            let (sender, mut download) = Download::new();
            sender.try_send(LoadSnapshot::default()).unwrap();
            sender.try_send(LoadSnapshot { data: "state".into(), last, ..LoadSnapshot::default() }).unwrap();
            drop(sender);
            assert_eq!(io::read_to_string(&mut download).ok(), last.then(|| "state".to_owned()));
            assert_eq!(download.is_interrupted, !last);
        }
    }
}
