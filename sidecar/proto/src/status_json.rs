//! A member's status as JSON: `GET /cluster` and `outrigger status -o json` write it, `kubectl outrigger` reads it.
//!
//! Ids are 16 hexadecimal digits, as etcd's tools print them: as JSON numbers they would lose digits. When it is read, every field may be
//! absent: the member may be older or newer than the reader.

mod application;

use serde::{Deserialize, Serialize};

use self::application::application;
pub use self::application::{ApplicationJson, DivergenceJson, NextVersionJson, VersionRangeJson};
use crate::integrity::IntegrityJson;
use crate::v1;

/// What a member knows of itself and of the others.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct StatusJson {
    /// The pod's name.
    pub name: String,
    /// Where peers reach the member.
    pub address: String,
    /// The sidecar's version.
    pub version: String,
    /// `empty`, `joining`, `member`, `removed` or `faulted`.
    pub phase: String,
    /// What the member waits for, for people.
    pub waiting_for: String,
    /// Why its data cannot be used, if it is faulted.
    pub fault: String,
    /// The kind of the fault; empty without one.
    pub fault_kind: String,
    /// The cluster's id; zeros on an empty disk.
    pub cluster_id: String,
    /// The member's id.
    pub member_id: String,
    /// Whether clients are served.
    pub formed: bool,
    /// The cluster's feature level; 0 before it has one.
    pub level: u32,
    /// Milliseconds until the leader raises it, if no member restarts; `None` elsewhere, and if there is no higher one.
    pub next_level_in_ms: Option<u64>,
    /// Its role in raft: `leader`, `follower`, `candidate`, `learner` or `none`.
    pub role: String,
    /// The leader, if one is known.
    pub leader: Option<LeaderJson>,
    /// Alias of `leader.id`; zeros without a leader.
    pub leader_id: String,
    /// Milliseconds since a leader was last known; 0 while there is one.
    pub leaderless_ms: i64,
    /// Raft's term.
    pub term: u64,
    /// Last committed index.
    pub commit_index: u64,
    /// Last applied index.
    pub applied_index: u64,
    /// Why it refuses writes that grow the state, and the remedy; empty if it accepts them.
    pub writes_refused: String,
    /// Why the cluster may differ from the etcd that it was migrated from.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub migration_problem: String,
    /// Whether its disk has no room for what log and snapshot need. Writes go on while a majority has.
    pub disk_full: bool,
    /// First index of its log: from this leader, a member whose log ends before it gets a snapshot.
    pub first_index: u64,
    /// Last index of its log.
    pub last_index: u64,
    /// The term of that entry: of two logs, the one with the higher term is newer, then the longer one.
    pub last_term: u64,
    /// Index of its newest snapshot.
    pub snapshot_index: u64,
    /// Index of the last applied change of the membership.
    pub configuration_index: u64,
    /// Highest configuration index whose commit is durable here.
    pub durable_configuration_index: u64,
    /// The key space's revision.
    pub revision: i64,
    /// Size of the key space, in bytes.
    pub db_size_bytes: i64,
    /// Keys that stand.
    pub keys: u64,
    /// Leases that stand.
    pub leases: u64,
    /// Watchers of this member's clients.
    pub watchers: u64,
    /// How the application beside it does, if the member feeds one.
    pub application: Option<ApplicationJson>,
    /// The client port's certificate; `None` without TLS.
    pub client_tls: Option<ClientTlsJson>,
    /// Damage, repairs and the scrub; absent without a running node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub integrity: Option<IntegrityJson>,
    /// Size of the log on disk, in bytes.
    pub wal_bytes: u64,
    /// Whether it never campaigns again before its next start.
    pub draining: bool,
    /// Who votes and learns; `None` without a running node.
    pub configuration: Option<ConfigurationJson>,
    /// The members that it can reach, itself included.
    pub members: Vec<MemberJson>,
    /// The names that may be members.
    pub roster: Vec<RosterEntryJson>,
    /// Ids of removed members.
    pub tombstones: Vec<String>,
    /// Ids of clusters that its disk abandoned.
    pub abandoned: Vec<String>,
    /// How many keys it excluded, if this process bootstrapped the cluster with exclusions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub excluded_keys: Option<u64>,
}

/// The server certificate of the client port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientTlsJson {
    /// Whether a certificate is loaded.
    pub serving: bool,
    /// When it expires, in seconds since 1970.
    pub expires_unix_seconds: i64,
    /// Why the files on disk are not in use, or that the certificate has expired; empty if there is no problem.
    pub problem: String,
}

/// A leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaderJson {
    /// Its member id.
    pub id: String,
    /// Its name, if the member that was asked knows it.
    pub name: Option<String>,
}

/// Raft's configuration, by member ids. During a joint change, both halves have voters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConfigurationJson {
    /// Voters.
    pub voters: Vec<String>,
    /// Learners.
    pub learners: Vec<String>,
    /// Voters of the configuration that is being left.
    pub voters_outgoing: Vec<String>,
    /// Voters that become learners when it is left.
    pub learners_next: Vec<String>,
}

