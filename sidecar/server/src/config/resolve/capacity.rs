//! Reads the limits and intervals of the client port. The flags that etcd has accept its values.

use std::time::Duration;

use outrigger_settings::{MAX_CLIENT_CONNECTIONS, MAX_WATCH_STREAMS};

use super::{Reader, within};
use crate::api::etcd::Capacity;
use crate::config::parse::{self, Problem, problem};

/// etcd raises a shorter progress interval to this.
const MIN_PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
const MAX_PROGRESS_INTERVAL: Duration = Duration::from_secs(8760 * 3600);

pub(super) fn read(reader: &mut Reader<'_>) -> Capacity {
    let default = Capacity::default();
    Capacity {
        max_txn_ops: reader.with("max-txn-ops", default.max_txn_ops, |text| count(text, u32::MAX)),
        progress_interval: reader.with(
            "watch-progress-notify-interval",
            default.progress_interval,
            progress_interval,
        ),
        connections: reader
            .with("max-client-connections", default.connections, |text| count(text, MAX_CLIENT_CONNECTIONS)),
        concurrent_streams: reader.with("max-concurrent-streams", default.concurrent_streams, streams),
        watch_streams: reader
            .with("max-watch-streams", default.watch_streams, |text| count(text, MAX_WATCH_STREAMS)),
        buffers: default.buffers,
    }
}

fn count(text: &str, most: u32) -> Result<usize, Problem> {
    let range = format!("1 to {most}");
    let count = text.parse().map_err(|_| problem("it is not a number in range", format!("write {range}")))?;
    Ok(within(count, 1, most, &range)? as usize)
}

fn streams(text: &str) -> Result<u32, Problem> {
    match text.parse() {
        Ok(0) => Ok(u32::MAX),
        Ok(streams) => Ok(streams),
        Err(_) => Err(problem("it is not a number in range", "write 1 to 4294967295, or 0 for no limit")),
    }
}

fn progress_interval(text: &str) -> Result<Duration, Problem> {
    let interval = if text == "0" { Duration::ZERO } else { parse::duration(text)? };
    if interval.is_zero() {
        return Ok(Capacity::default().progress_interval);
    }
    within(interval.max(MIN_PROGRESS_INTERVAL), Duration::ZERO, MAX_PROGRESS_INTERVAL, "at most 8760h")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Layers, RunArgs};

    /// The settings and the errors with one environment variable set.
    fn with(variable: &str, value: &str) -> (Capacity, Vec<String>) {
        let environment =
            |name: &str| (name.strip_prefix("OUTRIGGER_") == Some(variable)).then(|| value.to_owned());
        let layers = Layers::read(&RunArgs::default(), environment).unwrap();
        let mut reader = Reader { layers: &layers, errors: Vec::new() };
        (read(&mut reader), reader.errors.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn etcds_values_are_accepted() {
        const PROGRESS: &str = "WATCH_PROGRESS_NOTIFY_INTERVAL";
        let default = Capacity::default();
        for (variable, value, expected) in [
            ("NONE", "", default),
            ("MAX_TXN_OPS", "10240", Capacity { max_txn_ops: 10_240, ..default }),
            ("MAX_CONCURRENT_STREAMS", "4294967295", Capacity { concurrent_streams: u32::MAX, ..default }),
            ("MAX_CONCURRENT_STREAMS", "0", Capacity { concurrent_streams: u32::MAX, ..default }),
            ("MAX_CLIENT_CONNECTIONS", "7", Capacity { connections: 7, ..default }),
            ("MAX_WATCH_STREAMS", "7", Capacity { watch_streams: 7, ..default }),
            (PROGRESS, "5s", Capacity { progress_interval: Duration::from_secs(5), ..default }),
            (PROGRESS, "1ms", Capacity { progress_interval: MIN_PROGRESS_INTERVAL, ..default }),
            (PROGRESS, "0", default),
            (PROGRESS, "0s", default),
        ] {
            assert_eq!(with(variable, value), (expected, Vec::new()), "{variable}={value}");
        }
    }

    #[test]
    fn an_invalid_value_is_reported_with_the_range() {
        for (variable, value, range) in [
            ("MAX_TXN_OPS", "0", "1 to 4294967295"),
            ("MAX_CLIENT_CONNECTIONS", "-1", "1 to 1000000"),
            ("MAX_CONCURRENT_STREAMS", "4294967296", "1 to 4294967295"),
            ("MAX_WATCH_STREAMS", "many", "1 to 10000000"),
            ("WATCH_PROGRESS_NOTIFY_INTERVAL", "9000h", "8760h"),
        ] {
            let (_, errors) = with(variable, value);
            assert!(matches!(&errors[..], [error] if error.contains(range)), "{variable}: {errors:?}");
        }
    }
}
