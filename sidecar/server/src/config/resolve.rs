//! Turns texts into a [`Config`]: checks types, ranges, and settings that depend on each other.

mod addresses;
mod audit;
mod auth;
mod capacity;
mod client_tls;
mod exclusions;
mod gateway;
mod memory;
mod retirement;
mod seeds;
mod unauthenticated;

use std::path::PathBuf;
use std::time::Duration;

use outrigger_core::app_log::MAX_LIMIT_BYTES;
use outrigger_core::auto_compaction::Retention;
use outrigger_settings::flags::{self, Setting};
use outrigger_settings::{MAX_QUOTA_BYTES, MAX_REQUEST_BYTES, MIN_REQUEST_BYTES};
use outrigger_tls::Source;

use self::addresses::{Addresses, Ports};
use super::parse::{self, Problem, problem};
use super::{Config, ConfigError, ConfigErrors, Layers};
use crate::etcd_file::Exclusions;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
/// The log's frames are aligned to this many bytes.
const BLOCK: u64 = 4 * KIB;
/// A segment must hold this many of the largest requests, because a frame may have several requests and never spans
/// segments.
const REQUESTS_A_SEGMENT: u64 = 4;
/// etcd's default quota, for which etcd also accepts 0.
const DEFAULT_QUOTA: u64 = 2 * GIB;

/// A duration in ticks, rounded up, at least one.
pub(super) fn ticks(duration: Duration, tick: Duration) -> u32 {
    let ticks = duration.as_nanos().div_ceil(tick.as_nanos().max(1));
    u32::try_from(ticks).unwrap_or(u32::MAX).max(1)
}

/// Reads settings from the layers, and collects every error.
struct Reader<'a> {
    layers: &'a Layers,
    errors: Vec<ConfigError>,
}

impl Reader<'_> {
    /// The value, if it is given and valid.
    fn optional<T>(
        &mut self,
        flag: &'static str,
        parse: impl FnOnce(&str) -> Result<T, Problem>,
    ) -> Option<T> {
        let (text, _) = self.layers.get(flag)?;
        match parse(text) {
            Ok(value) => Some(value),
            Err(found) => {
                self.wrong(flag, found);
                None
            }
        }
    }

    /// The value, or `fallback` if there is none or it is invalid, so that the other checks can go on.
    fn with<T>(
        &mut self,
        flag: &'static str,
        fallback: T,
        parse: impl FnOnce(&str) -> Result<T, Problem>,
    ) -> T {
        self.optional(flag, parse).unwrap_or(fallback)
    }

    fn required<T>(
        &mut self,
        Setting { flag, variable, .. }: Setting,
        fix: &'static str,
        parse: impl FnOnce(&str) -> Result<T, Problem>,
    ) -> Option<T> {
        if self.layers.get(flag).is_none() {
            self.errors.push(ConfigError::Missing { flag, variable, fix });
        }
        self.optional(flag, parse)
    }

    fn wrong(&mut self, flag: &'static str, found: Problem) {
        let (value, origin) = match self.layers.get(flag) {
            Some((value, source)) => (value.to_owned(), source.to_string()),
            None => (String::new(), "the default".to_owned()),
        };
        let Problem { problem, fix } = found;
        self.errors.push(ConfigError::Invalid { flag, origin, value, problem, fix });
    }
}

fn within<T: PartialOrd>(value: T, low: T, high: T, range: &str) -> Result<T, Problem> {
    if value < low || value > high {
        return Err(problem("it is out of range", format!("write {range}")));
    }
    Ok(value)
}

