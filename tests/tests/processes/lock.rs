//! Locks and elections on three members: by etcdctl, and by the services of the server, over the loss of the leader.

use std::iter::Cycle;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use std::vec;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures::future::{try_join, try_join_all};
use outrigger_tests::cluster::Cluster;
use outrigger_tests::etcd_cluster::EtcdCluster;
use outrigger_tests::etcd_wire::{
    CampaignRequest, Client, Compare, CompareTarget, KeyValue, PutRequest, RequestOp, RequestUnion,
    TargetUnion, TxnRequest,
};
use outrigger_tests::{binaries, wait};

use super::etcdctl::Etcdctl;
use super::watch;

const WITHIN: Duration = Duration::from_secs(30);
/// Time for one call of a client that goes on with another member then.
const CALL: Duration = Duration::from_secs(3);
const CLIENTS: usize = 8;
/// Changes of the counter before and after each loss.
const ROUND: u64 = 40;

/// etcdctl has recipes of its own: it makes the keys itself, and waits for them.
async fn script(folder: &Path, endpoints: Vec<SocketAddr>) -> Result<()> {
    let ctl = Etcdctl { endpoints };
    ensure!(ctl.said(&["lock", "l", "echo", "alone"]).await? == "alone");
    let start = |name, arguments: &[&str]| watch::etcdctl(folder, name, &ctl.endpoints, arguments);
    let mut owner = start("owner", &["lock", "--ttl=2", "l"])?;
    let owns = async || owner.log().starts_with("l/").then_some(());
    wait::until("the owner's key", WITHIN, owns).await?;
    let waiter = start("waiter", &["lock", "l", "echo", "next"])?;
    let count = ["get", "--prefix", "--keys-only", "l/"];
    let waits = async || (ctl.said(&count).await.ok()?.matches("l/").count() == 2).then_some(());
    wait::until("two keys", WITHIN, waits).await?;
    ensure!(waiter.log().is_empty(), "{}", waiter.log());
    owner.kill()?;
    let owns = async || (waiter.log().trim() == "next").then_some(());
    wait::until("the end of the owner's lease", WITHIN, owns).await?;

    let leader = start("leader", &["elect", "e", "first"])?;
    let leads = async || leader.log().contains("first").then_some(());
    wait::until("a leader", WITHIN, leads).await?;
    let listener = start("listener", &["elect", "--listen", "e"])?;
    let hears = async || listener.log().contains("first").then_some(());
    wait::until("the leader's value", WITHIN, hears).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcdctl_locks_and_elects_with_etcd_as_the_script_expects() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let etcd = EtcdCluster::start(&binaries::etcd()?, &folder.path().join("etcd"), 3).await?;
    script(folder.path(), etcd.endpoints()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcdctl_locks_and_elects_here_as_with_etcd() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(&binaries::outrigger()?, &folder.path().join("here"), 3).await?;
    script(folder.path(), cluster.endpoints()).await
}

/// A client of the Lock service that goes on with the next member when one fails.
struct Owner<'a> {
    /// The member that is asked now.
    member: Client,
    /// All members, over and over.
    next: Cycle<vec::IntoIter<Client>>,
    /// What all owners count, in a key that only the owner of the lock writes.
    counted: &'a AtomicU64,
}

impl<'a> Owner<'a> {
    fn new(endpoints: &[SocketAddr], first: usize, counted: &'a AtomicU64) -> Result<Self> {
        let members = endpoints.iter().map(|at| Client::lazy(*at)).collect::<Result<Vec<_>, _>>()?;
        let mut next = members.into_iter().cycle();
        Ok(Self { member: next.nth(first).context("no member")?, next, counted })
    }

    /// Calls one member after the other until one answers.
    async fn call<T>(
        &mut self,
        what: &str,
        mut call: impl AsyncFnMut(&mut Client) -> Result<T, tonic::Status>,
    ) -> Result<T> {
        wait::until_ok(what, WITHIN, async || {
            let answer = call(&mut self.member).await;
            if answer.is_err()
                && let Some(next) = self.next.next()
            {
                self.member = next;
            }
            answer
        })
        .await
    }

    /// Owns the lock again and again, and counts each time.
    async fn run(mut self, stop: &AtomicBool) -> Result<()> {
        while !stop.load(Ordering::SeqCst) {
            // A lease of its own for each time, so that a release which arrives late is of nobody's lock.
            let lease = self.call("a lease", async |member| member.grant(20, CALL).await).await?;
            let lock = self.call("the lock", async |member| member.lock("l", lease, CALL).await).await?;
            self.count(&lock.key).await?;
            self.call("a release", async |member| member.unlock(lock.key.clone(), CALL).await).await?;
        }
        Ok(())
    }

    async fn read(&mut self, key: &Bytes) -> Result<Option<KeyValue>> {
        let (found, _) = self.call("a read", async |member| member.get(key, false, CALL).await).await?;
        Ok(found)
    }

