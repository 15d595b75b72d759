//! The facts about the application's volumes and about storage classes.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::PodId;

/// The default fits members that have neither application volumes nor storage classes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Volumes {
    /// The pods whose application volumes tie them to a lost node, each with a text that says what a person must decide.
    pub pinned: BTreeMap<PodId, String>,
    /// The pods whose sidecar volume has another storage class than the spec names. Empty until new volumes get that class.
    pub other_class: BTreeSet<PodId>,
}
