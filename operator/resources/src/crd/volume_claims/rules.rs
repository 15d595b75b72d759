//! The CEL rules for changes of `spec.volumeClaimTemplates`. They are rules of the root, because they read the status.
//!
//! A template for which no volume exists can be changed freely, so that a typo can be corrected.

use kube::core::{Reason, Rule};

use crate::crd::quantity;

const NEW: &str = "self.spec.volumeClaimTemplates";
const OLD: &str = "oldSelf.spec.volumeClaimTemplates";
const HAS_NO_PODS: &str =
    "!has(oldSelf.status) || !has(oldSelf.status.replicas) || oldSelf.status.replicas == 0";
const HIBERNATE: &str = "set spec.hibernated to true and wait until status.replicas is 0";

/// No size is below that of the existing PVCs.
pub(in crate::crd) fn only_grows() -> Rule {
    let provisioned = "self.status.provisionedClaimBytes";
    let size = quantity::value("t.spec.resources.requests.storage");
    // The margin covers rounding: a rule that rejected the operator's own figure would block every write of the status.
    let is_large_enough = format!("{size} * 1.000000001 + 1.0 >= double({provisioned}[t.metadata.name])");
    let rule = format!(
        "!has({NEW}) || !has(self.status) || !has({provisioned}) || \
         {NEW}.all(t, !(t.metadata.name in {provisioned}) || {is_large_enough})"
    );
    forbid(
        rule,
        "spec.volumeClaimTemplates[].spec.resources.requests.storage must not be below the size of the existing PVCs \
         (status.provisionedClaimBytes): volumes cannot shrink, so restore the previous size",
    )
}

/// The names stay while there are pods: the StatefulSet controller stops working if a pod lacks one of its volumes.
pub(in crate::crd) fn same_names() -> Rule {
    let within = |some: &str, all: &str| {
        format!(
            "(!has({some}) || {some}.all(t, has({all}) && {all}.exists(o, o.metadata.name == t.metadata.name)))"
        )
    };
    forbid(
        format!("{HAS_NO_PODS} || ({} && {})", within(NEW, OLD), within(OLD, NEW)),
        &format!(
            "spec.volumeClaimTemplates cannot be added, removed or renamed while there are pods: first {HIBERNATE}; \
             the PVCs of a removed template are kept"
        ),
    )
}

/// These fields of a template's spec stay while it has volumes and there are pods.
pub(in crate::crd) fn unchanged(fields: &[&str]) -> Rule {
    let provisioned = "oldSelf.status.provisionedClaimBytes";
    let is_same = |field: &&str| {
        format!(
            "(has(t.spec.{field}) ? has(o.spec.{field}) && t.spec.{field} == o.spec.{field} : !has(o.spec.{field}))"
        )
    };
    let are_same = fields.iter().map(is_same).collect::<Vec<_>>().join(" && ");
    let rule = format!(
        "{HAS_NO_PODS} || !has({provisioned}) || !has({NEW}) || !has({OLD}) || {NEW}.all(t, !(t.metadata.name in {provisioned}) || \
         {OLD}.all(o, o.metadata.name != t.metadata.name || ({are_same})))"
    );
    forbid(
        rule,
        &format!(
            "spec.volumeClaimTemplates[].spec.{} cannot be changed on existing PVCs: restore the previous value; to change it \
             for new PVCs only, first {HIBERNATE}",
            fields.join(" or ")
        ),
    )
}

fn forbid(rule: String, message: &str) -> Rule {
    Rule::new(rule)
        .message(message)
        .field_path(".spec.volumeClaimTemplates")
        .reason(Reason::FieldValueForbidden)
}
