//! A base: `OUTRBAS`, the format number, and records that each start with a little-endian `u32` length.
//!
//! The first record is a [`Summary`], the second a snapshot header, and the others are the chunks of a self-contained snapshot. An empty
//! record ends them. A file in etcd's format would lack the deduplication windows, the membership and the grants of leases.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};

use bytes::Bytes;
use outrigger_core::applier::Applier;
use outrigger_core::mvcc::{KeySpace, StoredValue, View};
use outrigger_core::snapshot::SnapshotHeader;
use outrigger_core::state_machine::StateMachine as _;
use outrigger_core::values::{ValueId, Values};
use prost::Message;

use super::{ArchiveError, FORMAT, body};

const MAGIC: &[u8; 7] = b"OUTRBAS";
/// The format of a base that leaves out superseded values which no member can read.
const FORMAT_WITH_OMISSIONS: u8 = 2;

/// What the member says about its state.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Summary {
    /// The last applied entry.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// The revision.
    #[prost(int64, tag = "2")]
    pub revision: i64,
    /// The hash of keys, history, leases, users and application state.
    #[prost(fixed64, tag = "3")]
    pub digest: u64,
}

/// Writes a base. Blocks.
///
/// # Errors
/// When the writer fails, or a current value cannot be read.
pub fn write(header: &SnapshotHeader, view: &View, out: &mut impl Write) -> io::Result<()> {
    let superseded =
        view.stored_values().filter(|value| value.is_suspect() && view.live_value(&value.id()).is_none());
    let omitted: BTreeSet<ValueId> =
        superseded.filter(|value| value.check().is_err()).map(StoredValue::id).collect();
    out.write_all(MAGIC)?;
    out.write_all(&[if omitted.is_empty() { FORMAT } else { FORMAT_WITH_OMISSIONS }])?;
    let mut record = |bytes: &[u8]| {
        out.write_all(&u32::try_from(bytes.len()).map_err(io::Error::other)?.to_le_bytes())?;
        out.write_all(bytes)
    };
    record(
        &Summary { index: header.index.0, revision: view.revision().0, digest: KeySpace::digest(view) }
            .encode_to_vec(),
    )?;
    record(&header.encode())?;
    for chunk in view.chunks_without(&omitted) {
        record(&chunk.map_err(io::Error::other)?)?;
    }
    record(&[])
}

/// Reads the start of a base.
///
/// # Errors
/// When it is damaged, or has a newer format.
pub fn summary(file: &mut impl Read) -> Result<Summary, ArchiveError> {
    let mut head = [0; MAGIC.len() + 1];
    file.read_exact(&mut head).map_err(|_| ArchiveError::Damaged("it is cut short"))?;
    body(&head, MAGIC, FORMAT_WITH_OMISSIONS)?;
    let summary = record(file).ok().and_then(|bytes| Summary::decode(bytes).ok());
    summary.ok_or(ArchiveError::Damaged("its summary does not decode"))
}

/// Restores a base, and compares the state's hash with the member's. Blocks.
pub(super) fn read(file: &mut impl Read, values: Values) -> Result<Applier<KeySpace>, ArchiveError> {
    let summary = summary(file)?;
    let header = record(file).ok().and_then(|bytes| SnapshotHeader::decode(&bytes).ok());
    let header = header.ok_or(ArchiveError::Damaged("its header does not decode"))?;
    let records = std::iter::repeat_with(|| record(file).map_err(Into::into));
    let mut chunks = records.take_while(|record| !record.as_ref().is_ok_and(Bytes::is_empty));
    let applier = Applier::<KeySpace>::restore_with(&header, &mut chunks, values)?;
    if KeySpace::digest(&applier.view()) != summary.digest {
        return Err(ArchiveError::Differs(summary.index));
    }
    Ok(applier)
}

fn record(file: &mut impl Read) -> io::Result<Bytes> {
    let (mut length, mut bytes) = ([0; 4], Vec::new());
    file.read_exact(&mut length)?;
    let length = u32::from_le_bytes(length);
    if file.take(length.into()).read_to_end(&mut bytes)? < length as usize {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(bytes.into())
}
