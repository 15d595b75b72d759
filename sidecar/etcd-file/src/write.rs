//! From a view to a file, and from there to whoever asked.

use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use outrigger_bolt::{WriteError, Writer};
use outrigger_core::mvcc::{Version, View};
use outrigger_core::snapshot::{SavedState, SnapshotHeader};
use outrigger_core::types::{ClusterId, Index, MemberId, Term};
use outrigger_proto::Message;
use outrigger_shell::archive::base;
use outrigger_text::LogThrottle;
use prost::encoding::{WireType, encode_key, encode_varint};
use ring::digest;
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::draft::{Draft, has_ample_room};
use super::errors::HandOutError;
use super::rehearsal::Pass;
use super::{
    APP_COMMANDS, APP_STATE, APP_STATE_AT, COMPACTED, COMPACTION_BEGUN, FILE_VERSION, KEYS, LEASES, META,
    METADATA, OTHERS, OWN, StoredLease, TAKEN, revision_key,
};

/// The name that `--log-level` directives use for this module.
const LOG_TARGET: &str = "outrigger_sidecar::etcd_file::write";

/// What the fields of a pair take beside its key and value, at most.
const FIELDS_BYTES: usize = 64;
/// Bytes that are read at once.
const PIECE_BYTES: usize = 256 << 10;
/// Snapshots that are written and read at once, whoever asks for them.
const AT_ONCE: usize = 2;

static PLACES: Semaphore = Semaphore::const_new(AT_ONCE);

/// A snapshot file on its way to a caller.
#[derive(Debug)]
pub struct SnapshotFile {
    /// The whole file's length.
    pub total_bytes: u64,
    /// Its bytes in order, in chunks of at most 256 KiB.
    ///
    /// The queue is short, so that a slow caller slows the reader down. If the file cannot be read to its end, the last
    /// item is an error.
    pub chunks: mpsc::Receiver<Result<Bytes, io::Error>>,
}

/// Where a view comes from.
#[derive(Clone, Copy, Debug)]
pub struct Origin {
    /// The cluster.
    pub cluster: ClusterId,
    /// The member that writes the file.
    pub member: MemberId,
    /// The last index that is in the view.
    pub applied: Index,
    /// The member's term.
    pub term: Term,
}

/// Writes the state into a nameless file in `folder`, and hands it out, with its checksum.
///
/// A slow caller thus holds neither the state nor the process's memory. Without ample room in `folder`, the file is sent straight from
/// the state instead. If this is dropped, the writing ends soon.
///
/// # Errors
/// [`HandOutError::ManySnapshots`], or when the disk fails or is too full.
pub async fn hand_out(
    state: SavedState,
    origin: Origin,
    folder: &Path,
) -> Result<SnapshotFile, HandOutError> {
    let (bytes, taken) = (expected_bytes(&state), SystemTime::now());
    hand_out_with(folder, bytes, move |out| write(&state, origin, taken, out).map(drop).map_err(into_io))
        .await
}

/// As [`hand_out`], for the base of a log archive.
///
/// # Errors
/// As [`hand_out`].
pub async fn hand_out_base(
    header: SnapshotHeader,
    view: View,
    folder: &Path,
) -> Result<SnapshotFile, HandOutError> {
    let bytes = view.size_bytes().saturating_add(view.app_log().total_bytes());
    hand_out_with(folder, bytes, move |mut out| base::write(&header, &view, &mut out)).await
}

/// What a file is written to.
trait Out: Write + Seek {}

impl<T: Write + Seek> Out for T {}

/// `fill` must write the same bytes each time.
async fn hand_out_with(
    folder: &Path,
    expected_bytes: u64,
    fill: impl Fn(&mut dyn Out) -> io::Result<()> + Send + 'static,
) -> Result<SnapshotFile, HandOutError> {
    let place = PLACES.try_acquire().map_err(|_| HandOutError::ManySnapshots)?;
    let folder = folder.to_owned();
    let ((pieces, chunks), (reply, measured)) = (mpsc::channel(2), oneshot::channel());
    tokio::task::spawn_blocking(move || {
        let _place = place;
        let (len, rest) = match prepare(&folder, expected_bytes, &pieces, fill) {
            Ok(prepared) => prepared,
            Err(error) => return drop(reply.send(Err(error))),
        };
        drop(reply.send(Ok(len)));
        send(len, rest, &pieces);
    });
    let len = measured.await.map_err(io::Error::other).flatten();
    let len =
        len.map_err(|error| error.downcast().map_or_else(HandOutError::Disk, HandOutError::Unreadable))?;
    Ok(SnapshotFile { total_bytes: len + super::CHECKSUM_BYTES, chunks })
}

