//! Every method that clients may call, with what serves it.
//!
//! The dispatcher refuses what is not in [`METHODS`]. To serve a method, name its service in its row. A new service also
//! needs a variant of [`Service`] and a field of the dispatcher.

use tonic::Status;

/// What serves a method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Service {
    Kv,
    Watch,
    Lease,
    Cluster,
    Maintenance,
    Auth,
    Lock,
    Election,
    /// gRPC's own services, which are not part of etcd's protocol: health and reflection.
    Standard,
}

/// How many messages a call has in each direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// One request, one answer.
    Unary,
    /// One request, many answers.
    ServerStreaming,
    /// Many requests, many answers.
    Bidirectional,
}

/// A method of the client port.
#[derive(Debug)]
pub(super) struct Method {
    /// The path of its calls: `/package.Service/Name`.
    pub(super) path: &'static str,
    pub(super) form: Form,
    /// For a method that is not served: what to do instead.
    pub(super) service: Result<Service, &'static str>,
}

const fn unary(path: &'static str, service: Result<Service, &'static str>) -> Method {
    Method { path, form: Form::Unary, service }
}

const fn server_streaming(path: &'static str, service: Result<Service, &'static str>) -> Method {
    Method { path, form: Form::ServerStreaming, service }
}

const fn bidirectional(path: &'static str, service: Result<Service, &'static str>) -> Method {
    Method { path, form: Form::Bidirectional, service }
}

const NO_USERS: Result<Service, &str> =
    Err("users and roles are not served yet: every client may do everything");

/// Every method of the protocol of etcd 3.7.3, and those of [`Service::Standard`]. The most frequent ones are first.
pub(super) const METHODS: &[Method] = &[
    unary("/etcdserverpb.KV/Range", Ok(Service::Kv)),
    unary("/etcdserverpb.KV/Put", Ok(Service::Kv)),
    unary("/etcdserverpb.KV/Txn", Ok(Service::Kv)),
    unary("/etcdserverpb.KV/DeleteRange", Ok(Service::Kv)),
    unary("/etcdserverpb.KV/Compact", Ok(Service::Kv)),
    server_streaming("/etcdserverpb.KV/RangeStream", Ok(Service::Kv)),
    bidirectional("/etcdserverpb.Watch/Watch", Ok(Service::Watch)),
    unary("/etcdserverpb.Lease/LeaseGrant", Ok(Service::Lease)),
    unary("/etcdserverpb.Lease/LeaseRevoke", Ok(Service::Lease)),
    bidirectional("/etcdserverpb.Lease/LeaseKeepAlive", Ok(Service::Lease)),
    unary("/etcdserverpb.Lease/LeaseTimeToLive", Ok(Service::Lease)),
    unary("/etcdserverpb.Lease/LeaseLeases", Ok(Service::Lease)),
    unary("/etcdserverpb.Cluster/MemberList", Ok(Service::Cluster)),
    unary("/etcdserverpb.Cluster/MemberAdd", Ok(Service::Cluster)),
    unary("/etcdserverpb.Cluster/MemberRemove", Ok(Service::Cluster)),
    unary("/etcdserverpb.Cluster/MemberUpdate", Ok(Service::Cluster)),
    unary("/etcdserverpb.Cluster/MemberPromote", Ok(Service::Cluster)),
    unary("/etcdserverpb.Maintenance/Status", Ok(Service::Maintenance)),
    unary("/etcdserverpb.Maintenance/Alarm", Ok(Service::Maintenance)),
    unary("/etcdserverpb.Maintenance/HashKV", Ok(Service::Maintenance)),
    unary("/etcdserverpb.Maintenance/MoveLeader", Ok(Service::Maintenance)),
    unary("/etcdserverpb.Maintenance/Defragment", Ok(Service::Maintenance)),
    unary("/etcdserverpb.Maintenance/Hash", Ok(Service::Maintenance)),
    server_streaming("/etcdserverpb.Maintenance/Snapshot", Ok(Service::Maintenance)),
    unary("/etcdserverpb.Maintenance/Downgrade", Ok(Service::Maintenance)),
    unary("/etcdserverpb.Auth/AuthStatus", Ok(Service::Auth)),
    unary("/etcdserverpb.Auth/Authenticate", Ok(Service::Auth)),
    unary("/etcdserverpb.Auth/AuthEnable", NO_USERS),
    unary("/etcdserverpb.Auth/AuthDisable", NO_USERS),
    unary("/etcdserverpb.Auth/UserAdd", NO_USERS),
    unary("/etcdserverpb.Auth/UserGet", NO_USERS),
    unary("/etcdserverpb.Auth/UserList", NO_USERS),
    unary("/etcdserverpb.Auth/UserDelete", NO_USERS),
    unary("/etcdserverpb.Auth/UserChangePassword", NO_USERS),
    unary("/etcdserverpb.Auth/UserGrantRole", NO_USERS),
    unary("/etcdserverpb.Auth/UserRevokeRole", NO_USERS),
    unary("/etcdserverpb.Auth/RoleAdd", NO_USERS),
    unary("/etcdserverpb.Auth/RoleGet", NO_USERS),
    unary("/etcdserverpb.Auth/RoleList", NO_USERS),
    unary("/etcdserverpb.Auth/RoleDelete", NO_USERS),
    unary("/etcdserverpb.Auth/RoleGrantPermission", NO_USERS),
    unary("/etcdserverpb.Auth/RoleRevokePermission", NO_USERS),
    unary("/v3lockpb.Lock/Lock", Ok(Service::Lock)),
    unary("/v3lockpb.Lock/Unlock", Ok(Service::Lock)),
    unary("/v3electionpb.Election/Campaign", Ok(Service::Election)),
    unary("/v3electionpb.Election/Proclaim", Ok(Service::Election)),
    unary("/v3electionpb.Election/Leader", Ok(Service::Election)),
    server_streaming("/v3electionpb.Election/Observe", Ok(Service::Election)),
    unary("/v3electionpb.Election/Resign", Ok(Service::Election)),
    unary("/grpc.health.v1.Health/Check", Ok(Service::Standard)),
    server_streaming("/grpc.health.v1.Health/Watch", Ok(Service::Standard)),
    bidirectional("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", Ok(Service::Standard)),
    bidirectional("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", Ok(Service::Standard)),
];

