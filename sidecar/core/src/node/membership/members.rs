//! The applied membership and configuration on this member, and the addresses of the other members.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::MembershipRefusal;
use crate::log::ConfState;
use crate::membership::Membership;
use crate::roster::{RosterRole, Route};
use crate::types::{Index, MemberId};
use crate::wire::MembershipOp;

/// Largest number of addresses that are known from handshakes only.
const MAX_HANDSHAKES: usize = 64;

/// See the module.
#[derive(Debug)]
pub(in crate::node) struct Members {
    own: MemberId,
    membership: Arc<Membership>,
    conf_state: Arc<ConfState>,
    /// The learners that the roster never promotes, sorted. Cached, because it is looked up for every message.
    permanent_learners: Vec<MemberId>,
    /// The routes from handshakes; the log's address map may be older.
    handshakes: BTreeMap<MemberId, Route>,
    /// Counts the changes of membership, configuration and routes.
    version: u64,
    /// The newest log index at which a membership change may be; only a leader sets it.
    newest_change: Index,
    /// This member was told that it is removed.
    removed: bool,
}

impl Members {
    pub(in crate::node) fn new(own: MemberId, membership: Membership, conf_state: ConfState) -> Self {
        Self {
            own,
            permanent_learners: permanent_learners(&membership, &conf_state),
            membership: Arc::new(membership),
            conf_state: Arc::new(conf_state),
            handshakes: BTreeMap::new(),
            version: 1,
            newest_change: Index(0),
            removed: false,
        }
    }

    pub(in crate::node) fn membership(&self) -> &Membership {
        &self.membership
    }

    pub(in crate::node) fn conf_state(&self) -> &ConfState {
        &self.conf_state
    }

    /// The membership and the configuration, for the applier.
    pub(in crate::node) fn shared(&self) -> (Arc<Membership>, Arc<ConfState>) {
        (Arc::clone(&self.membership), Arc::clone(&self.conf_state))
    }

    /// Whether the configuration or the address map has this member.
    pub(in crate::node) fn is_known(&self, id: MemberId) -> bool {
        self.conf_state.contains(id) || self.membership.routes.contains_key(&id)
    }

    pub(in crate::node) fn is_permanent_learner(&self, id: MemberId) -> bool {
        self.permanent_learners.binary_search(&id).is_ok()
    }

    /// The routes of the other members: the log's address map, with newer ones from handshakes.
    pub(in crate::node) fn routes(&self) -> Vec<Route> {
        let mut routes = self.membership.routes.clone();
        for (id, route) in &self.handshakes {
            // An id in the map keeps its name: a route with another name is not from that member.
            let is_newer = routes.get(id).is_none_or(|known| {
                route.name == known.name && route.address_version > known.address_version
            });
            if is_newer {
                routes.insert(*id, route.clone());
            }
        }
        routes.remove(&self.own);
        routes.into_values().collect()
    }

    /// A counter that grows with each change of [`Members::routes`].
    pub(in crate::node) fn version(&self) -> u64 {
        self.version + self.membership.configuration_index.0
    }

    /// Records the route of a verified handshake.
    pub(in crate::node) fn greeted(&mut self, route: Route) {
        if self.handshakes.get(&route.id).is_none_or(|known| *known != route) {
            self.handshakes.insert(route.id, route);
            self.version += 1;
        }
        // The ids of strangers and of removed members would add up.
        while self.handshakes.len() > MAX_HANDSHAKES {
            let stranger = self.handshakes.keys().find(|id| !self.conf_state.contains(**id)).copied();
            match stranger {
                Some(id) => self.handshakes.remove(&id),
                None => break,
            };
        }
    }

    /// Applies a committed membership entry. The verdict is the same on every member.
    pub(in crate::node) fn apply(
        &mut self,
        index: Index,
        op: Option<&MembershipOp>,
    ) -> Result<(), MembershipRefusal> {
        let verdict = op.map_or(Ok(()), |op| Arc::make_mut(&mut self.membership).apply(index, op));
        self.changed();
        verdict
    }

