//! The paths of the JSON API and their gRPC methods.

use std::collections::HashMap;
use std::sync::LazyLock;

use outrigger_proto::ETCD_DESCRIPTORS;
use prost_reflect::{DescriptorPool, MessageDescriptor};
use tonic::codegen::http::Uri;

use crate::api::etcd::methods::Form;
use crate::api::etcd::settings::GatewaySettings;

/// Each path below `/v3/` with its service and method, from the `google.api.http` options of etcd 3.7.3.
const PATHS: &[(&str, &str, &str)] = &[
    ("kv/range", "etcdserverpb.KV", "Range"),
    ("kv/put", "etcdserverpb.KV", "Put"),
    ("kv/deleterange", "etcdserverpb.KV", "DeleteRange"),
    ("kv/txn", "etcdserverpb.KV", "Txn"),
    ("kv/compaction", "etcdserverpb.KV", "Compact"),
    ("watch", "etcdserverpb.Watch", "Watch"),
    ("lease/grant", "etcdserverpb.Lease", "LeaseGrant"),
    ("lease/revoke", "etcdserverpb.Lease", "LeaseRevoke"),
    ("kv/lease/revoke", "etcdserverpb.Lease", "LeaseRevoke"),
    ("lease/keepalive", "etcdserverpb.Lease", "LeaseKeepAlive"),
    ("lease/timetolive", "etcdserverpb.Lease", "LeaseTimeToLive"),
    ("kv/lease/timetolive", "etcdserverpb.Lease", "LeaseTimeToLive"),
    ("lease/leases", "etcdserverpb.Lease", "LeaseLeases"),
    ("kv/lease/leases", "etcdserverpb.Lease", "LeaseLeases"),
    ("cluster/member/add", "etcdserverpb.Cluster", "MemberAdd"),
    ("cluster/member/remove", "etcdserverpb.Cluster", "MemberRemove"),
    ("cluster/member/update", "etcdserverpb.Cluster", "MemberUpdate"),
    ("cluster/member/list", "etcdserverpb.Cluster", "MemberList"),
    ("cluster/member/promote", "etcdserverpb.Cluster", "MemberPromote"),
    ("maintenance/alarm", "etcdserverpb.Maintenance", "Alarm"),
    ("maintenance/status", "etcdserverpb.Maintenance", "Status"),
    ("maintenance/defragment", "etcdserverpb.Maintenance", "Defragment"),
    ("maintenance/hash", "etcdserverpb.Maintenance", "Hash"),
    ("maintenance/hashkv", "etcdserverpb.Maintenance", "HashKV"),
    ("maintenance/snapshot", "etcdserverpb.Maintenance", "Snapshot"),
    ("maintenance/transfer-leadership", "etcdserverpb.Maintenance", "MoveLeader"),
    ("maintenance/downgrade", "etcdserverpb.Maintenance", "Downgrade"),
    ("auth/enable", "etcdserverpb.Auth", "AuthEnable"),
    ("auth/disable", "etcdserverpb.Auth", "AuthDisable"),
    ("auth/status", "etcdserverpb.Auth", "AuthStatus"),
    ("auth/authenticate", "etcdserverpb.Auth", "Authenticate"),
    ("auth/user/add", "etcdserverpb.Auth", "UserAdd"),
    ("auth/user/get", "etcdserverpb.Auth", "UserGet"),
    ("auth/user/list", "etcdserverpb.Auth", "UserList"),
    ("auth/user/delete", "etcdserverpb.Auth", "UserDelete"),
    ("auth/user/changepw", "etcdserverpb.Auth", "UserChangePassword"),
    ("auth/user/grant", "etcdserverpb.Auth", "UserGrantRole"),
    ("auth/user/revoke", "etcdserverpb.Auth", "UserRevokeRole"),
    ("auth/role/add", "etcdserverpb.Auth", "RoleAdd"),
    ("auth/role/get", "etcdserverpb.Auth", "RoleGet"),
    ("auth/role/list", "etcdserverpb.Auth", "RoleList"),
    ("auth/role/delete", "etcdserverpb.Auth", "RoleDelete"),
    ("auth/role/grant", "etcdserverpb.Auth", "RoleGrantPermission"),
    ("auth/role/revoke", "etcdserverpb.Auth", "RoleRevokePermission"),
    ("lock/lock", "v3lockpb.Lock", "Lock"),
    ("lock/unlock", "v3lockpb.Lock", "Unlock"),
    ("election/campaign", "v3electionpb.Election", "Campaign"),
    ("election/proclaim", "v3electionpb.Election", "Proclaim"),
    ("election/leader", "v3electionpb.Election", "Leader"),
    ("election/observe", "v3electionpb.Election", "Observe"),
    ("election/resign", "v3electionpb.Election", "Resign"),
];

