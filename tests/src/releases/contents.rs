//! Reads everything that a member serves, in a form that can be stored and compared between versions.
//!
//! The expected contents of the fixtures use this form, so the text of an existing line must not change.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::{StreamExt, stream};
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::mvccpb::KeyValue;
use outrigger_proto::mvccpb::event::EventType;
use pb::cluster_client::ClusterClient;
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use pb::maintenance_client::MaintenanceClient;
use pb::watch_client::WatchClient;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::Code;
use tonic::transport::Channel;

use super::application::{ListApp, VersionedListApp};
use super::{Features, channel, users};
use crate::cluster::{ClusterMember, HTTP_PORT, STEP};
use crate::wait;

/// As both ends of a range, this selects all keys.
const ALL_KEYS: Bytes = Bytes::from_static(b"\0");

/// The changes of each revision, sorted.
pub type History = BTreeMap<i64, Vec<String>>;

/// What a member serves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contents {
    /// The newest revision that was read.
    pub revision: i64,
    /// All keys at that revision.
    pub keys: Vec<String>,
    /// The differences between full range reads at consecutive revisions. The oldest readable revision lists all its keys.
    pub history: History,
    /// `HashKV` at `revision`.
    pub hash: u32,
    /// Leases with their granted TTLs and keys.
    pub leases: Vec<String>,
    /// Active alarms.
    pub alarms: Vec<String>,
    /// Cluster metadata.
    pub metadata: BTreeMap<String, String>,
    /// The cluster id and the members. With the admin API, also the desired membership and the removed members.
    pub membership: Vec<String>,
    /// The state of [`ListApp`].
    pub application: Vec<String>,
    /// Whether auth is enabled, the roles, and what each user can read after logging in.
    #[serde(default)]
    pub users: Vec<String>,
}

impl Contents {
    /// Reads through the client and HTTP ports, up to `revision` or else the current one.
    ///
    /// # Errors
    /// When the member does not serve in time, or a read fails.
    pub async fn read(address: Ipv4Addr, features: Features, revision: Option<i64>) -> Result<Self> {
        let channel = channel(address)?;
        let current = current_revision(address).await?;
        let revision = revision.unwrap_or(current);
        Ok(Self {
            revision,
            keys: keys_at(&channel, revision).await?.context("compacted")?.into_values().collect(),
            history: history(&channel, revision).await?,
            hash: hash(address, revision).await?,
            leases: if features >= Features::Level1 { leases(&channel).await? } else { Vec::new() },
            alarms: alarms(address)
                .await?
                .iter()
                .map(|alarm| format!("{} member={:x}", alarm.alarm().as_str_name(), alarm.member_id))
                .collect(),
            metadata: metadata(address).await?,
            membership: membership(&channel).await?,
            application: Vec::new(),
            users: if features >= Features::Level2 { users::describe(&channel).await? } else { Vec::new() },
        })
    }

    /// As [`Contents::read`], and also through the admin and application ports.
    ///
    /// # Errors
    /// As [`Contents::read`].
    pub async fn of_member(
        member: &ClusterMember,
        features: Features,
        revision: Option<i64>,
    ) -> Result<Self> {
        let mut contents = Self::read(member.address, features, revision).await?;
        let status = wait::until_ok("the member's status", STEP, async || member.status().await).await?;
        let desired = status.roster.iter().map(|one| format!("desired {} learner={}", one.name, one.learner));
        contents
            .membership
            .extend(desired.chain(status.tombstones.iter().map(|id| format!("removed {id:x}"))));
        contents.membership.sort();
        if features >= Features::Level1 {
            contents.application = ListApp::connect(member).await?.items().await?;
        }
        Ok(contents)
    }

    /// As [`Contents::read`], with the state of a [`VersionedListApp`] and then its version.
    ///
    /// # Errors
    /// As [`Contents::read`].
    pub async fn with_versions(member: &ClusterMember) -> Result<Self> {
        let mut contents = Self::read(member.address, Features::Level3, None).await?;
        let app = VersionedListApp::connect_with_versions(member).await?;
        contents.application = app.items().await?;
        contents.application.push(format!("version {}", app.version().await?));
        Ok(contents)
    }

    /// Compares with `expected`.
    ///
    /// # Errors
    /// The first line of the YAML form that differs.
    pub fn check(&self, expected: &Self) -> Result<()> {
        let (found, wanted) = (serde_yaml::to_string(self)?, serde_yaml::to_string(expected)?);
        let lines = found.lines().chain(["(end)"]).zip(wanted.lines().chain(["(end)"]));
        for (number, (found, wanted)) in (1_usize..).zip(lines) {
            ensure!(
                found == wanted,
                "contents differ at line {number}:\n   found {found}\nexpected {wanted}"
            );
        }
        Ok(())
    }

