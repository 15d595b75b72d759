//! Decides whether the members can take etcd's data, and names the settings to change.

use outrigger_etcd_file::{Found, Needs};
use outrigger_proto::{etcdserverpb as pb, v1};
use outrigger_settings::memory::{KEY_MEMORY_BYTES, needed_for_keyspace};
use outrigger_settings::migrate::Managed;
use outrigger_settings::{MAX_QUOTA_BYTES, MAX_REQUEST_BYTES};

use super::findings::{Findings, quoted};

const MIB: u64 = 1 << 20;

/// A newer etcd may store data that this version would drop.
pub(super) fn source(status: &pb::StatusResponse, findings: &mut Findings) {
    let version = &status.version;
    if !matches!(Vec::from_iter(version.split('.'))[..], ["3", "4" | "5" | "6" | "7", ..]) {
        findings.problem(format!("etcd has the version {version:?}: only 3.4 to 3.7 can be migrated"));
    }
    if status.errors.iter().any(|error| error.contains("CORRUPT")) {
        findings.problem(
            "etcd has a CORRUPT alarm, so its members may differ: replace the corrupt member first"
                .to_owned(),
        );
    }
}

pub(super) fn limits(needs: &Needs, member: &v1::StatusResponse, is_managed: bool, findings: &mut Findings) {
    let set = |field: &str, flag: &str, bytes: u64| {
        let size = bytes.div_ceil(MIB);
        if is_managed {
            format!("set spec.{field} to {size}Mi")
        } else {
            format!("start every member with --{flag} {size}MiB")
        }
    };
    let (limits, quota) = (member.limits.unwrap_or_default(), member.quota_bytes);
    let advised =
        needs.min_quota_bytes.max(2 * needs.keyspace_bytes).next_multiple_of(MIB).min(MAX_QUOTA_BYTES);
    if quota < advised.max(needs.min_quota_bytes) {
        let volume = if is_managed { "spec.storage.size" } else { "the volume" };
        let text = format!(
            "the data needs a quota of {} MiB, and as much again for writes, but it is {} MiB: {}; {volume} then needs {}Mi",
            needs.min_quota_bytes / MIB,
            quota / MIB,
            set("consensus.quota", "quota-bytes", advised),
            4 * advised / MIB + 512
        );
        if quota < needs.min_quota_bytes { findings.problem(text) } else { findings.warn(text) }
    }
    let memory = needed_for_keyspace(
        needs.keyspace_bytes.saturating_sub(needs.stored_bytes) + KEY_MEMORY_BYTES * needs.versions,
    );
    if (1..memory).contains(&limits.memory_bytes) {
        findings.problem(format!(
            "the keys do not fit the memory limit of {} MiB: {} or more",
            limits.memory_bytes / MIB,
            set("sidecar.resources.limits.memory", "memory-limit", memory)
        ));
    }
    if needs.request_bytes >= limits.request_bytes {
        let remedy = if needs.request_bytes < MAX_REQUEST_BYTES {
            set(
                "clients.maxRequestSize",
                "max-request-bytes",
                (needs.request_bytes + MIB / 2).min(MAX_REQUEST_BYTES),
            )
        } else {
            "no setting allows over 16 MiB, so write it in smaller parts".to_owned()
        };
        findings.problem(format!(
            "the request that wrote {} had {} bytes, and the limit is {}: {remedy}",
            quoted(&needs.request_key),
            needs.request_bytes,
            limits.request_bytes
        ));
    }
    // Nested transactions can write more keys than the limit.
    if needs.txn_ops > limits.txn_ops {
        let setting = if is_managed { "spec.clients.maxTxnOps" } else { "--max-txn-ops" };
        findings.warn(format!(
            "one transaction wrote {} keys, and the limit is {}: set {setting} to etcd's --max-txn-ops",
            needs.txn_ops, limits.txn_ops
        ));
    }
}

pub(super) fn users(found: &Found, needs: &Needs, managed: Option<&Managed>, findings: &mut Findings) {
    match (found.has_users, managed.and_then(|managed| managed.auth_enabled)) {
        (true, Some(false)) => findings.problem("etcd has authentication enabled, and the operator would disable it: set spec.auth.enabled to true".to_owned()),
        (false, Some(true)) => findings.warn("etcd has authentication disabled, but spec.auth enables it: clients will need credentials".to_owned()),
        _ => {}
    }
    if let Some(user) = needs.users_without_password.first().filter(|_| found.has_users) {
        let setting = if managed.is_some() {
            "spec.tls.clientCA and spec.tls.clientCertificates"
        } else {
            "--trusted-ca-file and --client-cert-auth"
        };
        findings.warn(format!("users such as {user:?} have no password: their certificates need {setting}"));
    }
    if let Some(Managed { users, .. }) =
        managed.filter(|managed| found.users > 0 && !managed.users.is_empty())
    {
        findings.warn(format!(
            "RaftUsers set the passwords and roles of {users:?}, so those users are not compared"
        ));
    }
}