/// A name that may be a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RosterEntryJson {
    /// The pod's name.
    pub name: String,
    /// `voter` or `learner`.
    pub role: String,
}

/// A member as another one knows it. What only a leader knows is `None` elsewhere.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberJson {
    /// Its member id.
    pub id: String,
    /// The pod's name.
    pub name: String,
    /// Where peers reach it.
    pub address: String,
    /// Its sidecar's version.
    pub version: String,
    /// The highest feature level that it understands.
    pub level: u32,
    /// `leader`, `voter`, `learner`, or `none` while it is in no half of the configuration.
    pub role: String,
    /// Highest index that it has persisted.
    pub match_index: Option<u64>,
    /// Entries behind the leader's commit index.
    pub lag: Option<u64>,
    /// Milliseconds since the leader last heard from it.
    pub last_contact_ms: Option<u64>,
    /// Whether that was within an election timeout.
    pub active: Option<bool>,
    /// How often a message could not be sent to it.
    pub send_failures: u64,
    /// The last such failure, until a message gets through.
    pub last_send_error: Option<SendErrorJson>,
    /// Alias of `last_send_error.ms_ago`; 0 without an error.
    pub last_send_error_ms_ago: i64,
}

/// Why a message could not be sent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SendErrorJson {
    /// The error.
    pub text: String,
    /// Its age in milliseconds.
    pub ms_ago: i64,
}

/// An id as 16 hexadecimal digits.
#[must_use]
pub fn hex(id: u64) -> String {
    format!("{id:016x}")
}

fn hexes(ids: &[u64]) -> Vec<String> {
    ids.iter().copied().map(hex).collect()
}

impl StatusJson {
    /// Whether the member leads.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.role == "leader"
    }

    /// The name of the leader, if the member knows it.
    #[must_use]
    pub fn leader_name(&self) -> Option<&str> {
        let name = self.leader.as_ref()?.name.as_deref()?;
        (!name.is_empty()).then_some(name)
    }

    /// The member of a pod.
    ///
    /// A pod that came back with a new member id is listed twice for a moment, so the id decides.
    #[must_use]
    pub fn member(&self, pod: &str, id: Option<&str>) -> Option<&MemberJson> {
        let named = || self.members.iter().filter(|member| member.name == pod);
        named().find(|member| Some(member.id.as_str()) == id).or_else(|| named().next_back())
    }
}

impl From<&v1::StatusResponse> for StatusJson {
    fn from(status: &v1::StatusResponse) -> Self {
        let name_of =
            |id| status.members.iter().find(|member| member.id == id).map(|known| known.name.clone());
        let leader = Some(status.leader_id).filter(|id| *id != 0);
        let entry = |entry: &v1::RosterEntry| RosterEntryJson {
            name: entry.name.clone(),
            role: if entry.learner { "learner" } else { "voter" }.to_owned(),
        };
        Self {
            name: status.name.clone(),
            address: status.address.clone(),
            version: status.version.clone(),
            phase: phase(status.phase()).to_owned(),
            waiting_for: status.waiting_for.clone(),
            fault: status.fault.clone(),
            fault_kind: fault_kind(status.fault_kind()).to_owned(),
            cluster_id: hex(status.cluster_id),
            member_id: hex(status.member_id),
            formed: status.formed,
            level: status.level,
            next_level_in_ms: status.next_level_in_ms,
            role: role(status.role()).to_owned(),
            leader: leader.map(|id| LeaderJson { id: hex(id), name: name_of(id) }),
            leader_id: hex(status.leader_id),
            leaderless_ms: status.leaderless_ms,
            term: status.term,
            commit_index: status.commit_index,
            applied_index: status.applied_index,
            writes_refused: status.writes_refused.clone(),
            migration_problem: status.migration_problem.clone(),
            disk_full: status.disk_full,
            integrity: status.integrity.map(IntegrityJson::from),
            excluded_keys: status.excluded_keys,
            first_index: status.first_index,
            last_index: status.last_index,
            last_term: status.last_term,
            snapshot_index: status.snapshot_index,
            configuration_index: status.configuration_index,
            durable_configuration_index: status.durable_configuration_index,
            revision: status.revision,
            db_size_bytes: status.db_size_bytes,
            keys: status.keys,
            leases: status.leases,
            watchers: status.watchers,
            application: status.application.as_ref().map(application),
            client_tls: status.client_tls.as_ref().map(|tls| ClientTlsJson {
                serving: tls.serving,
                expires_unix_seconds: tls.expires_unix_seconds,
                problem: tls.problem.clone(),
            }),
            wal_bytes: status.wal_bytes,
            draining: status.draining,
            configuration: status.conf_state.as_ref().map(|conf| ConfigurationJson {
                voters: hexes(&conf.voters),
                learners: hexes(&conf.learners),
                voters_outgoing: hexes(&conf.voters_outgoing),
                learners_next: hexes(&conf.learners_next),
            }),
            members: status.members.iter().map(|known| member(status, known)).collect(),
            roster: status.roster.iter().map(entry).collect(),
            tombstones: hexes(&status.tombstones),
            abandoned: hexes(&status.abandoned),
        }
    }
}

