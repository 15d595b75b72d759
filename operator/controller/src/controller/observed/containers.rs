//! Why containers of members do not run, or ended a short time ago, and whether the sidecar is given the memory that it needs.
//!
//! Both are read from the live pods, because a LimitRange of the namespace may add limits that no spec names.

use k8s_openapi::api::core::v1::{Container, Pod as KubePod};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use outrigger_resources::cluster::build::{SIDECAR, has_files};
use outrigger_resources::cluster::in_place::{Restart, patched_at, was_replaced};
use outrigger_resources::cluster::status::Findings;
use outrigger_resources::crd::conditions::{self, Reason, Verdict};
use outrigger_resources::crd::quantity::bytes;
use outrigger_settings::flags::{self, Setting};
use outrigger_settings::memory::{
    ClientLimits, data_bytes, needed_bytes, needed_for_files, needed_for_keyspace,
};

use super::observe::Observed;
use super::pod_status::{ended, statuses, waiting};

/// How long a patched sidecar may take to start before it counts as failing without an Event.
const STARTS_WITHIN: SignedDuration = SignedDuration::from_mins(1);
/// The keyspace's memory is rounded up to this, which is what the lowest limit has room for.
const KEYSPACE_STEP_BYTES: u64 = 4 << 20;

/// What is wrong with a container.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Trouble {
    text: String,
    out_of_memory: bool,
}

/// Finds what is wrong with the members' containers, for their rows and for the conditions.
///
/// `keyspace_bytes` is the most memory that a member reports for its keyspace.
pub(crate) fn find(findings: &mut Findings, observed: &[&Observed], keyspace_bytes: u64, now: Timestamp) {
    let mut troubles = Vec::new();
    let mut out_of_memory = false;
    let mut small = Vec::new();
    for (observed, (ordinal, pod)) in
        observed.iter().flat_map(|set| set.pods.iter().map(move |pod| (set, pod)))
    {
        let name = pod.name_any();
        small.extend(too_small(pod, keyspace_bytes).map(|said| format!("{name}: {said}")));
        let event = observed.kubelet_messages.get(ordinal).map(String::as_str);
        let warning = observed.restart_warnings.get(ordinal).map(String::as_str);
        let Some(trouble) = with_warning(trouble(pod, event, now), warning) else { continue };
        out_of_memory |= trouble.out_of_memory;
        troubles.push(format!("{name}: {}", trouble.text));
        findings.add_member_problem(name, trouble.text);
    }
    let failing = (!troubles.is_empty()).then(|| {
        let message = troubles.join("; ");
        if out_of_memory {
            Verdict::yes(Reason::OutOfMemory, message)
        } else {
            Verdict::yes(Reason::ContainerFailed, message)
        }
    });
    findings.set(conditions::CONTAINERS_FAILING, failing);
    let undersized = (!small.is_empty()).then(|| {
        let fix = "it may be OOM-killed under load, or refuse writes as the data grows: raise spec.sidecar.resources.limits.memory, without which a LimitRange of the \
                   namespace may give less";
        Verdict::yes(Reason::MemoryLimit, format!("{}; {fix}", small.join("; ")))
    });
    findings.set(conditions::UNDERSIZED, undersized);
}

/// Appends the warning about the kubelet, which also applies to a container that exited without an error.
fn with_warning(trouble: Option<Trouble>, warning: Option<&str>) -> Option<Trouble> {
    let Some(warning) = warning else { return trouble };
    Some(match trouble {
        Some(Trouble { text, out_of_memory }) => {
            Trouble { text: format!("{text}; {warning}"), out_of_memory }
        }
        None => Trouble { text: warning.to_owned(), out_of_memory: false },
    })
}

/// What is wrong with the first container that does not run or ended a short time ago.
fn trouble(pod: &KubePod, event: Option<&str>, now: Timestamp) -> Option<Trouble> {
    if pod.metadata.deletion_timestamp.is_some() {
        return None;
    }
    let end = statuses(pod)
        .filter(|status| !was_replaced(pod, status))
        .find_map(|status| Some((status, ended(status, now)?)));
    let Some((status, end)) = end else {
        let text = waiting(pod).or_else(|| not_restarted(pod, event, now))?;
        return Some(Trouble { text, out_of_memory: false });
    };
    let name = &status.name;
    let out_of_memory = end.reason.as_deref() == Some("OOMKilled");
    let text = if out_of_memory {
        let limit = container(pod, name).and_then(memory_limit);
        let limit = limit.map_or_else(
            || "it has no limit: its node had none left".to_owned(),
            |limit| format!("its limit is {limit}"),
        );
        format!("container {name} ran out of memory (OOMKilled; {limit})")
    } else {
        let why = event.or(end.reason.as_deref()).unwrap_or("no reason is known");
        format!("container {name} terminated with exit code {} ({why})", end.exit_code)
    };
    Some(Trouble { text, out_of_memory })
}

