//! The host name that a singleton's pods share, because a program may name its files after it.
//!
//! It changes only if the spec names another. So neither an upgrade of the operator nor a lost status gives a program another name.

use k8s_openapi::api::apps::v1::StatefulSet;

use super::build::has_files;
use crate::crd::RaftCluster;
use crate::crd::singleton::HOSTNAME_ANNOTATION;

/// The value for `status.singleton.hostname`. It comes from the StatefulSet `set`, and from the status while that is recreated.
#[must_use]
pub fn choose(cluster: &RaftCluster, set: Option<&StatefulSet>) -> Option<String> {
    let spec = cluster.spec.singleton.as_ref()?;
    if spec.hostname.is_some() || spec.files.is_none() {
        return spec.hostname.clone();
    }
    let template = set.and_then(|set| Some(&set.spec.as_ref()?.template));
    let live =
        template.filter(|it| it.spec.iter().flat_map(|pod| &pod.containers).any(has_files)).map(|it| {
            let annotations = it.metadata.as_ref().and_then(|metadata| metadata.annotations.as_ref());
            annotations.and_then(|all| all.get(HOSTNAME_ANNOTATION)).cloned().unwrap_or_default()
        });
    let recorded = || {
        let status = cluster.status.as_ref()?.singleton.as_ref()?;
        status.files_owner.as_ref().map(|_| status.hostname.clone().unwrap_or_default())
    };
    live.or_else(recorded).or_else(|| Some(format!("{}-0", cluster.metadata.name.as_ref()?)))
}