type Pieces = mpsc::Sender<io::Result<Bytes>>;
/// Writes a prepared file from its start to its end.
type Source<'a> = Box<dyn FnOnce(&mut dyn Write) -> io::Result<()> + 'a>;

/// Writes the file for the first time, and returns its length.
fn prepare<'a>(
    folder: &Path,
    expected_bytes: u64,
    pieces: &Pieces,
    fill: impl Fn(&mut dyn Out) -> io::Result<()> + 'a,
) -> io::Result<(u64, Source<'a>)> {
    const STEP: &str = "preparing a snapshot for download";
    if has_ample_room(folder, expected_bytes) {
        let draft = Watched::new(Draft::create(folder)?, STEP, expected_bytes, pieces);
        let mut draft = BufWriter::with_capacity(PIECE_BYTES, draft);
        fill(&mut draft)?;
        let mut file = draft.into_inner().map_err(io::IntoInnerError::into_error)?.out.file;
        let len = file.stream_position()?;
        file.rewind()?;
        return Ok((len, Box::new(move |out| io::copy(&mut file.take(len), out).map(drop))));
    }
    let mut first = Pass::new(Watched::new(io::sink(), STEP, expected_bytes, pieces));
    fill(&mut first)?;
    let outline = first.outline;
    let len = outline.len;
    let repeat = move |out: &mut dyn Write| {
        out.write_all(&outline.head)?;
        let mut second = Pass::new(out);
        fill(&mut second)?;
        if second.outline == outline {
            Ok(())
        } else {
            Err(io::Error::other("an old version became unreadable during the download: try again"))
        }
    };
    Ok((len, Box::new(repeat)))
}

/// Logs the progress of a step, and ends it when the caller has gone.
struct Watched<'a, W> {
    out: W,
    step: &'static str,
    bytes: u64,
    expected_bytes: u64,
    lines: LogThrottle,
    pieces: &'a Pieces,
}

impl<'a, W> Watched<'a, W> {
    fn new(out: W, step: &'static str, expected_bytes: u64, pieces: &'a Pieces) -> Self {
        Self { out, step, bytes: 0, expected_bytes, lines: LogThrottle::for_progress(), pieces }
    }
}

impl<W: Write> Write for Watched<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.pieces.is_closed() {
            return Err(caller_gone());
        }
        let written = self.out.write(bytes)?;
        self.bytes += written as u64;
        if self.lines.admit(Instant::now()).is_some() {
            let (done_mib, at_most_mib) = (self.bytes >> 20, self.expected_bytes >> 20);
            tracing::info!(target: LOG_TARGET, done_mib, at_most_mib, "{}", self.step);
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

impl<W: Seek> Seek for Watched<'_, W> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.out.seek(to)
    }
}

/// Not `Interrupted`: that write would be repeated.
fn caller_gone() -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, "nobody waits for the snapshot any more")
}

/// Sends what is written in pieces, and hashes it.
struct Sending<'a> {
    pieces: &'a Pieces,
    checksum: digest::Context,
}

