//! Which singletons use a Secret or a ConfigMap, so that a write of it starts their reconciles at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use kube::runtime::reflector::ObjectRef;
use kube::{Resource, ResourceExt as _};

use crate::controller::objects::watched::Seen;

/// The objects of each cluster, by its namespace and its name.
#[derive(Debug, Default)]
pub(super) struct Readers(Mutex<BTreeMap<(String, String), BTreeSet<String>>>);

impl Readers {
    /// `names` are as in `Secret/wiki`.
    pub(super) fn set(&self, cluster: (String, String), names: BTreeSet<String>) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if names.is_empty() {
            all.remove(&cluster);
        } else {
            all.insert(cluster, names);
        }
    }

    /// The clusters that use an object.
    pub(super) fn of<K: Resource<DynamicType = ()>>(&self, object: &K) -> Vec<ObjectRef<Seen>> {
        let namespace = object.namespace().unwrap_or_default();
        let name = format!("{}/{}", K::kind(&()), object.name_any());
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let near =
            all.range((namespace.clone(), String::new())..).take_while(|((other, _), _)| *other == namespace);
        near.filter(|(_, names)| names.contains(&name))
            .map(|((namespace, cluster), _)| ObjectRef::new(cluster).within(namespace))
            .collect()
    }
}