fn member(status: &v1::StatusResponse, known: &v1::Member) -> MemberJson {
    let leads = status.role() == v1::Role::Leader;
    let role = match (known.id == status.leader_id, known.learner, known.voter) {
        (true, _, _) => "leader",
        (false, true, _) => "learner",
        (false, false, true) => "voter",
        (false, false, false) => "none",
    };
    let error =
        || SendErrorJson { text: known.last_send_error.clone(), ms_ago: known.last_send_error_ms_ago };
    MemberJson {
        id: hex(known.id),
        name: known.name.clone(),
        address: known.address.clone(),
        version: known.version.clone(),
        level: known.level,
        role: role.to_owned(),
        match_index: leads.then_some(known.match_index),
        lag: leads.then_some(known.lag),
        // Negative: the leader never heard from it.
        last_contact_ms: u64::try_from(known.last_contact_ms).ok().filter(|_| leads),
        active: leads.then_some(known.active),
        send_failures: known.send_failures,
        last_send_error: (!known.last_send_error.is_empty()).then(error),
        last_send_error_ms_ago: known.last_send_error_ms_ago,
    }
}

fn role(role: v1::Role) -> &'static str {
    match role {
        v1::Role::Unspecified => "none",
        v1::Role::Follower => "follower",
        v1::Role::Candidate => "candidate",
        v1::Role::Leader => "leader",
        v1::Role::Learner => "learner",
    }
}

fn phase(phase: v1::Phase) -> &'static str {
    match phase {
        v1::Phase::Unspecified => "unknown to this version",
        v1::Phase::Empty => "empty",
        v1::Phase::Joining => "joining",
        v1::Phase::Member => "member",
        v1::Phase::Removed => "removed",
        v1::Phase::Faulted => "faulted",
    }
}

/// Empty if the member is not faulted, or its fault has no kind.
fn fault_kind(kind: v1::FaultKind) -> &'static str {
    match kind {
        v1::FaultKind::Unspecified => "",
        v1::FaultKind::Damaged => "damaged",
        v1::FaultKind::Identity => "identity",
        v1::FaultKind::RolledBack => "rolled back",
        v1::FaultKind::Diverged => "diverged",
        v1::FaultKind::Undecodable => "undecodable",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_only_a_leader_knows_is_absent_elsewhere() {
        let known = v1::Member { lag: 7, match_index: 3, last_contact_ms: 20, ..v1::Member::default() };
        let shown = |role: v1::Role, known: &v1::Member| {
            let status = v1::StatusResponse {
                role: role.into(),
                members: vec![known.clone()],
                ..v1::StatusResponse::default()
            };
            let member = StatusJson::from(&status).members.remove(0);
            (member.lag, member.match_index, member.last_contact_ms)
        };
        assert_eq!(shown(v1::Role::Leader, &known), (Some(7), Some(3), Some(20)));
        assert_eq!(shown(v1::Role::Follower, &known), (None, None, None));
        let silent = v1::Member { last_contact_ms: -1, ..known };
        assert_eq!(shown(v1::Role::Leader, &silent).2, None);
    }

    #[test]
    fn an_answer_of_another_version_is_read_as_far_as_it_is_known() {
        for (json, leader, lag) in [
            ("{}", None, None),
            (r#"{"role":"follower","leader":{"id":"a","name":"orders-1"}}"#, Some("orders-1"), None),
            (r#"{"leader":null,"members":[{"id":"a","name":"orders-1"}]}"#, None, None),
            (r#"{"leader":{"id":"a"},"new":[1]}"#, None, None),
            (r#"{"members":[{"id":"a","name":"orders-0","lag":7,"match_index":null}]}"#, None, Some(7)),
        ] {
            let status: StatusJson = serde_json::from_str(json).unwrap();
            assert_eq!(status.leader_name(), leader, "{json}");
            assert_eq!(status.member("orders-0", None).and_then(|member| member.lag), lag, "{json}");
        }
    }

    #[test]
    fn a_pod_that_came_back_is_known_by_its_id() {
        let member = |id: &str, lag| MemberJson {
            id: id.into(),
            name: "orders-2".into(),
            lag: Some(lag),
            ..MemberJson::default()
        };
        let status =
            StatusJson { members: vec![member("old", 900), member("new", 3)], ..StatusJson::default() };
        for (id, lag) in [(Some("old"), 900), (Some("new"), 3), (None, 3), (Some("other"), 3)] {
            assert_eq!(status.member("orders-2", id).and_then(|member| member.lag), Some(lag), "{id:?}");
        }
    }
}
