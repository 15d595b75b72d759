//! Checks that etcd's members agree with each other.
//!
//! The copy is read from one member. By default, etcd does not check that its members have the same data, so that member could lack keys
//! that the others have.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use outrigger_connect::{ConnectError, Endpoints};
use outrigger_proto::etcdserverpb as pb;
use tonic::Code;

use super::RETRY_PAUSE;
use super::findings::Findings;
use super::store::Store;
use crate::error::MigrateError;

/// A frozen member must not lengthen the clients' pause by more.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A member reads its whole database for a hash.
pub(super) const HASH_TIMEOUT: Duration = Duration::from_secs(300);
/// A compaction or a lease may reach the members between two reads, so only a lasting difference counts.
const ATTEMPTS: usize = 3;

/// How much of the members' data is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Depth {
    Revisions,
    Hashes,
}

/// What one member reports. A field is `None` if it cannot be compared this time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct State {
    revision: i64,
    hash: Option<u32>,
    auth_revision: Option<u64>,
    leases: Option<BTreeSet<i64>>,
}

/// With `needs_majority`, it fails unless enough members are reached to outvote one that differs.
pub(super) async fn check(
    given: &Endpoints,
    etcd: &Store,
    depth: Depth,
    needs_majority: bool,
    note: fn(&str),
) -> Result<(), MigrateError> {
    let mut findings = Findings::default();
    let voters = Vec::from_iter(etcd.members().await?.into_iter().filter(|member| !member.is_learner));
    if voters.len() < 2 {
        return Ok(());
    }
    let cluster_id = etcd.header().await?.cluster_id;
    let reached = if needs_majority {
        connect_to_majority(given, cluster_id, &voters).await?
    } else {
        connect(given, cluster_id, &voters).await
    };
    let mut members = Vec::new();
    for voter in &voters {
        match reached.get(&voter.id) {
            Some(store) => members.push((format!("{:?} ({:x})", voter.name, voter.id), store)),
            None => findings.warn(format!(
                "etcd's member {:?} could not be reached at {:?}, so it was not compared with the others: check that it runs, and that --endpoints has its address",
                voter.name, voter.client_ur_ls
            )),
        }
    }
    let stores = Vec::from_iter(members.iter().map(|(_, store)| *store));
    for attempt in 1..=ATTEMPTS {
        let states = read(etcd, &stores, depth).await?;
        let odd = odd_ones(&states);
        let lacks_hashes = depth == Depth::Hashes && states.iter().any(|state| state.hash.is_none());
        if odd.is_empty() && !lacks_hashes {
            break;
        }
        if attempt < ATTEMPTS {
            continue;
        }
        if odd.is_empty() {
            findings.warn("the hashes of etcd's members were not compared, because their versions or compactions differ".to_owned());
        }
        let usual = (0..).zip(&states).find(|(place, _)| !odd.contains(place));
        for (_, ((name, _), state)) in
            (0..).zip(members.iter().zip(&states)).filter(|(place, _)| odd.contains(place))
        {
            let others =
                usual.map(|(_, usual)| format!("; the majority has {}", describe(usual))).unwrap_or_default();
            findings.problem(format!("the member {name} has {}{others}", describe(state)));
        }
    }
    findings.conclude(
        note,
        "etcd's members have different data",
        "Find out which data is right, and remove the other members from etcd (`etcdctl member remove ID`). Then run the command again.",
    )
}

