//! Numbers in command line arguments and output.

use std::num::{IntErrorKind, ParseIntError};
use std::str::FromStr;

/// A lease's id as `etcdctl` prints it.
#[must_use]
pub fn lease_hex(id: i64) -> String {
    let sign = if id < 0 { "-" } else { "" };
    format!("{sign}{:016x}", id.unsigned_abs())
}

/// Parses an integer that has only a lower bound. clap's error for such a range prints the type's maximum.
///
/// # Errors
/// What is expected instead.
pub fn at_least<T, const MIN: u8>(text: &str) -> Result<T, String>
where
    T: FromStr<Err = ParseIntError> + PartialOrd + From<u8>,
{
    match text.parse::<T>() {
        Ok(number) if number >= T::from(MIN) => Ok(number),
        Err(error) if *error.kind() == IntErrorKind::PosOverflow => Err("the number is too large".to_owned()),
        Ok(_) | Err(_) => Err(format!("expected an integer of {MIN} or more")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_below_the_minimum_is_told_the_minimum() {
        assert_eq!((at_least::<u64, 1>("1"), at_least::<i64, 0>("0")), (Ok(1), Ok(0)));
        for text in ["0", "-1", "", "1.5"] {
            assert_eq!(at_least::<u64, 1>(text).unwrap_err(), "expected an integer of 1 or more");
        }
        assert_eq!(at_least::<u32, 1>("4294967296").unwrap_err(), "the number is too large");
    }
}
