//! The idempotency keys of the application's commands, which format 4 of a file adds. A file without keys keeps its older format.
//!
//! The bucket `outrigger_keys` has the parts of the table in protobuf encoding, by their big-endian `u64` position from 0.

use std::io::{Seek, Write};

use outrigger_bolt::{WriteError, Writer};
use outrigger_core::app_log::{AppLog, KeyRecords, Keys};

use super::errors::Problem;
use super::open::Buckets;

const BUCKET: &str = "outrigger_keys";
const PART_BYTES: usize = 32 << 10;
const INVALID: Problem = Problem::Content("the idempotency keys are incomplete or invalid");

pub(super) fn write<W: Write + Seek>(log: &AppLog, file: &mut Writer<W>) -> Result<(), WriteError> {
    if log.keys().is_empty() {
        return Ok(());
    }
    let parts = (0_u64..).zip(log.keys().records(PART_BYTES));
    file.bucket(
        BUCKET,
        parts.map(|(place, part)| Ok::<_, WriteError>((place.to_be_bytes(), part.to_bytes()))),
    )
}

pub(super) fn read(buckets: &Buckets<'_>) -> Result<Keys, Problem> {
    let mut keys = Keys::default();
    let mut parts = 0_u64;
    buckets.each(BUCKET, |place, value| {
        let records = KeyRecords::from_bytes(value).ok_or(INVALID)?;
        let is_valid = place == parts.to_be_bytes() && keys.restore(&records);
        parts += 1;
        is_valid.then_some(()).ok_or(INVALID)
    })?;
    Ok(keys)
}