impl Config {
    /// Checks every setting.
    ///
    /// # Errors
    /// All invalid settings.
    pub fn from_layers(layers: &Layers) -> Result<Self, ConfigErrors> {
        let mut reader = Reader { layers, errors: Vec::new() };
        let name = reader.required(flags::NAME, "the name of this member's pod", parse::dns_name);
        let data_dir = reader.required(flags::DATA_DIR, "a directory on the member's own volume", |text| {
            path(text, "/var/lib/outrigger")
        });
        let ports = Ports::read(&mut reader);
        let (times, sizes) = (Times::read(&mut reader), Sizes::read(&mut reader));
        let retention = retention(&mut reader);
        let seeds = seeds::read(&mut reader, ports.peer.port());
        let founding = Founding::read(&mut reader, seeds.dns_name.is_some() || seeds.listed.len() > 1);
        let retirement = retirement::read(&mut reader);
        let client_tls = client_tls::read(&mut reader);
        let own_name = name.as_deref().unwrap_or("unnamed");
        let addresses = Addresses::read(&mut reader, own_name, &ports, client_tls.as_ref());
        let peer_tls = peer_tls(&mut reader);
        let unauthenticated = unauthenticated::read(&mut reader, ports.peer, &seeds);
        let (auth, audit) = (auth::read(&mut reader, unauthenticated.clients), audit::read(&mut reader));
        let (memory, capacity) = memory::read(&mut reader, &sizes, ports.app.is_some());
        let (gateway, process) = (gateway::read(&mut reader), Process::read(&mut reader));
        let app_detect_divergence = reader.with("app-detect-divergence", true, parse::switch);
        let is_arbiter = reader.with("arbiter", false, parse::switch);
        let (Some(name), Some(data_dir), true) = (name, data_dir, reader.errors.is_empty()) else {
            return Err(ConfigErrors(reader.errors));
        };
        Ok(Self {
            name,
            data_dir,
            listen_client: ports.client,
            listen_peer: ports.peer,
            listen_http: ports.http,
            listen_app: ports.app.filter(|_| !is_arbiter),
            has_app: ports.app.is_some(),
            is_arbiter,
            advertise_peer: addresses.peer,
            advertise_client: addresses.client,
            peers_dns: seeds.dns_name,
            peers: seeds.listed,
            dns_server: seeds.dns_server,
            peer_tls,
            client_tls,
            unauthenticated,
            auth,
            audit,
            capacity,
            memory,
            gateway,
            http_token_file: process.http_token_file,
            cluster_size: founding.cluster_size,
            found: founding.found,
            restore: founding.restore,
            restore_exclusions: founding.restore_exclusions,
            retirement,
            heartbeat_interval: times.heartbeat,
            election_ticks: times.election_ticks,
            request_timeout: times.request,
            raise_level_after_ticks: times.raise_level_after_ticks,
            snapshot_every_bytes: sizes.snapshot_every,
            wal_segment_bytes: sizes.segment,
            max_request_bytes: usize::try_from(sizes.request).unwrap_or(usize::MAX),
            quota_bytes: sizes.quota,
            app_limit_bytes: sizes.app_limit,
            app_detect_divergence,
            app_save_after_commands: sizes.app_save_after,
            app_raise_version_after: times.app_raise_version_after,
            retention,
            log_level: process.log_level,
            log_format: process.log_format,
            worker_threads: process.worker_threads,
            exit_with_stdin: process.exit_with_stdin,
        })
    }
}

/// How the process runs and is monitored.
struct Process {
    http_token_file: Option<PathBuf>,
    log_level: String,
    log_format: parse::LogFormat,
    worker_threads: usize,
    exit_with_stdin: bool,
}

impl Process {
    fn read(reader: &mut Reader<'_>) -> Self {
        Self {
            http_token_file: reader
                .optional("http-token-file", |text| path(text, "/etc/outrigger/http-token")),
            log_level: reader.with("log-level", String::new(), parse::log_level),
            log_format: reader.with("log-format", parse::LogFormat::Text, parse::log_format),
            worker_threads: worker_threads(reader),
            exit_with_stdin: reader.with("exit-with-stdin", false, parse::switch),
        }
    }
}

fn worker_threads(reader: &mut Reader<'_>) -> usize {
    let threads = reader.with("worker-threads", 1, |text| within(parse::number(text)?, 1, 64, "1 to 64"));
    usize::try_from(threads).unwrap_or(1)
}

/// A path, which need not exist yet, because it may be mounted later.
fn path(text: &str, example: &str) -> Result<PathBuf, Problem> {
    if text.is_empty() {
        return Err(problem("it is empty", format!("write a path, as {example}")));
    }
    Ok(PathBuf::from(text))
}

