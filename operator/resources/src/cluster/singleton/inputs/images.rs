//! Notices that a tag has moved, from the digests that the kubelets report.
//!
//! Digests have no order, so the one that appears last counts as the newest. Each digest outdates the others only once: a node that
//! keeps a cached image would otherwise have its pod recreated for ever.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;

use super::{containers, started_at};
use crate::cluster::build::SIDECAR;
use crate::cluster::ids::PodId;

/// For each tag. Beyond that, the oldest that no pod has is forgotten.
const MAX_DIGESTS: usize = 16;

/// The images of all pods, by tag.
pub(super) struct Images<'a> {
    tags: BTreeMap<&'a str, Vec<Resolved<'a>>>,
    /// Every container of every wanted pod has its image.
    is_complete: bool,
}

struct Resolved<'a> {
    pod: PodId,
    digest: &'a str,
    started_at: Option<Timestamp>,
}

impl<'a> Images<'a> {
    pub(super) fn of(pods: &BTreeMap<PodId, &'a Pod>, wanted_pods: usize) -> Self {
        let mut images = Self { tags: BTreeMap::new(), is_complete: pods.len() >= wanted_pods };
        for (id, pod) in pods {
            let all = pod
                .spec
                .iter()
                .flat_map(|spec| spec.init_containers.iter().flatten().chain(&spec.containers));
            for container in all.filter(|container| container.name != SIDECAR) {
                let Some(tag) = container.image.as_deref().filter(|image| !image.contains('@')) else {
                    continue;
                };
                let status = containers(pod).find(|it| it.name == container.name && !it.image_id.is_empty());
                images.is_complete &= status.is_some();
                images.tags.entry(tag).or_default().extend(status.map(|status| Resolved {
                    pod: *id,
                    // Nodes may name the repository differently.
                    digest: status.image_id.rsplit('@').next().unwrap_or_default(),
                    started_at: started_at(status),
                }));
            }
        }
        images
    }

    /// The tags that have a digest which is not recorded yet, and for which this pod has another.
    pub(super) fn moved(&self, pod: PodId, recorded: &BTreeMap<String, Vec<String>>) -> Vec<String> {
        let has_moved = |tag: &str, all: &[Resolved<'_>]| {
            let is_new =
                |it: &&Resolved<'_>| !recorded.get(tag).into_iter().flatten().any(|known| known == it.digest);
            // A container without a start time has only just got its image.
            let newest = all.iter().filter(is_new).max_by_key(|it| it.started_at.unwrap_or(Timestamp::MAX));
            newest.is_some_and(|newest| all.iter().any(|it| it.pod == pod && it.digest != newest.digest))
        };
        self.tags.iter().filter(|(tag, all)| has_moved(tag, all)).map(|(tag, _)| (*tag).to_owned()).collect()
    }

    /// The digests to record. Once all pods agree, the others are forgotten, so that a tag can be moved back.
    pub(super) fn record(&self, recorded: &BTreeMap<String, Vec<String>>) -> BTreeMap<String, Vec<String>> {
        let mut next = if self.is_complete { BTreeMap::new() } else { recorded.clone() };
        for (tag, all) in &self.tags {
            let used = BTreeSet::from_iter(all.iter().map(|it| it.digest));
            let is_settled = self.is_complete && used.len() == 1;
            let mut digests = recorded.get(*tag).filter(|_| !is_settled).cloned().unwrap_or_default();
            for digest in &used {
                if !digests.iter().any(|known| known == digest) {
                    digests.push((*digest).to_owned());
                }
            }
            let unused = digests.iter().position(|known| !used.contains(known.as_str()));
            if let Some(oldest) = unused.filter(|_| digests.len() > MAX_DIGESTS) {
                digests.remove(oldest);
            }
            next.insert((*tag).to_owned(), digests);
        }
        next
    }

    /// A tag for which current pods have different images, and those pods.
    pub(super) fn conflict(&self, is_current: impl Fn(PodId) -> bool) -> Option<(&'a str, BTreeSet<PodId>)> {
        self.tags.iter().find_map(|(tag, all)| {
            let current = || all.iter().filter(|it| is_current(it.pod));
            let digests = BTreeSet::from_iter(current().map(|it| it.digest));
            (digests.len() > 1).then(|| (*tag, current().map(|it| it.pod).collect()))
        })
    }
}
