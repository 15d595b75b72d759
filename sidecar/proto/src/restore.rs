//! What the operator and the sidecar must agree on in a restore: its first revision, and the limits of its exclusions.
//!
//! A restored or recovered cluster starts at the Unix time in microseconds. A cluster that averages under a million writes per second
//! never catches up with that clock, so the next restore starts above all of its revisions without knowing them.

use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

/// The most prefixes that one restore excludes.
pub const MAX_EXCLUDED_PREFIXES: usize = 64;
/// The maximum length of an excluded prefix.
pub const MAX_PREFIX_BYTES: usize = 1024;

/// From 2020 to June 2255, when the floor stops being exact as a JavaScript number. A clock outside this range is wrong.
const PLAUSIBLE_FLOORS: Range<i64> = 1_577_836_800_000_000..1 << 53;

/// The revision at which a restore or a recovery starts at the time `now`; `None` if that time cannot be right.
#[must_use]
pub fn revision_floor(now: SystemTime) -> Option<i64> {
    let micros = now.duration_since(UNIX_EPOCH).ok()?.as_micros();
    i64::try_from(micros).ok().filter(|floor| PLAUSIBLE_FLOORS.contains(floor))
}

/// Why these prefixes cannot be excluded, with the remedy; `None` if they can.
#[must_use]
pub fn prefix_problem<P: AsRef<[u8]>>(prefixes: &[P]) -> Option<String> {
    if prefixes.len() > MAX_EXCLUDED_PREFIXES {
        let count = prefixes.len();
        return Some(format!("{count} prefixes are given: name at most {MAX_EXCLUDED_PREFIXES}"));
    }
    prefixes.iter().find_map(|prefix| match prefix.as_ref().len() {
        0 => Some("an empty prefix would exclude every key: name one such as /locks/".to_owned()),
        1..=MAX_PREFIX_BYTES => None,
        bytes => Some(format!("a prefix has {bytes} bytes: shorten it to {MAX_PREFIX_BYTES}")),
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const YEAR_SECONDS: u64 = 31_556_952;

    fn floor_in(year: u64) -> Option<i64> {
        revision_floor(UNIX_EPOCH + Duration::from_secs((year - 1970) * YEAR_SECONDS))
    }

    #[test]
    fn the_floor_is_above_an_etcd_import_and_1700_recoveries_of_earlier_releases() {
        let import = 1_000_000_000 + 20_000 * (57 * YEAR_SECONDS as i64);
        assert!(floor_in(2026).unwrap() > import + 1700 * 1_000_000_000_000);
    }

    #[test]
    fn only_a_plausible_clock_gives_a_floor() {
        assert!(floor_in(2255).unwrap() < 1 << 53);
        assert_eq!([floor_in(1970), floor_in(2019), floor_in(2256)], [None; 3]);
        assert_eq!(revision_floor(UNIX_EPOCH - Duration::from_secs(1)), None);
    }

    #[test]
    fn empty_long_and_too_many_prefixes_are_refused() {
        assert_eq!(prefix_problem(&vec!["x".repeat(1024); 64]), None);
        assert!(prefix_problem(&["/a", ""]).unwrap().contains("every key"));
        assert!(prefix_problem(&["x".repeat(1025)]).unwrap().contains("1025 bytes"));
        assert!(prefix_problem(&["x"; 65]).unwrap().contains("65 prefixes"));
    }
}