fn peer_tls(reader: &mut Reader<'_>) -> Option<Source> {
    let directory = reader.optional("peer-tls-dir", |text| path(text, "/etc/outrigger/peer-tls"));
    let name = reader.optional("peer-tls-name", |text| {
        parse::dns_name(text).map_err(|found| problem(found.problem, "write the files' name without .crt"))
    });
    if name.is_some() && reader.layers.get("peer-tls-dir").is_none() {
        let text = "it is given without --peer-tls-dir, and names files there";
        reader.wrong("peer-tls-name", problem(text, "add --peer-tls-dir, or leave it out"));
    }
    Some(Source { directory: directory?, name: name.unwrap_or_else(|| "tls".to_owned()) })
}

struct Founding {
    cluster_size: u32,
    found: Option<u32>,
    restore: Option<(PathBuf, Option<i64>)>,
    restore_exclusions: Exclusions,
}

impl Founding {
    fn read(reader: &mut Reader<'_>, has_peers: bool) -> Self {
        const RANGE: &str = "1 to 99; clusters of 3 or 5 voters are usual";
        let members = |text: &str| within(parse::number(text)?, 1, 99, RANGE);
        let cluster_size = reader.with("cluster-size", 1, members);
        let found = reader.with("found", false, parse::switch);
        let initial = reader.optional("initial-members", members);
        if let (Some(_), false) = (initial, found) {
            let text = "it is given without --found, and only applies to a manual bootstrap";
            reader.wrong("initial-members", problem(text, "add --found, or leave it out"));
        }
        if found && initial.is_none() && has_peers && reader.layers.is_default("cluster-size") {
            let text = "it is given with peers but without --cluster-size, so this member alone would store the data";
            reader.wrong("found", problem(text, "add --cluster-size with the number of members"));
        }
        let from = reader.optional("restore-from", |text| path(text, "/backup/orders.db"));
        if from.is_some() && !found {
            let text = "it is given without --found, and a snapshot is only restored at bootstrap";
            reader.wrong("restore-from", problem(text, "add --found, or leave it out"));
        }
        let bump = reader.optional("restore-revision-bump", |text| {
            let bump = text
                .parse()
                .map_err(|_| problem("it is not a whole number", "write digits alone, as 1000000000"))?;
            within(bump, 1, 1 << 40, "1 to 1099511627776")
        });
        if bump.is_some() && from.is_none() {
            let text = "it is given without --restore-from";
            reader.wrong("restore-revision-bump", problem(text, "add --restore-from, or leave it out"));
        }
        let restore_exclusions = exclusions::read(reader, from.is_some());
        let restore = from.map(|from| (from, bump));
        Self {
            cluster_size,
            found: found.then_some(initial.unwrap_or(cluster_size)),
            restore,
            restore_exclusions,
        }
    }
}

/// How much history is kept, by flags of etcd's: a time without a unit is in hours there.
fn retention(reader: &mut Reader<'_>) -> Option<Retention> {
    let counts_revisions = reader.with("auto-compaction-mode", false, |text| match text {
        "periodic" => Ok(false),
        "revision" => Ok(true),
        _ => Err(problem("it is not a mode", "write periodic or revision")),
    });
    let usual = Some(Retention::Age(Duration::from_secs(3600)));
    reader.with("auto-compaction-retention", usual, |text| {
        if text == "0" {
            return Ok(None);
        }
        if counts_revisions {
            let fix = "write one from 1 to 1000000000, as 10000, or 0 for all";
            let revisions =
                parse::number(text).map_err(|_| problem("it is not a number of revisions", fix))?;
            let revisions = within(revisions, 1, 1_000_000_000, "1 to 1000000000, or 0 for all")?;
            return Ok(Some(Retention::Revisions(revisions.into())));
        }
        let is_hours = text.bytes().all(|digit| digit.is_ascii_digit());
        let age = if is_hours { parse::duration(&format!("{text}h")) } else { parse::duration(text) }?;
        let hour = Duration::from_secs(3600);
        Ok(Some(Retention::Age(within(age, hour / 60, hour * 720, "1m to 720h, or 0 for all")?)))
    })
}

struct Times {
    heartbeat: Duration,
    election_ticks: u32,
    request: Duration,
    raise_level_after_ticks: u64,
    app_raise_version_after: Option<Duration>,
}