    /// Writes a higher number, and the revision that created the lock's key.
    ///
    /// Nobody else writes meanwhile, and whoever wrote before has an older lock.
    async fn count(&mut self, lock: &Bytes) -> Result<()> {
        let counter = Bytes::from_static(b"counter");
        let token = self.read(lock).await?.context("the lock's key is gone")?.create_revision;
        let before = self.read(&counter).await?;
        let text = before.as_ref().map_or(Ok("0 0"), |kv| str::from_utf8(&kv.value))?;
        let (number, last) = text.split_once(' ').context("the counter has another form")?;
        let (number, last): (u64, i64) = (number.parse()?, last.parse()?);
        ensure!(last < token, "lock {token} follows {last}, which is not older");
        let value = Bytes::from(format!("{} {token}", number + 1));
        let modified = before.map_or(0, |kv| kv.mod_revision);
        let put = PutRequest { key: counter.clone(), value: value.clone(), ..PutRequest::default() };
        let txn = TxnRequest {
            compare: vec![Compare {
                target: CompareTarget::Mod as i32,
                key: counter.clone(),
                target_union: Some(TargetUnion::ModRevision(modified)),
                ..Compare::default()
            }],
            success: vec![RequestOp { request: Some(RequestUnion::RequestPut(put)) }],
            failure: Vec::new(),
        };
        let written = self.call("a write", async |member| member.txn(txn.clone(), CALL).await).await?;
        // An attempt whose answer was lost may have written it.
        if !written.succeeded && self.read(&counter).await?.is_none_or(|kv| kv.value != value) {
            bail!("somebody else wrote while lock {token} was owned");
        }
        self.counted.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_has_one_owner_at_a_time_over_the_loss_of_leaders() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::start(&binaries::outrigger()?, folder.path(), 3).await?;
    let (counted, stop) = (AtomicU64::new(0), AtomicBool::new(false));
    let endpoints = cluster.endpoints();
    let owners = (0..CLIENTS).map(|first| Owner::new(&endpoints, first, &counted));
    let owners = owners.collect::<Result<Vec<_>>>()?.into_iter().map(|owner| owner.run(&stop));
    let progress = async |what| {
        let goal = counted.load(Ordering::SeqCst) + ROUND;
        let enough = async || (counted.load(Ordering::SeqCst) >= goal).then_some(());
        wait::until(what, WITHIN * 2, enough).await
    };
    let losses = async {
        progress("owners at the start").await?;
        for _ in 0..2 {
            let leader = cluster.leader().await?;
            cluster.kill(leader)?;
            progress("owners without the old leader").await?;
            cluster.spawn(leader)?;
            cluster.serving().await?;
        }
        progress("owners at the end").await?;
        stop.store(true, Ordering::SeqCst);
        Ok(())
    };
    try_join(try_join_all(owners), losses).await?;
    let (counter, _) = cluster.member(0)?.etcd()?.get(&"counter".into(), false, CALL).await?;
    let counter = counter.context("no counter")?;
    let number = str::from_utf8(&counter.value)?.split(' ').next().context("an empty counter")?;
    ensure!(number.parse::<u64>()? == counted.load(Ordering::SeqCst), "{number} of {counted:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoever_waits_follows_an_owner_whose_lease_ends_and_not_one_that_left_the_queue() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(&binaries::outrigger()?, folder.path(), 3).await?;
    let mut clients = (0..3).map(|place| cluster.member(place)?.etcd()).collect::<Result<Vec<_>>>()?;
    let [first, second, third] = &mut clients[..] else { bail!("three members") };
    let mut leases = [0; 3];
    for (lease, ttl) in leases.iter_mut().zip([3, 60, 60]) {
        *lease = first.grant(ttl, CALL).await?;
    }
    let stand = |lease| CampaignRequest { name: "e".into(), lease, value: "v".into() };
    first.lock("l", leases[0], CALL).await?;
    first.campaign(stand(leases[0]), CALL).await?;
    let [left, also_left] = [
        second.lock("l", leases[1], Duration::from_millis(500)).await.map(drop),
        second.campaign(stand(leases[1]), Duration::from_millis(500)).await.map(drop),
    ];
    ensure!(left.is_err() && also_left.is_err(), "they own what somebody else owns");
    let mut other = third.clone();
    let (lock, leader) =
        tokio::try_join!(third.lock("l", leases[2], WITHIN), other.campaign(stand(leases[2]), WITHIN))?;
    let leader = leader.leader.context("no leader's key")?;
    for key in [&lock.key, &leader.key] {
        let (found, _) = second.get(key, false, CALL).await?;
        ensure!(found.is_some_and(|kv| kv.lease == leases[2]), "{key:?} is not of the caller's lease");
    }
    Ok(())
}
