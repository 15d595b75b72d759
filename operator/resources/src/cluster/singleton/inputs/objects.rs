//! Tells whether a Secret or a ConfigMap has changed for a pod.
//!
//! The status records only resource versions, because a weak password could be guessed from a digest. The digests stay in the operator's
//! memory. Without them, every write counts as a change.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::Timestamp;
use ring::digest::{SHA256, digest};

use super::references::Reference;
use super::{containers, started_at};

/// The resource version that is recorded for a deleted object.
const DELETED: &str = "";

/// The digest of each key's value.
type Data = BTreeMap<String, Vec<u8>>;

/// The objects by their kinds and names, as in `Secret/wiki`; `None` for one that does not exist.
pub type Objects = BTreeMap<String, Option<Object>>;

/// A Secret or a ConfigMap, without its values.
#[derive(Clone, Debug)]
pub struct Object {
    version: String,
    /// The last write that its metadata shows.
    written_at: Option<Timestamp>,
    data: Data,
}

impl Object {
    fn new<'a>(metadata: &ObjectMeta, values: impl Iterator<Item = (&'a String, &'a [u8])>) -> Self {
        let writes = metadata.managed_fields.iter().flatten().filter_map(|entry| entry.time.as_ref());
        Self {
            version: metadata.resource_version.clone().unwrap_or_default(),
            written_at: writes.chain(&metadata.creation_timestamp).map(|time| time.0).max(),
            data: values
                .map(|(key, value)| (key.clone(), digest(&SHA256, value).as_ref().to_vec()))
                .collect(),
        }
    }
}

impl From<Secret> for Object {
    fn from(secret: Secret) -> Self {
        Self::new(
            &secret.metadata,
            secret.data.iter().flatten().map(|(key, value)| (key, value.0.as_slice())),
        )
    }
}

impl From<ConfigMap> for Object {
    fn from(map: ConfigMap) -> Self {
        let texts = map.data.iter().flatten().map(|(key, value)| (key, value.as_bytes()));
        let bytes = map.binary_data.iter().flatten().map(|(key, value)| (key, value.0.as_slice()));
        Self::new(&map.metadata, texts.chain(bytes))
    }
}

/// The data of the recorded versions, by object and version. A deleted object has the data that it had last.
#[derive(Debug, Default)]
pub struct Digests(BTreeMap<(String, String), Data>);

/// The objects as they are now, and as the status records them.
#[derive(Clone, Copy)]
pub(super) struct Versions<'a> {
    pub(super) objects: &'a Objects,
    pub(super) recorded: &'a BTreeMap<String, String>,
}

impl<'a> Versions<'a> {
    /// Whether a new pod would get something else than `pod` may have got. The pod exists, so it may have read any version so far.
    pub(super) fn has_changed(self, reference: &Reference, pod: &Pod, digests: &Digests) -> bool {
        let now = self.object(reference);
        let Some(recorded) = self.recorded.get(&reference.object) else {
            return now.is_some_and(|now| may_have_read_before(pod, reference, now.written_at));
        };
        let known = digests.0.get(&(reference.object.clone(), recorded.clone()));
        let Some(now) = now else { return reference.is_optional && recorded != DELETED };
        let differs = |known: &Data| match &reference.key {
            Some(key) => known.get(key) != now.data.get(key),
            None => *known != now.data,
        };
        now.version != *recorded
            && (known.is_none_or(differs) || (reference.is_optional && recorded == DELETED))
    }

    /// What is missing, if a container with this reference could not start.
    pub(super) fn lacks(self, reference: &Reference) -> Option<String> {
        let Reference { container: _, object, key, is_optional } = reference;
        match (self.object(reference), key) {
            _ if *is_optional => None,
            (None, _) => Some(object.clone()),
            (Some(now), Some(key)) if !now.data.contains_key(key) => {
                Some(format!("the key {key} of {object}"))
            }
            (Some(_), _) => None,
        }
    }

    /// The versions to record. `digests` keeps the earlier ones too, because the write of the status may fail.
    pub(super) fn record(self, digests: &mut Digests) -> BTreeMap<String, String> {
        let (mut versions, mut kept) = (BTreeMap::new(), BTreeMap::new());
        for (name, object) in self.objects {
            let earlier = self.recorded.get(name).map(|version| (name.clone(), version.clone()));
            let known = earlier.as_ref().and_then(|key| digests.0.remove(key));
            let (version, data) = match (object, &earlier) {
                (Some(object), _) => (object.version.clone(), Some(object.data.clone())),
                (None, Some(_)) => (DELETED.to_owned(), known.clone()),
                (None, None) => continue,
            };
            kept.extend(earlier.zip(known));
            kept.extend(data.map(|data| ((name.clone(), version.clone()), data)));
            versions.insert(name.clone(), version);
        }
        digests.0 = kept;
        versions
    }

    fn object(self, reference: &Reference) -> Option<&'a Object> {
        self.objects.get(&reference.object)?.as_ref()
    }
}

/// For an object that has no record: it has just been created, or the pod is from before the operator kept records.
fn may_have_read_before(pod: &Pod, reference: &Reference, written_at: Option<Timestamp>) -> bool {
    let created_at = pod.metadata.creation_timestamp.as_ref().map(|time| time.0);
    // A container waits for an object that it requires. Times have whole seconds.
    let read_at = if reference.is_optional {
        created_at
    } else {
        containers(pod).find(|status| status.name == reference.container).and_then(started_at)
    };
    read_at.is_some_and(|read_at| written_at.is_none_or(|written_at| read_at <= written_at))
}