    /// Checks that a watch replays this history.
    ///
    /// # Errors
    /// When the watch fails or its events differ.
    pub async fn check_watch(&self, address: Ipv4Addr) -> Result<()> {
        let mut expected = self.history.clone();
        let (oldest, _) = expected.pop_first().context("empty history")?;
        let found = watch(address, oldest + 1..self.revision + 1).await?;
        ensure!(found == expected, "the watch replayed {found:#?}, expected {expected:#?}");
        Ok(())
    }

    /// Checks that a watch on a key that only the kept history has written may start below the compacted revision, and one on all keys may not.
    ///
    /// # Errors
    /// When the summary of the automatic compaction is lost, or the newest revision did not write such a key.
    pub async fn check_summary(&self, address: Ipv4Addr) -> Result<()> {
        let (compacted, _) = self.history.first_key_value().context("empty history")?;
        let newest = self.history.get(&self.revision).and_then(|changes| changes.first());
        let key = newest.and_then(|change| change.split(['=', ' ']).next()).context("no change")?;
        let keys = pb::WatchCreateRequest { key: key.to_owned().into(), ..Default::default() };
        let revisions = compacted - 2..self.revision + 1;
        watch_keys(address, keys, revisions.clone()).await?;
        let error = watch(address, revisions).await.err().context("a watch skipped compacted writes")?;
        ensure!(error.to_string().contains("canceled"), "{error}");
        Ok(())
    }
}

/// Waits for a linearizable read and returns its revision.
///
/// # Errors
/// When the member does not serve in time.
pub async fn current_revision(address: Ipv4Addr) -> Result<i64> {
    let mut client = KvClient::new(channel(address)?);
    let read = async || client.range(pb::RangeRequest { key: "any".into(), ..Default::default() }).await;
    let response = wait::until_ok("a linearizable read", STEP, read).await?;
    Ok(response.into_inner().header.context("no header")?.revision)
}

/// `HashKV` at a revision.
///
/// # Errors
/// When the call fails.
pub async fn hash(address: Ipv4Addr, revision: i64) -> Result<u32> {
    let mut client = MaintenanceClient::new(channel(address)?);
    Ok(client.hash_kv(pb::HashKvRequest { revision }).await?.into_inner().hash)
}

/// The events that a watch on all keys delivers for these revisions.
///
/// # Errors
/// When the watch is canceled or stalls.
pub async fn watch(address: Ipv4Addr, revisions: std::ops::Range<i64>) -> Result<History> {
    let keys = pb::WatchCreateRequest { key: ALL_KEYS, range_end: ALL_KEYS, ..Default::default() };
    watch_keys(address, keys, revisions).await
}

async fn watch_keys(
    address: Ipv4Addr,
    keys: pb::WatchCreateRequest,
    revisions: std::ops::Range<i64>,
) -> Result<History> {
    let create = pb::WatchCreateRequest { start_revision: revisions.start, ..keys };
    let request =
        pb::WatchRequest { request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)) };
    let requests = stream::iter([request]).chain(stream::pending());
    let mut responses = WatchClient::new(channel(address)?).watch(requests).await?.into_inner();
    let mut history = History::new();
    while !history.contains_key(&(revisions.end - 1)) {
        let response = tokio::time::timeout(STEP, responses.message()).await??.context("the watch ended")?;
        ensure!(!response.canceled, "the watch was canceled: {response:?}");
        for event in &response.events {
            let pair = event.kv.as_ref().context("an event without a key")?;
            let line = if event.r#type() == EventType::Delete { deleted(&pair.key) } else { describe(pair) };
            history.entry(pair.mod_revision).or_default().push(line);
        }
    }
    history.retain(|revision, _| *revision < revisions.end);
    history.values_mut().for_each(|changes| changes.sort());
    Ok(history)
}

pub(super) async fn alarms(address: Ipv4Addr) -> Result<Vec<pb::AlarmMember>> {
    let mut client = MaintenanceClient::new(channel(address)?);
    let mut alarms = client.alarm(pb::AlarmRequest::default()).await?.into_inner().alarms;
    alarms.sort_by_key(|alarm| (alarm.alarm, alarm.member_id));
    Ok(alarms)
}