/// The method's index in [`METHODS`]; for an unknown path the first index that is free.
pub(super) fn slot(path: &str) -> usize {
    METHODS.iter().position(|method| method.path == path).unwrap_or(METHODS.len())
}

/// The label of a method's answers in the metrics.
///
/// Methods that are not served share one, and so do those of [`Service::Standard`], whose names are not unique.
pub(super) fn label(slot: usize) -> &'static str {
    match METHODS.get(slot) {
        Some(Method { service: Ok(Service::Standard) | Err(_), .. }) | None => "other",
        Some(Method { path, .. }) => path.rsplit('/').next().unwrap_or(path),
    }
}

/// The refusal of a call that nothing serves; `instead` says what to do.
pub(super) fn not_served(path: &str, instead: &str) -> Status {
    Status::unimplemented(format!(
        "etcdserver: {} is not served by outrigger {}: {instead}",
        path.trim_start_matches('/'),
        env!("CARGO_PKG_VERSION")
    ))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use outrigger_proto::ETCD_DESCRIPTORS;
    use prost::Message as _;
    use prost_types::FileDescriptorSet;

    use super::*;

    #[test]
    fn every_method_of_the_protocol_is_in_the_table_with_its_form() {
        let mut protocol = BTreeMap::new();
        for file in FileDescriptorSet::decode(ETCD_DESCRIPTORS).unwrap().file {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    protocol.insert(path, (method.client_streaming(), method.server_streaming()));
                }
            }
        }
        let table: BTreeMap<String, (bool, bool)> = METHODS
            .iter()
            .filter(|method| method.service != Ok(Service::Standard))
            .map(|method| {
                let is_streaming = (method.form == Form::Bidirectional, method.form != Form::Unary);
                (method.path.to_owned(), is_streaming)
            })
            .collect();
        assert_eq!(table, protocol);
    }

    #[test]
    fn served_methods_have_a_label_of_their_own() {
        assert_eq!(label(slot("/etcdserverpb.KV/Put")), "Put");
        for shared in ["/etcdserverpb.Auth/UserAdd", "/grpc.health.v1.Health/Watch", "/etcdserverpb.KV/New"] {
            assert_eq!(label(slot(shared)), "other");
        }
        let mut own: Vec<&str> = (0..METHODS.len()).map(label).filter(|label| *label != "other").collect();
        let count = own.len();
        own.sort_unstable();
        own.dedup();
        assert_eq!(own.len(), count);
    }
}
