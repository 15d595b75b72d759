//! An election in memory, whose leases expire by tokio's clock.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use outrigger_connect::{Asked, ConnectError};
use outrigger_proto::mvccpb::KeyValue;
use tokio::time::{Instant, sleep};
use tonic::Status;

use crate::election::{Election, Entry, Found, Member};

pub(super) const TTL: Duration = Duration::from_secs(5);

pub(super) fn now() -> Duration {
    thread_local!(static START: Instant = Instant::now());
    START.with(Instant::elapsed)
}

#[derive(Default)]
pub(super) struct Cluster {
    /// In the order of their create revisions.
    pub(super) keys: Vec<KeyValue>,
    /// The TTL and the expiry of each lease.
    pub(super) leases: BTreeMap<i64, (Duration, Duration)>,
    revision: i64,
}

impl Cluster {
    /// When the leader's lease expires.
    pub(super) fn expiry(&self) -> Duration {
        self.leases[&self.keys[0].lease].1
    }

    fn next_revision(&mut self) -> i64 {
        self.revision += 1;
        self.revision
    }
}

/// What happens to one candidate's requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Fault {
    #[default]
    None,
    /// They never arrive.
    Stall,
    /// They stall until the candidate turns to another member.
    FrozenMember,
    /// A renewal takes effect at once, and its response takes this long.
    LateRenewal(Duration),
    /// A lease is gone, but its key is not deleted yet.
    ExpiredLease,
    /// The next write of an existing key is applied, but gets no response, and later requests stall.
    LostUpdate,
    /// Only the requests for a new lease stall.
    StalledGrant,
    Denied,
}

/// One candidate's way to the cluster.
#[derive(Clone, Default)]
pub(super) struct Link {
    cluster: Rc<RefCell<Cluster>>,
    pub(super) fault: Rc<Cell<Fault>>,
    /// Other members can be reached, whatever the fault is.
    pub(super) has_relays: Rc<Cell<bool>>,
}

impl Link {
    pub(super) fn another(&self) -> Self {
        Self { cluster: Rc::clone(&self.cluster), ..Self::default() }
    }

    /// The cluster, without the leases that have expired and their keys.
    pub(super) fn cluster(&self) -> RefMut<'_, Cluster> {
        let mut cluster = self.cluster.borrow_mut();
        let Cluster { keys, leases, .. } = &mut *cluster;
        leases.retain(|_, (_, expiry)| now() < *expiry);
        keys.retain(|key| leases.contains_key(&key.lease));
        cluster
    }

    async fn arrive(&self) -> Result<(), Status> {
        if matches!(self.fault.get(), Fault::Stall | Fault::FrozenMember) {
            std::future::pending::<()>().await;
        }
        if self.fault.get() == Fault::Denied {
            return Err(Status::permission_denied("etcdserver: permission denied"));
        }
        Ok(())
    }
}

impl Election for Link {
    type Member = Self;

    async fn connect(&self) -> Result<Asked<Self>, ConnectError> {
        Ok(Asked::new(self.clone(), TTL / 4, "member".to_owned()))
    }

    fn turn_from(&mut self, _: &ConnectError) {
        if self.fault.get() == Fault::FrozenMember {
            self.fault.take();
        }
    }

    fn has_several_members(&self) -> bool {
        true
    }

    async fn find_relays(&mut self, _: &Self, _: i64) -> bool {
        self.has_relays.get()
    }

    async fn renew_through_relay(&self, lease: i64) -> bool {
        self.has_relays.get() && self.another().keep_alive(lease).await.unwrap()
    }
}

impl Member for Link {
    async fn grant(&self, ttl: Duration) -> Result<i64, Status> {
        self.arrive().await?;
        if self.fault.get() == Fault::StalledGrant {
            std::future::pending::<()>().await;
        }
        let mut cluster = self.cluster();
        let id = cluster.next_revision();
        cluster.leases.insert(id, (ttl, now() + ttl));
        Ok(id)
    }

    async fn keep_alive(&self, lease: i64) -> Result<bool, Status> {
        self.arrive().await?;
        if self.fault.get() == Fault::ExpiredLease {
            self.fault.take();
            return Ok(false);
        }
        let is_alive =
            self.cluster().leases.get_mut(&lease).map(|(ttl, expiry)| *expiry = now() + *ttl).is_some();
        if let Fault::LateRenewal(delay) = self.fault.get() {
            sleep(delay).await;
        }
        Ok(is_alive)
    }

    async fn read(&self, own: Option<&str>) -> Result<Found, Status> {
        self.arrive().await?;
        let cluster = self.cluster();
        let own = cluster.keys.iter().find(|found| own.is_some_and(|own| found.key == own)).cloned();
        Ok(Found { own, leader: cluster.keys.first().cloned() })
    }

    async fn enter(
        &self,
        former: Option<&str>,
        key: &str,
        Entry { value, lease }: Entry,
    ) -> Result<(), Status> {
        self.arrive().await?;
        let mut cluster = self.cluster();
        cluster.keys.retain(|found| former.is_none_or(|former| found.key != former));
        let revision = cluster.next_revision();
        let (key, value) = (key.to_owned().into(), value.into());
        cluster.keys.push(KeyValue {
            key,
            value,
            lease,
            create_revision: revision,
            mod_revision: revision,
            version: 1,
        });
        Ok(())
    }

    async fn update(&self, own: &KeyValue, Entry { value, lease }: Entry) -> Result<bool, Status> {
        self.arrive().await?;
        let mod_revision = self.cluster().next_revision();
        let written = KeyValue { value: value.into(), lease, mod_revision, ..own.clone() };
        let is_written = self
            .cluster()
            .keys
            .iter_mut()
            .find(|found| *found == own)
            .map(|found| *found = written)
            .is_some();
        if self.fault.get() == Fault::LostUpdate {
            self.fault.set(Fault::Stall);
        }
        self.arrive().await.map(|()| is_written)
    }

    async fn delete(&self, key: &str) -> Result<(), Status> {
        self.arrive().await?;
        self.cluster().keys.retain(|found| found.key != key);
        Ok(())
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        stream::pending().boxed()
    }
}