/// Sends an HTTP request for `/cluster/metadata/keys{suffix}` and returns the response body.
pub(super) async fn metadata_request(
    address: Ipv4Addr,
    method: &str,
    suffix: &str,
    body: &str,
) -> Result<String> {
    let mut stream = TcpStream::connect((address, HTTP_PORT)).await?;
    let line = format!("{method} /cluster/metadata/keys{suffix} HTTP/1.1");
    let headers = format!("Host: {address}\r\nConnection: close\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{line}\r\n{headers}\r\n\r\n{body}").as_bytes()).await?;
    let mut response = String::new();
    tokio::time::timeout(STEP, stream.read_to_string(&mut response)).await??;
    ensure!(response.starts_with("HTTP/1.1 2"), "{line}: {response}");
    Ok(response.split_once("\r\n\r\n").context("no body")?.1.to_owned())
}

fn describe(pair: &KeyValue) -> String {
    let KeyValue { key, value, create_revision, mod_revision, version, lease } = pair;
    let (key, value) = (key.escape_ascii(), value.escape_ascii());
    format!("{key}={value} create={create_revision} mod={mod_revision} version={version} lease={lease}")
}

fn deleted(key: &[u8]) -> String {
    format!("{} deleted", key.escape_ascii())
}

/// Returns `None` if the revision is compacted.
async fn keys_at(channel: &Channel, revision: i64) -> Result<Option<BTreeMap<Bytes, String>>> {
    let request = pb::RangeRequest {
        key: ALL_KEYS,
        range_end: ALL_KEYS,
        revision,
        serializable: true,
        ..Default::default()
    };
    match KvClient::new(channel.clone()).range(request).await {
        Ok(response) => {
            Ok(Some(response.get_ref().kvs.iter().map(|pair| (pair.key.clone(), describe(pair))).collect()))
        }
        Err(status) if status.code() == Code::OutOfRange && status.message().contains("compacted") => {
            Ok(None)
        }
        Err(status) => Err(status).with_context(|| format!("reading revision {revision}")),
    }
}

async fn history(channel: &Channel, newest: i64) -> Result<History> {
    let mut states = BTreeMap::new();
    for revision in (1..=newest).rev() {
        let Some(keys) = keys_at(channel, revision).await? else { break };
        states.insert(revision, keys);
    }
    let (mut history, mut before) = (History::new(), BTreeMap::<Bytes, String>::new());
    for (revision, keys) in states {
        let puts = keys.iter().filter(|(key, line)| before.get(*key) != Some(*line));
        let deletes = before.keys().filter(|key| !keys.contains_key(*key)).map(|key| deleted(key));
        let mut changes: Vec<String> = puts.map(|(_, line)| line.clone()).chain(deletes).collect();
        changes.sort();
        history.insert(revision, changes);
        before = keys;
    }
    Ok(history)
}

async fn leases(channel: &Channel) -> Result<Vec<String>> {
    let (mut client, mut lines) = (LeaseClient::new(channel.clone()), Vec::new());
    for pb::LeaseStatus { id } in client.lease_leases(pb::LeaseLeasesRequest {}).await?.into_inner().leases {
        let lease =
            client.lease_time_to_live(pb::LeaseTimeToLiveRequest { id, keys: true }).await?.into_inner();
        let mut keys: Vec<String> = lease.keys.iter().map(|key| key.escape_ascii().to_string()).collect();
        keys.sort();
        lines.push(format!("{id} ttl={} keys={}", lease.granted_ttl, keys.join(",")));
    }
    lines.sort();
    Ok(lines)
}

async fn metadata(address: Ipv4Addr) -> Result<BTreeMap<String, String>> {
    #[derive(Deserialize)]
    struct List {
        keys: Vec<String>,
    }
    let list: List = serde_json::from_str(&metadata_request(address, "GET", "", "").await?)?;
    let mut metadata = BTreeMap::new();
    for key in list.keys {
        let value = metadata_request(address, "GET", &format!("/{}", key.replace('/', "%2F")), "").await?;
        metadata.insert(key, value);
    }
    Ok(metadata)
}

/// Client URLs are left out, because they contain the loopback range of the run.
async fn membership(channel: &Channel) -> Result<Vec<String>> {
    let list =
        ClusterClient::new(channel.clone()).member_list(pb::MemberListRequest::default()).await?.into_inner();
    let mut lines = vec![format!("cluster {:x}", list.header.context("no header")?.cluster_id)];
    for member in list.members {
        lines.push(format!("member {} id={:x} learner={}", member.name, member.id, member.is_learner));
    }
    lines.sort();
    Ok(lines)
}