/// Why the sidecar does not run after its image was patched.
///
/// While the kubelet fails to pull an init container's new image, the status only shows that the old container has completed.
fn not_restarted(pod: &KubePod, event: Option<&str>, now: Timestamp) -> Option<String> {
    Restart::of(pod, now).filter(|restart| *restart == Restart::Stopped)?;
    let is_late = patched_at(pod).is_none_or(|at| now.duration_since(at) >= STARTS_WITHIN);
    let why = event.or(is_late.then_some("see the pod's Events"))?;
    Some(format!("container {SIDECAR} has not started with its new image: {why}"))
}

/// A message if the sidecar's memory limit is too low for its data and the client limits that its pod sets.
fn too_small(pod: &KubePod, keyspace_bytes: u64) -> Option<String> {
    let sidecar = container(pod, SIDECAR)?;
    let Some(limit) = memory_limit(sidecar) else { return shared_limit(pod) };
    let value = |setting: Setting| {
        let flag = sidecar.args.iter().flatten().find_map(|argument| setting.value_in(argument));
        let variable = sidecar.env.iter().flatten().find(|variable| variable.name == setting.variable);
        flag.or_else(|| variable?.value.as_deref())?.parse().ok()
    };
    let (limit_bytes, application) = (bytes(limit)?, value(flags::APP_LIMIT_BYTES));
    let worst_case = needed_bytes(value(flags::QUOTA_BYTES)?, application);
    // Below the worst case, the sidecar lowers its buffers and its default client limits to fit.
    let (data, cause) = if limit_bytes < worst_case {
        // Rounded, so that the message does not change with every write.
        let keyspace = keyspace_bytes.div_ceil(KEYSPACE_STEP_BYTES).saturating_mul(KEYSPACE_STEP_BYTES);
        let stores_files = pod.spec.iter().flat_map(|spec| &spec.containers).any(has_files);
        let needed = if stores_files { needed_for_files(keyspace) } else { needed_for_keyspace(keyspace) };
        (needed.saturating_add(data_bytes(0, application)), "data")
    } else {
        (worst_case, "quota")
    };
    let connections = value(flags::MAX_CLIENT_CONNECTIONS).unwrap_or(ClientLimits::COVERED.connections);
    let watch_streams = value(flags::MAX_WATCH_STREAMS).unwrap_or(ClientLimits::COVERED.watch_streams);
    let clients = ClientLimits { connections, watch_streams }.extra_bytes();
    let needed = data.saturating_add(clients);
    (limit_bytes < needed).then(|| {
        let limits = format!(", {connections} connections and {watch_streams} watch streams (spec.clients)");
        format!(
            "the sidecar's memory limit is {limit}, and it may need {}Mi with its {cause}{}",
            needed.div_ceil(1 << 20),
            if clients > 0 { limits.as_str() } else { "" }
        )
    })
}

/// A message if a sidecar without a memory limit shares the pod's with an application. The kubelet gives it that limit as its own.
fn shared_limit(pod: &KubePod) -> Option<String> {
    let spec = pod.spec.as_ref()?;
    let limit = &spec.resources.as_ref()?.limits.as_ref()?.get("memory")?.0;
    let has_application = spec.containers.iter().any(|container| container.name != SIDECAR);
    has_application.then(|| {
        format!("the sidecar has no memory limit of its own, and sizes itself for the whole pod's {limit}")
    })
}

fn container<'a>(pod: &'a KubePod, name: &str) -> Option<&'a Container> {
    let spec = pod.spec.as_ref()?;
    spec.init_containers.iter().flatten().chain(&spec.containers).find(|container| container.name == name)
}

fn memory_limit(of: &Container) -> Option<&str> {
    Some(of.resources.as_ref()?.limits.as_ref()?.get("memory")?.0.as_str())
}

#[cfg(test)]
mod tests;