/// During an election no member serves, so it tries several times.
async fn connect_to_majority(
    given: &Endpoints,
    cluster_id: u64,
    voters: &[pb::Member],
) -> Result<BTreeMap<u64, Store>, MigrateError> {
    let mut missing = Vec::new();
    for _ in 0..ATTEMPTS {
        let reached = connect(given, cluster_id, voters).await;
        missing = Vec::from_iter(
            voters
                .iter()
                .filter(|voter| !reached.contains_key(&voter.id))
                .map(|voter| (&voter.name, &voter.client_ur_ls)),
        );
        if 2 * missing.len() < voters.len() {
            return Ok(reached);
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    let missing =
        Vec::from_iter(missing.iter().map(|(name, urls)| format!("{name:?} at {urls:?}"))).join(", ");
    Err(MigrateError::NoMajority(missing))
}

/// A connection to each member that serves: at `--endpoints`, or else at the URLs that it advertises.
async fn connect(given: &Endpoints, cluster_id: u64, voters: &[pb::Member]) -> BTreeMap<u64, Store> {
    let probe = async |endpoint: Endpoints| {
        let connected = async {
            let store = Store::connect(&endpoint.with_timeout(HASH_TIMEOUT)).await.ok()?;
            let header = store.header().await.ok().filter(|header| header.cluster_id == cluster_id)?;
            Some((header.member_id, store))
        };
        tokio::time::timeout(CONNECT_TIMEOUT, connected).await.ok().flatten()
    };
    let mut reached: BTreeMap<_, _> = join_all(given.each().map(probe)).await.into_iter().flatten().collect();
    let urls =
        voters.iter().filter(|voter| !reached.contains_key(&voter.id)).flat_map(|voter| &voter.client_ur_ls);
    let advertised = Vec::from_iter(urls.filter_map(|url| given.at(url)));
    reached.extend(join_all(advertised.into_iter().map(probe)).await.into_iter().flatten());
    reached
}

/// Clients may be writing. So `etcd` is read before and after the members, and each of them must lie in between.
async fn read(etcd: &Store, members: &[&Store], depth: Depth) -> Result<Vec<State>, MigrateError> {
    let before = state_of(etcd).await?;
    let mut states = try_join_all(members.iter().map(|member| state_of(member))).await?;
    let after = state_of(etcd).await?;
    for state in &mut states {
        if (before.revision..=after.revision).contains(&state.revision) {
            state.revision = before.revision;
        }
        state.auth_revision.take_if(|_| before.auth_revision != after.auth_revision);
        state.leases.take_if(|_| before.leases != after.leases);
    }
    if states.iter().any(|state| state.auth_revision.is_none()) {
        states.iter_mut().for_each(|state| state.auth_revision = None);
    }
    if depth == Depth::Hashes && states.iter().all(|state| state.revision == before.revision) {
        let hashes = try_join_all(members.iter().map(|member| hash_of(member, before.revision))).await?;
        let conditions =
            BTreeSet::from_iter(hashes.iter().map(|hash| hash.as_ref().map(|hash| &hash.conditions)));
        for (state, hash) in states.iter_mut().zip(&hashes).filter(|_| conditions.len() == 1) {
            state.hash = hash.as_ref().map(|hash| hash.value);
        }
    }
    Ok(states)
}

async fn state_of(member: &Store) -> Result<State, MigrateError> {
    Ok(State {
        revision: member.header().await?.revision,
        hash: None,
        auth_revision: member.auth_status().await?.map(|status| status.auth_revision),
        leases: Some(member.leases().await?),
    })
}

struct Hash {
    value: u32,
    /// Only hashes of one minor version and one compacted revision can be compared.
    conditions: String,
}

async fn hash_of(member: &Store, revision: i64) -> Result<Option<Hash>, MigrateError> {
    let response = match member.hash(revision).await {
        // Before 3.6, etcd refuses to hash its compacted revision by number, even if that is the current one.
        Err(MigrateError::Connect(ConnectError::Refused { code: Code::OutOfRange, .. })) => {
            Some(member.hash(0).await?)
                .filter(|now| now.header.is_some_and(|header| header.revision == revision))
        }
        response => Some(response?),
    };
    let version = member.status().await?.version;
    let minor = version.split('.').nth(1).unwrap_or_default();
    Ok(response.map(|response| Hash {
        value: response.hash,
        conditions: format!("{minor} {}", response.compact_revision),
    }))
}

/// The positions of the states that differ from the majority's. Without a majority, that is all of them.
fn odd_ones(states: &[State]) -> Vec<usize> {
    let is_usual = |state: &State| 2 * states.iter().filter(|other| *other == state).count() > states.len();
    states.iter().enumerate().filter(|(_, state)| !is_usual(state)).map(|(place, _)| place).collect()
}

fn describe(State { revision, hash, auth_revision, leases }: &State) -> String {
    let parts = [
        Some(format!("revision {revision}")),
        hash.map(|hash| format!("hash {hash}")),
        auth_revision.map(|revision| format!("auth revision {revision}")),
        leases.as_ref().map(|leases| format!("{} leases", leases.len())),
    ];
    Vec::from_iter(parts.into_iter().flatten()).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_minority_is_named_or_else_everyone() {
        let cases: [(&[u32], &[usize]); 5] = [
            (&[1, 1, 1], &[]),
            (&[2, 1, 1], &[0]),
            (&[1, 2], &[0, 1]),
            (&[1, 2, 3], &[0, 1, 2]),
            (&[1, 2, 1, 3, 1], &[1, 3]),
        ];
        for (hashes, odd) in cases {
            let states =
                Vec::from_iter(hashes.iter().map(|hash| State { hash: Some(*hash), ..State::default() }));
            assert_eq!(odd_ones(&states), odd, "{hashes:?}");
        }
    }
}
