//! Parsers for the values of settings.

use std::net::{IpAddr, SocketAddr};

pub(crate) use outrigger_settings::address::{dns_name, host_port};
pub(crate) use outrigger_settings::parse::{Problem, duration, problem};

/// The format of the log output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogFormat {
    /// Lines for people.
    #[default]
    Text,
    /// One JSON object a line.
    Json,
}

pub(super) fn log_format(text: &str) -> Result<LogFormat, Problem> {
    match text {
        "text" => Ok(LogFormat::Text),
        "json" => Ok(LogFormat::Json),
        _ => Err(problem("unknown log format", "write text or json")),
    }
}

pub(super) fn log_level(text: &str) -> Result<String, Problem> {
    match tracing_subscriber::EnvFilter::try_new(text) {
        Ok(_) => Ok(text.to_owned()),
        Err(error) => Err(problem(error.to_string(), "write error, warn, info, debug, trace or directives")),
    }
}

/// A number of bytes, plain or with `KiB`, `MiB`, `GiB` (or `K`, `M`, `G`: the same). A fraction of a byte is rounded up.
pub(super) fn bytes(text: &str) -> Result<u64, Problem> {
    const FIX: &str = "write bytes, plain or with KiB, MiB or GiB, as 64MiB";
    let split = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(split);
    let shift = match unit.trim_start() {
        "" | "B" => 0,
        "KiB" | "Ki" | "K" => 10,
        "MiB" | "Mi" | "M" => 20,
        "GiB" | "Gi" | "G" => 30,
        _ if number.is_empty() => return Err(problem("it is not a size in bytes", FIX)),
        unit => return Err(problem(format!("its unit {unit:?} is not known"), FIX)),
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = format!("{whole}{fraction}").parse::<u64>().ok();
    let scale = u32::try_from(fraction.len()).ok().and_then(|decimals| 10_u128.checked_pow(decimals));
    // Without a unit, a point is more likely a thousands separator.
    let valid = digits.zip(scale).filter(|_| shift > 0 || number == whole);
    let (digits, scale) = valid.ok_or_else(|| problem("it is not a size in bytes", FIX))?;
    u64::try_from((u128::from(digits) << shift).div_ceil(scale))
        .map_err(|_| problem("it does not fit in 64 bits", FIX))
}

pub(super) fn number(text: &str) -> Result<u32, Problem> {
    text.parse().map_err(|_| problem("it is not a whole number", "write digits alone, as 3"))
}

/// Also etcd's spellings, such as `True` and `t`.
pub(super) fn switch(text: &str) -> Result<bool, Problem> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "t" | "1" | "yes" | "on" => Ok(true),
        "false" | "f" | "0" | "no" | "off" => Ok(false),
        _ => Err(problem("it is neither true nor false", "write true or false")),
    }
}

/// An IP address and a port, which must not be 0, because peers and probes must know it.
pub(super) fn listen(text: &str) -> Result<SocketAddr, Problem> {
    const FIX: &str = "write IP:PORT, as 0.0.0.0:2379 or [::]:2379";
    let address: SocketAddr = text
        .parse()
        .map_err(|_| problem("it is not an IP address with a port (names are not resolved here)", FIX))?;
    if address.port() == 0 {
        return Err(problem("port 0 would pick a different port at each start", FIX));
    }
    Ok(address)
}

/// An IP, with or without a port.
pub(super) fn server(text: &str, default_port: u16) -> Result<SocketAddr, Problem> {
    if let Ok(ip) = text.parse::<IpAddr>() {
        return Ok(SocketAddr::new(ip, default_port));
    }
    listen(text).map_err(|_| problem("it is not an IP address", "write IP or IP:PORT, as 10.96.0.10:53"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_with_a_unit_may_have_fractions() {
        for (text, expected) in
            [("7", 7), ("64MiB", 64 << 20), ("1.5Gi", 3 << 29), (".5K", 512), ("0.1Ki", 103)]
        {
            assert_eq!(bytes(text), Ok(expected), "{text}");
        }
        for text in ["", ".Gi", "1.500", "1.2.3Gi", "-1Gi", "17179869184Gi"] {
            assert!(bytes(text).is_err(), "{text}");
        }
    }
}
