//! Planted bugs and failing observations, for tests/files/calls_model.py. A release has neither.

use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::sync::OnceLock;

/// Whether `OUTRIGGER_TEST_MUTANT` names this bug.
#[must_use]
pub fn is_planted(name: &str) -> bool {
    static PLANTED: OnceLock<String> = OnceLock::new();
    cfg!(feature = "fail-points")
        && PLANTED.get_or_init(|| std::env::var("OUTRIGGER_TEST_MUTANT").unwrap_or_default()) == name
}

/// Precedes each read of `/proc`, each watch and each lookup.
///
/// # Errors
/// At random, for as many in a thousand as `OUTRIGGER_TEST_FAILING_OBSERVATIONS` says.
pub fn observation() -> io::Result<()> {
    const ERRORS: [i32; 4] = [libc::ENOENT, libc::EACCES, libc::EMFILE, libc::ENOSPC];
    static RATE: OnceLock<u64> = OnceLock::new();
    let read = || std::env::var("OUTRIGGER_TEST_FAILING_OBSERVATIONS").ok()?.parse().ok();
    let rate = if cfg!(feature = "fail-points") { *RATE.get_or_init(|| read().unwrap_or(0)) } else { 0 };
    if rate == 0 {
        return Ok(());
    }
    let random = RandomState::new().hash_one(());
    let error = ERRORS.get((random >> 32) as usize % ERRORS.len()).filter(|_| random % 1000 < rate);
    error.map_or(Ok(()), |error| Err(io::Error::from_raw_os_error(*error)))
}