static ROUTES: LazyLock<HashMap<&str, Route>> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(ETCD_DESCRIPTORS).unwrap_or_else(|error| {
        tracing::error!(%error, "the protobuf descriptors are invalid: the JSON API is not served");
        DescriptorPool::new()
    });
    PATHS
        .iter()
        .filter_map(|(path, service, method)| Some((*path, Route::new(&pool, service, method)?)))
        .collect()
});

/// A gRPC method.
#[derive(Debug)]
pub(super) struct Route {
    pub(super) grpc_uri: Uri,
    pub(super) form: Form,
    pub(super) request: MessageDescriptor,
    pub(super) response: MessageDescriptor,
}

impl Route {
    fn new(pool: &DescriptorPool, service: &str, name: &str) -> Option<Self> {
        let method = pool.get_service_by_name(service)?.methods().find(|method| method.name() == name)?;
        let form = match (method.is_client_streaming(), method.is_server_streaming()) {
            (true, _) => Form::Bidirectional,
            (false, true) => Form::ServerStreaming,
            (false, false) => Form::Unary,
        };
        let grpc_uri = format!("/{service}/{name}").parse().ok()?;
        Some(Self { grpc_uri, form, request: method.input(), response: method.output() })
    }
}

/// The result of routing a path.
#[derive(Debug)]
pub(super) enum Target {
    Api(&'static Route),
    /// A path below `/v3/` without a method.
    UnknownApi,
    /// The location of a path that is not canonical.
    Redirect(String),
    /// A path outside the JSON API.
    Other,
}

/// The route of a path below `/v3/`.
pub(super) fn get(path: &str) -> Option<&'static Route> {
    ROUTES.get(path)
}

pub(super) fn find(uri: &Uri, settings: &GatewaySettings) -> Target {
    let path = uri.path();
    let below =
        path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/")).filter(|_| !settings.is_disabled);
    if let Some(route) = below.and_then(get) {
        return Target::Api(route);
    }
    let mut location =
        if path == "/v3" && !settings.is_disabled { "/v3/".to_owned() } else { canonical(path) };
    if location == path {
        return if below.is_some() { Target::UnknownApi } else { Target::Other };
    }
    if let Some(query) = uri.query() {
        location.extend(["?", query]);
    }
    // A browser would read `/\host` as another server.
    Target::Redirect(location.replace('\\', "%5C"))
}

/// The path without empty segments, `.` and `..`, as Go's HTTP server cleans it.
fn canonical(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => segments.truncate(segments.len().saturating_sub(1)),
            _ => segments.push(segment),
        }
    }
    let end = if path.ends_with('/') && !segments.is_empty() { "/" } else { "" };
    format!("/{}{end}", segments.join("/"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_method_of_the_protocol_has_a_route_except_range_stream() {
        assert_eq!(ROUTES.len(), PATHS.len());
        let mut methods = BTreeSet::new();
        for service in DescriptorPool::decode(ETCD_DESCRIPTORS).unwrap().services() {
            methods.extend(
                service.methods().map(|method| format!("/{}/{}", service.full_name(), method.name())),
            );
        }
        let routed: BTreeSet<String> = ROUTES.values().map(|route| route.grpc_uri.to_string()).collect();
        assert_eq!(methods.difference(&routed).collect::<Vec<_>>(), ["/etcdserverpb.KV/RangeStream"]);
    }

    #[test]
    fn paths_lead_where_they_do_in_etcd() {
        let found = |path: &str, is_disabled| match find(
            &path.parse().unwrap(),
            &GatewaySettings { is_disabled, ..Default::default() },
        ) {
            Target::Api(route) => route.grpc_uri.to_string(),
            Target::Redirect(location) => format!("to {location}"),
            other @ (Target::UnknownApi | Target::Other) => format!("{other:?}"),
        };
        for (path, expected) in [
            ("/v3/kv/put?x=1", "/etcdserverpb.KV/Put"),
            ("/v3beta/kv/lease/revoke", "/etcdserverpb.Lease/LeaseRevoke"),
            ("/v3/kv/put/", "UnknownApi"),
            ("/v3/", "UnknownApi"),
            ("/v3alpha/kv/put", "Other"),
            ("/", "Other"),
            ("/v3", "to /v3/"),
            ("/v3//kv/./x/../put?x=1", "to /v3/kv/put?x=1"),
            ("//example.com/", "to /example.com/"),
            ("//\\example.com", "to /%5Cexample.com"),
        ] {
            assert_eq!(found(path, false), expected, "{path}");
        }
        assert_eq!([found("/v3/kv/put", true), found("/v3", true)], ["Other", "Other"]);
    }
}
