//! The times, seeds and skip flags of the application's commands, which format 2 of a file adds.
//!
//! The bucket `outrigger` has the keys `format` and `time` (of the last command), `u64` each. The bucket `outrigger_stamps` has, by the number of each
//! command, its time and seed (`u64` each) and 1 if it is skipped, otherwise 0. Numbers are big-endian. A file without `format` has none of this.
//!
//! A skipped command is stored without its bytes.

use std::io::{Seek, Write};
use std::time::{SystemTime, UNIX_EPOCH};

use outrigger_bolt::{WriteError, Writer};
use outrigger_core::app_log::{AppLog, Applied, Stamp};

use super::OWN;
use super::errors::Problem;
use super::open::Buckets;

const BUCKET: &str = "outrigger_stamps";
const FORMAT_KEY: &[u8] = b"format";
const TIME_KEY: &[u8] = b"time";
const FORMAT: [u8; 8] = 2_u64.to_be_bytes();
/// It also has [versions](super::versions).
const VERSIONED_FORMAT: [u8; 8] = 3_u64.to_be_bytes();
/// It also has [idempotency keys](super::idempotency).
const KEYED_FORMAT: [u8; 8] = 4_u64.to_be_bytes();

const INVALID: Problem =
    Problem::Content("the timestamps of the application's commands are missing or invalid");

/// The pairs for the bucket `outrigger`.
pub(super) fn own_pairs(log: &AppLog) -> Vec<(Vec<u8>, Vec<u8>)> {
    let format = if !log.keys().is_empty() {
        KEYED_FORMAT
    } else if log.versions().current() > 0 {
        VERSIONED_FORMAT
    } else {
        FORMAT
    };
    let pairs = [(FORMAT_KEY, format), (TIME_KEY, log.time_millis().to_be_bytes())];
    let pairs = pairs.into_iter().filter(|_| log.is_stamped());
    pairs.map(|(key, value)| (key.to_vec(), value.to_vec())).collect()
}

/// Writes the stamps of the commands after the one with this number.
pub(super) fn write<W: Write + Seek>(
    log: &AppLog,
    after: u64,
    file: &mut Writer<W>,
) -> Result<(), WriteError> {
    if !log.is_stamped() {
        return Ok(());
    }
    let pair = |applied: &Applied| {
        let Stamp { time_millis, seed } = applied.stamp;
        let value =
            [&time_millis.to_be_bytes()[..], &seed.to_be_bytes(), &[u8::from(applied.skipped)]].concat();
        Ok::<_, WriteError>((applied.at.number.to_be_bytes(), value))
    };
    file.bucket(BUCKET, log.after(after).map(pair))
}

/// Validates the stamps of `count` commands after the one numbered `after`, and passes each to `take` with its skip flag.
///
/// Returns the time of the last command; `None` for a file of the first format.
pub(super) fn read(
    buckets: &Buckets<'_>,
    after: u64,
    count: u64,
    mut take: impl FnMut(Stamp, bool),
) -> Result<Option<u64>, Problem> {
    let Some(format) = buckets.get(OWN, FORMAT_KEY)? else { return Ok(None) };
    if format != FORMAT && format != VERSIONED_FORMAT && format != KEYED_FORMAT {
        return Err(Problem::Content(
            "its format is of a newer version of outrigger; read it with that version",
        ));
    }
    let last_millis = buckets.get(OWN, TIME_KEY)?.and_then(|value| value.try_into().ok());
    let last_millis = last_millis.map(u64::from_be_bytes).ok_or(INVALID)?;
    let (mut number, mut earliest) = (after, 0);
    buckets.each(BUCKET, |key, value| {
        number += 1;
        let (stamp, skipped) = parse(value).ok_or(INVALID)?;
        if key != number.to_be_bytes() || !(earliest..=last_millis).contains(&stamp.time_millis) {
            return Err(INVALID);
        }
        earliest = stamp.time_millis;
        take(stamp, skipped);
        Ok(())
    })?;
    if number - after == count { Ok(Some(last_millis)) } else { Err(INVALID) }
}

/// The time from which a restored log continues.
///
/// A log's time stands still while it is ahead of the clocks. It then moves on by the file's age, so that fencing tokens exceed those given out since.
pub(super) fn resumed_time(last_millis: u64, taken_seconds: Option<u64>, now: SystemTime) -> u64 {
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    if u128::from(last_millis) < now.as_millis() {
        return last_millis;
    }
    let age = taken_seconds.map_or(0, |taken| now.as_secs().saturating_sub(taken));
    last_millis.saturating_add((age + 1) * 1000)
}

fn parse(value: &[u8]) -> Option<(Stamp, bool)> {
    let (time_millis, rest) = value.split_first_chunk()?;
    let (seed, rest) = rest.split_first_chunk()?;
    let stamp = Stamp { time_millis: u64::from_be_bytes(*time_millis), seed: u64::from_be_bytes(*seed) };
    match rest {
        [0] => Some((stamp, false)),
        [1] => Some((stamp, true)),
        _ => None,
    }
}