impl Write for Sending<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let piece = bytes.get(..PIECE_BYTES).unwrap_or(bytes);
        self.checksum.update(piece);
        self.pieces.blocking_send(Ok(Bytes::copy_from_slice(piece))).map_err(|_| caller_gone())?;
        Ok(piece.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The most that the state takes in a file, apart from the cluster's metadata and a few fixed pages.
pub(super) fn expected_bytes(state: &SavedState) -> u64 {
    let bytes = state.view.size_bytes().saturating_add(state.view.app_log().total_bytes());
    bytes.saturating_add(bytes / 4)
}

/// Writes the state and its checksum into an empty file; returns its length.
///
/// # Errors
/// When the disk fails.
pub fn save(state: &SavedState, origin: Origin, file: &mut File) -> io::Result<u64> {
    save_as_of(state, origin, SystemTime::now(), file)?;
    file.stream_position()
}

/// As [`save`], for the state that a cluster had at an earlier time. Returns the SHA-256 of the whole file.
///
/// # Errors
/// When the disk fails.
pub fn save_as_of(
    state: &SavedState,
    origin: Origin,
    taken: SystemTime,
    file: &mut File,
) -> io::Result<digest::Digest> {
    let pages =
        write(state, origin, taken, BufWriter::with_capacity(PIECE_BYTES, &mut *file)).map_err(into_io)?;
    pages.into_inner().map_err(io::IntoInnerError::into_error)?;
    file.rewind()?;
    let mut whole = super::hash(&mut *file)?;
    let checksum = whole.clone().finish();
    file.write_all(checksum.as_ref())?;
    whole.update(checksum.as_ref());
    Ok(whole.finish())
}

/// Sends a file in pieces, and its checksum as the last one; ends early when the caller has gone or the disk fails.
fn send(len: u64, source: Source<'_>, pieces: &Pieces) {
    let mut sending = Sending { pieces, checksum: digest::Context::new(&digest::SHA256) };
    let mut out = BufWriter::with_capacity(
        PIECE_BYTES,
        Watched::new(&mut sending, "sending a snapshot to a client", len, pieces),
    );
    let sent = source(&mut out).and_then(|()| out.flush());
    drop(out.into_parts());
    // The caller may have gone.
    drop(pieces.blocking_send(sent.map(|()| Bytes::copy_from_slice(sending.checksum.finish().as_ref()))));
}

/// Writes the whole file; what is written to is at its end afterwards.
pub(super) fn write<W: Write + Seek>(
    state: &SavedState,
    origin: Origin,
    taken: SystemTime,
    out: W,
) -> Result<W, WriteError> {
    let view = &state.view;
    let mut file = Writer::new(out)?;
    let compacted = revision_key(write_keys(view, &mut file)?, 0, false);
    let leases = view.leases().iter().map(|lease| (lease.id.0, lease.ttl_seconds));
    let mut leases: Vec<_> = leases.map(|(id, ttl)| (id.to_be_bytes(), StoredLease { id, ttl })).collect();
    leases.sort_unstable_by_key(|(key, _)| *key);
    file.bucket(
        LEASES,
        leases.into_iter().map(|(key, lease)| Ok::<_, WriteError>((key, lease.encode_to_vec()))),
    )?;
    let numbers = |pairs: Vec<(&'static [u8], Vec<u8>)>| pairs.into_iter().map(Ok::<_, WriteError>);

    let voters = format!("{{\"voters\":[{}],\"auto_leave\":false}}", origin.member.0);
    file.bucket(
        META,
        numbers(vec![
            (b"confState", voters.into_bytes()),
            (b"consistent_index", origin.applied.0.to_be_bytes().to_vec()),
            (COMPACTED, compacted.clone()),
            (COMPACTION_BEGUN, compacted),
            (b"storageVersion", FILE_VERSION.as_bytes().to_vec()),
            (b"term", origin.term.0.max(1).to_be_bytes().to_vec()),
        ]),
    )?;
    let taken = taken.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let metadata =
        state.metadata.iter().map(|(key, value)| ([METADATA, key.as_bytes()].concat(), value.to_vec()));
    let mut own: Vec<_> = metadata.collect();
    own.push((super::CLUSTER.to_vec(), origin.cluster.0.to_be_bytes().to_vec()));
    own.push((super::INDEX.to_vec(), origin.applied.0.to_be_bytes().to_vec()));
    own.push((TAKEN.to_vec(), taken.to_be_bytes().to_vec()));
    let app_state = view.app_log().snapshot();
    let after = app_state.map_or(0, |state| state.at.number);
    if app_state.is_some() {
        own.push((APP_STATE_AT.to_vec(), after.to_be_bytes().to_vec()));
    }
    own.extend(super::stamps::own_pairs(view.app_log()));
    own.extend(super::versions::own_pair(view.app_log()));
    own.sort_unstable();
    file.bucket(OWN, own.into_iter().map(Ok::<_, WriteError>))?;
    let commands = view.app_log().after(after);
    file.bucket(
        APP_COMMANDS,
        commands.map(|applied| Ok::<_, WriteError>((applied.at.number.to_be_bytes(), applied.delivered()))),
    )?;
    super::idempotency::write(view.app_log(), &mut file)?;
    super::stamps::write(view.app_log(), after, &mut file)?;
    let pieces = (0_u64..).zip(app_state.into_iter().flat_map(|state| state.pieces()));
    file.bucket(APP_STATE, pieces.map(|(place, piece)| Ok::<_, WriteError>((place.to_be_bytes(), piece))))?;
    super::auth::write(view.auth(), &mut file)?;
    for name in OTHERS {
        file.bucket(name, numbers(Vec::new()))?;
    }
    file.finish()
}

/// Writes the versions, and returns the file's compacted revision.
///
/// A superseded version that cannot be read is left out, and the whole history then counts as compacted.
fn write_keys<W: Write + Seek>(view: &View, file: &mut Writer<W>) -> Result<i64, WriteError> {
    let mut compacted = view.compacted_revision();
    let pairs = view.versions().filter_map(|version| match version {
        Ok(version) => Some(Ok(pair(&version))),
        Err(error) if view.live_value(&error.id).is_none() => {
            compacted = view.revision();
            None
        }
        Err(error) => Some(Err(WriteError::Io(io::Error::other(error)))),
    });
    file.bucket(KEYS, pairs)?;
    Ok(compacted.0)
}

/// Keeps the cause at the top, where callers print it.
fn into_io(error: WriteError) -> io::Error {
    if let WriteError::Io(cause) = error { cause } else { io::Error::other(error) }
}

/// Encodes a version as `mvccpb.KeyValue`, without a copy of its key and value in between: there may be millions.
fn pair(version: &Version<'_>) -> (Vec<u8>, Vec<u8>) {
    let value = version.content.as_ref().map_or(&[][..], |content| &content.value);
    let mut pair = Vec::with_capacity(version.key.len() + value.len() + FIELDS_BYTES);
    let bytes = |number, bytes: &[u8], pair: &mut Vec<u8>| {
        if !bytes.is_empty() {
            encode_key(number, WireType::LengthDelimited, pair);
            encode_varint(bytes.len() as u64, pair);
            pair.extend_from_slice(bytes);
        }
    };
    bytes(1, version.key, &mut pair);
    if let Some(content) = &version.content {
        let numbers = [(2, content.create_revision), (3, version.revision), (4, content.version)];
        for (number, value) in numbers {
            encode_key(number, WireType::Varint, &mut pair);
            encode_varint(value.cast_unsigned(), &mut pair);
        }
        bytes(5, value, &mut pair);
        if content.lease != 0 {
            encode_key(6, WireType::Varint, &mut pair);
            encode_varint(content.lease.cast_unsigned(), &mut pair);
        }
    }
    (revision_key(version.revision, version.sub, version.content.is_none()), pair)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_nobody_waits_for_any_more_is_given_up() {
        let (folder, (pieces, _)) = (tempfile::tempdir().unwrap(), mpsc::channel(1));
        for expected_bytes in [0, u64::MAX] {
            let prepared =
                prepare(folder.path(), expected_bytes, &pieces, |out| out.write_all(&vec![7; 1 << 20]));
            assert_eq!(prepared.err().unwrap().kind(), io::ErrorKind::BrokenPipe);
        }
    }

    #[test]
    fn without_room_the_same_bytes_are_sent_and_a_second_pass_that_differs_fails() {
        let (folder, (pieces, _chunks)) = (tempfile::tempdir().unwrap(), mpsc::channel(1));
        let sent = |expected_bytes, fill: &dyn Fn(&mut dyn Out) -> io::Result<()>| {
            let ((len, source), mut bytes) =
                (prepare(folder.path(), expected_bytes, &pieces, fill)?, Vec::new());
            source(&mut bytes)?;
            assert_eq!(len, bytes.len() as u64);
            io::Result::Ok(bytes)
        };
        let (state, taken) = (crate::tests::state(), SystemTime::now());
        let file =
            |out: &mut dyn Out| write(&state, crate::tests::ORIGIN, taken, out).map(drop).map_err(into_io);
        assert!(sent(u64::MAX, &file).unwrap() == sent(0, &file).unwrap());
        for len in [1, 8192, 20_000] {
            assert_eq!(sent(u64::MAX, &|out| out.write_all(&vec![7; len])).unwrap(), vec![7; len]);
        }
        let len = std::cell::Cell::new(20_000);
        assert!(sent(u64::MAX, &|out| out.write_all(&vec![7; len.replace(19_999)])).is_err());
    }

    #[test]
    fn a_version_is_encoded_as_the_protocol_has_it() {
        use outrigger_core::mvcc::Content;
        use outrigger_proto::mvccpb::KeyValue;

        let [key, value] = [&b"key"[..], &[7; 300]];
        for (value, lease) in [(value, -5), (&[][..], 0)] {
            let content = Content { create_revision: 3, version: 2, lease, value: value.into() };
            let version = Version { revision: 500, sub: 1, key, content: Some(content) };
            let (key, value) = (Bytes::from_static(key), Bytes::copy_from_slice(value));
            let expected = KeyValue { key, create_revision: 3, mod_revision: 500, version: 2, value, lease };
            assert_eq!(pair(&version).1, expected.encode_to_vec());
            let deleted = Version { content: None, ..version };
            let expected = KeyValue { key: expected.key, ..KeyValue::default() };
            assert_eq!(pair(&deleted).1, expected.encode_to_vec());
        }
    }
}
