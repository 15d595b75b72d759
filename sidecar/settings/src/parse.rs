//! The syntax of durations, in flags and in a RaftCluster.

use std::time::Duration;

/// An invalid value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// What is wrong with it.
    pub problem: String,
    /// What to write instead.
    pub fix: String,
}

/// Makes a [`Problem`].
pub fn problem(problem: impl Into<String>, fix: impl Into<String>) -> Problem {
    Problem { problem: problem.into(), fix: fix.into() }
}

/// One or more decimal numbers, each with the unit `ms`, `s`, `m` or `h`: `1.5s`, `1m30s`.
///
/// No library fits. `humantime` rejects `.5s` and `0.001h`, and reads `5M` as five months. jiff rejects `.5s`, and `30s1m`, which the CRD admits.
///
/// # Errors
/// The text is malformed, or too large.
pub fn duration(text: &str) -> Result<Duration, Problem> {
    const FIX: &str = "write a number with its unit, as 100ms, 1.5s or 1m30s";
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let (mut rest, mut total) = (text, Duration::ZERO);
    loop {
        let (number, tail) = rest.split_at(rest.find(|c| !is_numeric(c)).unwrap_or(rest.len()));
        let (unit, tail) = tail.split_at(tail.find(is_numeric).unwrap_or(tail.len()));
        let unit_ms = match unit {
            "ms" => 1.0,
            "s" => 1_000.0,
            "m" => 60_000.0,
            "h" => 3_600_000.0,
            "" => return Err(problem("it has no unit", FIX)),
            _ if number.is_empty() => return Err(problem("it is not a duration", FIX)),
            _ => return Err(problem(format!("its unit {unit:?} is not known"), FIX)),
        };
        // Whole milliseconds are exact in this order of operations, and pod templates depend on that.
        let add = |number: f64| total.checked_add(Duration::try_from_secs_f64(number * unit_ms).ok()? / 1000);
        total = number.parse().ok().and_then(add).ok_or_else(|| problem("it is not a duration", FIX))?;
        if tail.is_empty() {
            return Ok(total);
        }
        rest = tail;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_may_have_fractions_and_several_units_as_in_the_crd() {
        for (text, milliseconds) in [
            ("0s", 0),
            ("100ms", 100),
            ("1.5s", 1_500),
            (".5s", 500),
            ("1.s", 1_000),
            ("0.001h", 3_600),
            ("720h", 2_592_000_000),
            ("31535999999ms", 31_535_999_999),
            ("1m30s", 90_000),
            ("30s1m", 90_000),
            ("1h1m1s1ms", 3_661_001),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_millis(milliseconds)), "{text}");
        }
    }

    #[test]
    fn malformed_and_overflowing_durations_are_rejected() {
        let overflowing = "10000000000000000000s".repeat(2);
        for text in ["", "1", "s", "1m30", "1m 30s", "-1s", "5M", "1µs", "1..5s", &overflowing] {
            assert!(duration(text).is_err(), "{text}");
        }
    }
}
