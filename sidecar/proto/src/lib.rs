//! The wire protocols of Outrigger: `outrigger.v1` and the packages of etcd's v3 protocol, generated from `proto/`.

pub mod ancestry;
pub mod higher_level;
pub mod id;
pub mod integrity;
pub mod migration;
pub mod refusals;
pub mod restore;
pub mod status_json;

/// The trait of every generated message, which gives the encoded length that request limits are checked against.
pub use prost::{DecodeError, Message};

pub use generated::{authpb, etcdserverpb, mvccpb, v1, v3electionpb, v3lockpb};

/// The encoded `google.protobuf.FileDescriptorSet` of etcd's packages, for clients that ask the server for its protocol.
pub const ETCD_DESCRIPTORS: &[u8] = tonic::include_file_descriptor_set!("etcd");

/// The generated code that `outrigger-client` checks in. `make generate` copies it there.
pub const CLIENT_LIBRARY_CODE: &str = include_str!(concat!(env!("OUT_DIR"), "/library/outrigger.v1.rs"));

#[allow(
    missing_docs,
    clippy::all,
    unreachable_pub,
    clippy::allow_attributes_without_reason,
    clippy::too_many_lines,
    clippy::wildcard_enum_match_arm,
    reason = "generated code; the .proto files are the documentation"
)]
mod generated {
    /// `outrigger.v1`: the protocol between members, and between members and the operator.
    pub mod v1 {
        pub use outrigger_client::{WatchResponse, WatchedMember};

        tonic::include_proto!("outrigger.v1");
    }

    /// `mvccpb`: the stored key-value pair and its events.
    pub mod mvccpb {
        tonic::include_proto!("mvccpb");
    }

    /// `authpb`: users, roles and permissions.
    pub mod authpb {
        tonic::include_proto!("authpb");
    }

    /// `etcdserverpb`: the API for etcd's clients.
    pub mod etcdserverpb {
        tonic::include_proto!("etcdserverpb");
    }

    /// `v3lockpb`: locks that the server takes for its client.
    pub mod v3lockpb {
        tonic::include_proto!("v3lockpb");
    }

    /// `v3electionpb`: elections among clients.
    pub mod v3electionpb {
        tonic::include_proto!("v3electionpb");
    }
}
