//! The Secrets that certificates are kept in: the authority's, for the operator alone, and the members', which their pods mount.
//!
//! All pods share one Secret, because they share one template. It is mounted as a whole: single files of a Secret would not be updated in a
//! running pod.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;

use super::meta;
use crate::cluster::validate::Wanted;

/// A Secret with these files.
#[must_use]
pub fn secret(
    wanted: &Wanted,
    owner: &OwnerReference,
    name: String,
    files: &BTreeMap<String, String>,
) -> Secret {
    let data = files.iter().map(|(file, text)| (file.clone(), ByteString(text.clone().into_bytes())));
    Secret {
        metadata: meta(wanted, owner, name),
        data: Some(data.collect()),
        type_: Some("Opaque".to_owned()),
        ..Secret::default()
    }
}
