//! Members for tests of whole reconciles.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use outrigger_plan::decide::fixture;
use outrigger_resources::cluster::facts::{Answer, FaultKind, MemberPhase, Report};

/// The response of a member whose pod has the annotation `member`.
pub(super) fn scripted_answer(pod: &Pod, ordinal: u8) -> Option<Answer> {
    let serving = fixture::serving(ordinal, 3);
    let report = match pod.annotations().get("member")?.as_str() {
        "serving" => serving,
        "unsupported" => Report { version: "0.3.0".to_owned(), ..serving },
        "empty" => fixture::empty(ordinal),
        "faulted" => Report { phase: MemberPhase::Faulted, fault_kind: FaultKind::Identity, ..serving },
        _ => return None,
    };
    Some(Answer::Report(Box::new(report)))
}
