//! The replicated membership: roster, address map, tombstones, cluster metadata; only the node applies it, in log order.

pub(crate) mod decide;
pub(crate) mod level;
mod liveness;
pub mod metadata;
pub(crate) mod reconcile;
#[cfg(test)]
mod tests;

use outrigger_mutants::mutant;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;

use crate::error::MembershipRefusal;
use crate::level::Level;
use crate::log::ConfState;
use crate::roster::{RosterEntry, RosterRole, Route};
use crate::types::{ClusterId, Index, MemberId};
pub(crate) use liveness::Liveness;

use crate::wire::{
    AdmitWire, ArbiterWire, FormWire, MembershipOp, MetadataWire, RaiseWire, RosterWire, RouteWire,
};

/// The replicated membership, as of an applied index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The cluster.
    pub cluster: ClusterId,
    /// Admitted names.
    pub roster: BTreeMap<String, RosterRole>,
    /// The address map.
    pub routes: BTreeMap<MemberId, Route>,
    /// Ids of removed members, which are never accepted again.
    pub tombstones: BTreeSet<MemberId>,
    /// The members that run as arbiters. Such a member feeds no replica until it has left this set.
    pub arbiters: BTreeSet<MemberId>,
    /// The cluster's metadata keys.
    pub metadata: BTreeMap<String, Bytes>,
    /// Whether the `Formed` entry is applied.
    pub formed: bool,
    /// The feature level: no command in the log needs a higher one.
    pub level: Level,
    /// Index of the last applied entry that changed roster, configuration or `formed`.
    pub configuration_index: Index,
}

#[derive(Clone, PartialEq, prost::Message)]
struct MembershipWire {
    #[prost(fixed64, tag = "1")]
    cluster: u64,
    #[prost(message, repeated, tag = "2")]
    roster: Vec<RosterWire>,
    #[prost(message, repeated, tag = "3")]
    routes: Vec<RouteWire>,
    #[prost(fixed64, repeated, tag = "4")]
    tombstones: Vec<u64>,
    #[prost(message, repeated, tag = "5")]
    metadata: Vec<MetadataWire>,
    #[prost(bool, tag = "6")]
    formed: bool,
    #[prost(uint64, tag = "7")]
    configuration_index: u64,
    #[prost(uint32, tag = "8")]
    level: u32,
    #[prost(fixed64, repeated, tag = "9")]
    arbiters: Vec<u64>,
}

impl Membership {
    /// The roster as a list.
    #[must_use]
    pub fn roster_entries(&self) -> Vec<RosterEntry> {
        self.roster.iter().map(|(name, role)| RosterEntry { name: name.clone(), role: *role }).collect()
    }

    /// The name under which a member is known.
    #[must_use]
    pub fn name_of(&self, id: MemberId) -> Option<&str> {
        self.routes.get(&id).map(|route| route.name.as_str())
    }

    /// The role that the roster gives a member; `None` if its name is not admitted.
    #[must_use]
    pub fn role_of(&self, id: MemberId) -> Option<RosterRole> {
        self.roster.get(self.name_of(id)?).copied()
    }

    /// The members that have the name: two while one replaces the other.
    pub fn holders<'a>(&'a self, name: &'a str) -> impl Iterator<Item = MemberId> + 'a {
        self.routes.values().filter(move |route| route.name == name).map(|route| route.id)
    }

    pub(crate) fn encode(&self) -> Bytes {
        let wire = MembershipWire {
            cluster: self.cluster.0,
            roster: self.roster_entries().iter().map(RosterWire::from).collect(),
            routes: self.routes.values().map(RouteWire::from).collect(),
            tombstones: self.tombstones.iter().map(|id| id.0).collect(),
            metadata: self
                .metadata
                .iter()
                .map(|(key, value)| MetadataWire { key: key.clone(), value: Some(value.clone()) })
                .collect(),
            formed: self.formed,
            configuration_index: self.configuration_index.0,
            level: self.level.0,
            arbiters: self.arbiters.iter().filter(|_| !mutant!(ArbitersForgotten)).map(|id| id.0).collect(),
        };
        Bytes::from(wire.encode_to_vec())
    }