impl Times {
    fn read(reader: &mut Reader<'_>) -> Self {
        let ms = Duration::from_millis;
        let seconds = Duration::from_secs;
        let heartbeat = reader.with("heartbeat-interval", ms(100), |text| {
            within(parse::duration(text)?, ms(10), seconds(10), "10ms to 10s")
        });
        let election = reader.with("election-timeout", seconds(1).max(heartbeat * 3), |text| {
            let range = format!(
                "at least 3 times --heartbeat-interval ({} ms) and at most 60s",
                (heartbeat * 3).as_millis()
            );
            within(parse::duration(text)?, heartbeat * 3, seconds(60), &range)
        });
        let request = reader.with("request-timeout", seconds(5).max(election), |text| {
            let range = format!("at least --election-timeout ({} ms) and at most 10m", election.as_millis());
            within(parse::duration(text)?, election, seconds(600), &range)
        });
        let raise_level_after = reader.with("raise-level-after", seconds(600), |text| {
            within(parse::duration(text)?, seconds(0), seconds(30 * 86_400), "0s to 720h")
        });
        let app_raise_version_after = reader.with("app-raise-version-after", Some(seconds(3600)), |text| {
            if text.trim().eq_ignore_ascii_case("never") {
                return Ok(None);
            }
            let after = parse::duration(text)
                .and_then(|after| within(after, seconds(0), seconds(30 * 86_400), "0s to 720h"));
            after.map(Some).map_err(|found| problem(found.problem, format!("{}, or never", found.fix)))
        });
        let raise_level_after_ticks = ticks(raise_level_after, heartbeat).into();
        Self {
            heartbeat,
            election_ticks: ticks(election, heartbeat),
            request,
            raise_level_after_ticks,
            app_raise_version_after,
        }
    }
}

struct Sizes {
    snapshot_every: u64,
    segment: u64,
    request: u64,
    quota: u64,
    app_limit: u64,
    app_save_after: u32,
}

impl Sizes {
    fn read(reader: &mut Reader<'_>) -> Self {
        let snapshot_every = reader.with("snapshot-every-bytes", 64 * MIB, |text| {
            within(parse::bytes(text)?, MIB, 64 * GIB, "1MiB to 64GiB")
        });
        let request = reader.with("max-request-bytes", 1536 * KIB, |text| {
            let range = "4KiB to 16MiB; larger values belong elsewhere";
            within(parse::bytes(text)?, MIN_REQUEST_BYTES, MAX_REQUEST_BYTES, range)
        });
        let least = MIB.max(REQUESTS_A_SEGMENT * request);
        let segment = reader.with("wal-segment-bytes", (64 * MIB).max(least), |text| {
            let segment = parse::bytes(text)?;
            if segment % BLOCK != 0 {
                return Err(problem("it is not a multiple of 4KiB", "write whole MiB, as 64MiB"));
            }
            if segment < REQUESTS_A_SEGMENT * request {
                // No frame spans segments, so a request larger than a segment would end the member that writes it.
                let problem = format!(
                    "a segment holds at least 4 requests, and --max-request-bytes is {request} bytes"
                );
                let fix = format!(
                    "write at least {least} bytes here, or at most {} there",
                    segment / REQUESTS_A_SEGMENT
                );
                return Err(parse::problem(problem, fix));
            }
            within(segment, MIB, GIB, "1MiB to 1GiB")
        });
        let quota = reader.with("quota-bytes", DEFAULT_QUOTA, |text| match parse::bytes(text)? {
            0 => Ok(DEFAULT_QUOTA),
            quota => within(quota, 32 * KIB, MAX_QUOTA_BYTES, "32KiB to 64GiB, or 0 for 2GiB"),
        });
        let app_limit = reader.with("app-limit-bytes", 16 * MIB, |text| {
            within(parse::bytes(text)?, MIB, MAX_LIMIT_BYTES, "1MiB to 256MiB")
        });
        let app_save_after = reader.with("app-save-after-commands", 0, parse::number);
        Self { snapshot_every, segment, request, quota, app_limit, app_save_after }
    }
}
