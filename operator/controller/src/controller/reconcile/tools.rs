//! The clients and settings that all reconciles share.

use std::sync::Arc;
use std::time::Instant;

use kube::Client;
use outrigger_resources::certificates::Lifetimes;
use outrigger_resources::cluster::build::Settings;

use super::rollout_slots::RolloutSlots;
use crate::controller::leader::owners::Owners;
use crate::controller::objects::events::Teller;
use crate::controller::router::Router;
use crate::controller::users::UserIndex;

/// What every pass uses.
pub(crate) struct Tools {
    pub(crate) client: Client,
    pub(crate) settings: Settings,
    pub(crate) lifetimes: Lifetimes,
    pub(crate) teller: Teller,
    pub(crate) rolls: RolloutSlots,
    pub(crate) owners: Owners,
    pub(crate) users: UserIndex,
    pub(crate) router: Arc<Router>,
    /// Until then, the members' NetworkPolicies may not yet admit the operator's pod.
    pub(crate) admitted_by: Instant,
}