    /// Decodes; `None` for garbage.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let wire = MembershipWire::decode(bytes).ok()?;
        let metadata = wire.metadata.into_iter().map(|m| (m.key, m.value.unwrap_or_default()));
        Some(Self {
            cluster: ClusterId(wire.cluster),
            roster: wire
                .roster
                .into_iter()
                .map(|entry| (entry.name, RosterRole::from_flag(entry.learner)))
                .collect(),
            routes: wire.routes.into_iter().map(|route| (MemberId(route.id), route.into())).collect(),
            tombstones: wire.tombstones.into_iter().map(MemberId).collect(),
            metadata: metadata.map(|(key, value)| (key, Bytes::copy_from_slice(&value))).collect(),
            formed: wire.formed,
            configuration_index: Index(wire.configuration_index),
            level: Level::from_wire(wire.level),
            arbiters: wire.arbiters.into_iter().map(MemberId).collect(),
        })
    }

    /// Applies a membership entry that is not a conf change. The verdict is the same on every member.
    ///
    /// # Errors
    /// The refusal that the caller gets; nothing changed then.
    pub(crate) fn apply(&mut self, index: Index, op: &MembershipOp) -> Result<(), MembershipRefusal> {
        match op {
            MembershipOp::Admit(AdmitWire { roster, expected }) => {
                if let Some(expected) = expected.map(Index)
                    && expected != self.configuration_index
                {
                    let actual = self.configuration_index;
                    return Err(MembershipRefusal::StaleConfiguration { expected, actual });
                }
                self.roster = roster
                    .iter()
                    .map(|entry| (entry.name.clone(), RosterRole::from_flag(entry.learner)))
                    .collect();
                self.configuration_index = index;
            }
            MembershipOp::Form(FormWire { level }) => {
                if !self.formed {
                    self.formed = true;
                    self.level = Level::from_wire(*level);
                    self.configuration_index = index;
                }
            }
            MembershipOp::Raise(RaiseWire { level }) => self.raise(Level::from_wire(*level)),
            MembershipOp::Announce(route) => self.announce(route.clone().into()),
            MembershipOp::Arbiter(ArbiterWire { id, is_arbiter }) => {
                if *is_arbiter && self.routes.contains_key(&MemberId(*id)) {
                    self.arbiters.insert(MemberId(*id));
                } else {
                    self.arbiters.remove(&MemberId(*id));
                }
            }
            MembershipOp::Metadata(MetadataWire { key, value }) => {
                // Checked again: other metadata may have been applied since the leader accepted the request.
                self.check_metadata(key, value.as_deref())?;
                match value {
                    // Copied, so that a small value does not keep the entry's whole buffer in memory.
                    Some(value) => self.metadata.insert(key.clone(), Bytes::copy_from_slice(value)),
                    None => self.metadata.remove(key),
                };
            }
            // A learner is only valid as the context of a conf change; an entry of its own has no effect.
            MembershipOp::Learner(_) => {}
        }
        Ok(())
    }

    /// Whether this key may have this value, or be deleted; the same on every member.
    ///
    /// # Errors
    /// The refusal that the caller gets.
    pub(crate) fn check_metadata(&self, key: &str, value: Option<&[u8]>) -> Result<(), MembershipRefusal> {
        metadata::check(&self.metadata, key, value, self.level)
    }

    fn raise(&mut self, level: Level) {
        self.level = self.level.max(level);
        // A snapshot of level 0 has no levels in its routes. Every member that is admitted from here on supports this one.
        for route in self.routes.values_mut().filter(|route| route.level == Level::ZERO) {
            route.level = level;
        }
    }

    fn announce(&mut self, route: Route) {
        if let Some(known) = self.routes.get_mut(&route.id)
            && known.name == route.name
            && (route.address_version > known.address_version
                || (route.address_version == known.address_version && route != *known))
        {
            *known = route;
        }
    }

    /// Whether the committed conf change that lets this learner in may be applied; the same on every member.
    ///
    /// # Errors
    /// The refusal that the joiner gets; the change must not be applied then.
    pub(crate) fn check_learner(&self, route: &Route) -> Result<(), MembershipRefusal> {
        if self.tombstones.contains(&route.id) {
            return Err(MembershipRefusal::Tombstoned(route.id));
        }
        if !self.roster.contains_key(&route.name) {
            return Err(MembershipRefusal::NotAdmitted { name: route.name.clone() });
        }
        Ok(())
    }

    /// Takes over the configuration that a conf change led to; `learner` is from the change's context.
    pub(crate) fn reconfigured(
        &mut self,
        index: Index,
        before: &ConfState,
        after: &ConfState,
        learner: Option<Route>,
    ) {
        if let Some(route) = learner
            && after.contains(route.id)
        {
            self.routes.insert(route.id, route);
        }
        // Tombstones come when the joint configuration is left: until then, the leave needs the leaving members' acknowledgement.
        let mut gone: Vec<MemberId> =
            [&before.voters, &before.learners, &before.voters_outgoing, &before.learners_next]
                .into_iter()
                .flatten()
                .copied()
                .filter(|id| !after.contains(*id))
                .collect();
        if mutant!(TombstoneAtEnterJoint) {
            let leaves = |id: &&MemberId| !after.voters.contains(id) && !after.learners.contains(id);
            gone.extend(after.voters_outgoing.iter().filter(leaves));
        }
        for id in gone {
            self.tombstones.insert(id);
            self.routes.remove(&id);
            self.arbiters.remove(&id);
        }
        self.configuration_index = index;
    }
}