    /// Takes over the configuration that a committed conf change led to, and gives its new learners.
    pub(in crate::node) fn reconfigured(
        &mut self,
        index: Index,
        after: ConfState,
        learner: Option<Route>,
    ) -> Vec<MemberId> {
        Arc::make_mut(&mut self.membership).reconfigured(index, &self.conf_state, &after, learner);
        let newcomers = after.learners.iter().copied().filter(|id| !self.conf_state.contains(*id)).collect();
        self.conf_state = Arc::new(after);
        self.changed();
        newcomers
    }

    /// Takes over the membership and the configuration of a leader's snapshot.
    pub(in crate::node) fn install(&mut self, membership: Membership, conf_state: ConfState) {
        self.membership = Arc::new(membership);
        self.conf_state = Arc::new(conf_state);
        self.changed();
    }

    fn changed(&mut self) {
        self.version += 1;
        self.permanent_learners = permanent_learners(&self.membership, &self.conf_state);
    }

    /// Records that there may be a membership change in the log up to this index.
    pub(in crate::node) fn change_proposed(&mut self, last: Index) {
        self.newest_change = last;
    }

    /// Whether a membership change may be in the log that was not handed to the applier yet.
    pub(in crate::node) fn is_change_pending(&self, handed: Index) -> bool {
        self.newest_change > handed
    }

    pub(in crate::node) fn is_removed(&self) -> bool {
        self.removed
    }

    pub(in crate::node) fn remove_own(&mut self) {
        self.removed = true;
    }
}

fn permanent_learners(membership: &Membership, conf_state: &ConfState) -> Vec<MemberId> {
    let is_permanent = |id: &MemberId| membership.role_of(*id) == Some(RosterRole::Learner);
    let mut learners: Vec<MemberId> = conf_state.learners.iter().copied().filter(is_permanent).collect();
    learners.sort_unstable();
    learners
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::ClusterId;

    const OWN: MemberId = MemberId(1);

    fn route(id: u64, name: &str, address_version: u64) -> Route {
        let address = format!("{name}-{address_version}:2380");
        Route { id: MemberId(id), name: name.into(), address, address_version, ..Route::default() }
    }

    /// Members 1 and 2, called a and b, at the first version of their addresses.
    fn members() -> Members {
        let routes = [route(1, "a", 1), route(2, "b", 1)].map(|route| (route.id, route));
        let membership = Membership { cluster: ClusterId(7), routes: routes.into(), ..Membership::default() };
        let conf_state = ConfState { voters: vec![OWN, MemberId(2)], ..ConfState::default() };
        Members::new(OWN, membership, conf_state)
    }

    #[test]
    fn a_handshake_overrides_only_an_older_address_of_the_same_name() {
        for (greeting, dialled) in [
            (route(2, "b", 2), vec![route(2, "b", 2)]),
            (route(2, "b", 0), vec![route(2, "b", 1)]),
            (route(2, "x", 2), vec![route(2, "b", 1)]),
            (route(3, "c", 0), vec![route(2, "b", 1), route(3, "c", 0)]),
            (route(1, "a", 9), vec![route(2, "b", 1)]),
        ] {
            let mut members = members();
            let before = members.version();
            members.greeted(greeting.clone());
            assert_eq!(members.routes(), dialled, "{greeting:?}");
            assert!(members.version() > before);
            let version = members.version();
            members.greeted(greeting);
            assert_eq!(members.version(), version, "nothing new");
        }
    }

    #[test]
    fn strangers_do_not_push_members_out() {
        let mut members = members();
        members.greeted(route(2, "b", 2));
        for id in 100..300 {
            members.greeted(route(id, "x", 1));
        }
        assert_eq!(members.handshakes.len(), MAX_HANDSHAKES);
        assert!(members.routes().contains(&route(2, "b", 2)));
    }

    #[test]
    fn only_learners_that_were_not_there_are_newcomers() {
        let mut members = members();
        let after = ConfState { learners: vec![MemberId(3)], ..members.conf_state().clone() };
        let newcomers = members.reconfigured(Index(5), after.clone(), Some(route(3, "c", 1)));
        assert_eq!(newcomers, [MemberId(3)]);
        assert!(members.is_known(MemberId(3)));
        assert_eq!(members.reconfigured(Index(6), after, None), []);
    }

    #[test]
    fn a_change_is_pending_until_it_is_handed_over() {
        let mut members = members();
        members.change_proposed(Index(8));
        assert!(members.is_change_pending(Index(7)));
        assert!(!members.is_change_pending(Index(8)));
    }
}
