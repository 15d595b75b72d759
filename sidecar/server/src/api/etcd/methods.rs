//! Every method that clients may call, with what serves it and who may call it.
//!
//! `admission` refuses what is not in [`METHODS`]. A new service also needs a variant of [`Service`] and a field of the
//! dispatcher.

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
pub(in crate::api) enum Form {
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
    pub(super) service: Service,
    pub(super) requires: Requires,
}

/// What a caller must present while authentication is enabled, as in etcd. It is checked before the request is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Requires {
    /// Credentials are ignored.
    Nothing,
    /// No credentials, but a token must be valid if there is one.
    NoBadToken,
    /// Nothing to open the stream; each watcher needs read permission.
    PerWatcher,
    /// Any user. The service checks the permissions for the request's keys, and for what else depends on the request.
    User,
    /// A user with the root role.
    Root,
}

const fn unary(path: &'static str, service: Service, requires: Requires) -> Method {
    Method { path, form: Form::Unary, service, requires }
}

const fn server_streaming(path: &'static str, service: Service, requires: Requires) -> Method {
    Method { path, form: Form::ServerStreaming, service, requires }
}

const fn bidirectional(path: &'static str, service: Service, requires: Requires) -> Method {
    Method { path, form: Form::Bidirectional, service, requires }
}

/// Every method of the protocol of etcd 3.7.3, and those of [`Service::Standard`]. The most frequent ones are first.
pub(super) const METHODS: &[Method] = &[
    unary("/etcdserverpb.KV/Range", Service::Kv, Requires::User),
    unary("/etcdserverpb.KV/Put", Service::Kv, Requires::User),
    unary("/etcdserverpb.KV/Txn", Service::Kv, Requires::User),
    unary("/etcdserverpb.KV/DeleteRange", Service::Kv, Requires::User),
    unary("/etcdserverpb.KV/Compact", Service::Kv, Requires::Root),
    server_streaming("/etcdserverpb.KV/RangeStream", Service::Kv, Requires::User),
    bidirectional("/etcdserverpb.Watch/Watch", Service::Watch, Requires::PerWatcher),
    unary("/etcdserverpb.Lease/LeaseGrant", Service::Lease, Requires::User),
    unary("/etcdserverpb.Lease/LeaseRevoke", Service::Lease, Requires::User),
    bidirectional("/etcdserverpb.Lease/LeaseKeepAlive", Service::Lease, Requires::User),
    unary("/etcdserverpb.Lease/LeaseTimeToLive", Service::Lease, Requires::User),
    unary("/etcdserverpb.Lease/LeaseLeases", Service::Lease, Requires::User),
    unary("/etcdserverpb.Cluster/MemberList", Service::Cluster, Requires::User),
    unary("/etcdserverpb.Cluster/MemberAdd", Service::Cluster, Requires::Root),
    unary("/etcdserverpb.Cluster/MemberRemove", Service::Cluster, Requires::Root),
    unary("/etcdserverpb.Cluster/MemberUpdate", Service::Cluster, Requires::Root),
    unary("/etcdserverpb.Cluster/MemberPromote", Service::Cluster, Requires::Root),
    unary("/etcdserverpb.Maintenance/Status", Service::Maintenance, Requires::User),
    unary("/etcdserverpb.Maintenance/Alarm", Service::Maintenance, Requires::User),
    unary("/etcdserverpb.Maintenance/HashKV", Service::Maintenance, Requires::Root),
    unary("/etcdserverpb.Maintenance/MoveLeader", Service::Maintenance, Requires::Root),
    unary("/etcdserverpb.Maintenance/Defragment", Service::Maintenance, Requires::Root),
    unary("/etcdserverpb.Maintenance/Hash", Service::Maintenance, Requires::Root),
    server_streaming("/etcdserverpb.Maintenance/Snapshot", Service::Maintenance, Requires::Root),
    unary("/etcdserverpb.Maintenance/Downgrade", Service::Maintenance, Requires::Root),
    unary("/etcdserverpb.Auth/AuthStatus", Service::Auth, Requires::NoBadToken),
    unary("/etcdserverpb.Auth/Authenticate", Service::Auth, Requires::Nothing),
    unary("/etcdserverpb.Auth/AuthEnable", Service::Auth, Requires::Root),
    unary("/etcdserverpb.Auth/AuthDisable", Service::Auth, Requires::Root),
    unary("/etcdserverpb.Auth/UserAdd", Service::Auth, Requires::Root),
    unary("/etcdserverpb.Auth/UserGet", Service::Auth, Requires::User),
    unary("/etcdserverpb.Auth/UserList", Service::Auth, Requires::Root),
    unary("/etcdserverpb.Auth/UserDelete", Service::Auth, Requires::Root),
    unary("/etcdserverpb.Auth/UserChangePassword", Service::Auth, Requires::Root),
    unary("/etcdserverpb.Auth/UserGrantRole", Service::Auth, Requires::Root),
    unary("/etcdserverpb.Auth/UserRevokeRole", Service::Auth, Requires::Root),
    unary("/etcdserverpb.Auth/RoleAdd", Service::Auth, Requires::Root),
    unary("/etcdserverpb.Auth/RoleGet", Service::Auth, Requires::User),
    unary("/etcdserverpb.Auth/RoleList", Service::Auth, Requires::Root),
    unary("/etcdserverpb.Auth/RoleDelete", Service::Auth, Requires::Root),
    unary("/etcdserverpb.Auth/RoleGrantPermission", Service::Auth, Requires::Root),
    unary("/etcdserverpb.Auth/RoleRevokePermission", Service::Auth, Requires::Root),
    unary("/v3lockpb.Lock/Lock", Service::Lock, Requires::User),
    unary("/v3lockpb.Lock/Unlock", Service::Lock, Requires::User),
    unary("/v3electionpb.Election/Campaign", Service::Election, Requires::User),
    unary("/v3electionpb.Election/Proclaim", Service::Election, Requires::User),
    unary("/v3electionpb.Election/Leader", Service::Election, Requires::User),
    server_streaming("/v3electionpb.Election/Observe", Service::Election, Requires::User),
    unary("/v3electionpb.Election/Resign", Service::Election, Requires::User),
    unary("/grpc.health.v1.Health/Check", Service::Standard, Requires::Nothing),
    server_streaming("/grpc.health.v1.Health/Watch", Service::Standard, Requires::Nothing),
    bidirectional(
        "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        Service::Standard,
        Requires::Nothing,
    ),
    bidirectional(
        "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
        Service::Standard,
        Requires::Nothing,
    ),
];

/// The method's index in [`METHODS`]; for an unknown path the first index that is free.
pub(super) fn slot(path: &str) -> usize {
    METHODS.iter().position(|method| method.path == path).unwrap_or(METHODS.len())
}

/// The label of a method's answers in the metrics.
///
/// Unknown methods share one, and so do those of [`Service::Standard`], whose names are not unique.
pub(super) fn label(slot: usize) -> &'static str {
    match METHODS.get(slot) {
        Some(Method { service: Service::Standard, .. }) | None => "other",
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
            .filter(|method| method.service != Service::Standard)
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
        for shared in ["/grpc.health.v1.Health/Watch", "/etcdserverpb.KV/New"] {
            assert_eq!(label(slot(shared)), "other");
        }
        let mut own: Vec<&str> = (0..METHODS.len()).map(label).filter(|label| *label != "other").collect();
        let count = own.len();
        own.sort_unstable();
        own.dedup();
        assert_eq!(own.len(), count);
    }
}
