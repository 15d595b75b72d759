//! The resources `RaftCluster`, `RaftBackup` and `RaftUser`: their types, their schemas and the rules that a spec has to keep.
//!
//! Types only: nothing here talks to an API server, reads a file or knows a member. `cluster` reads these types, `bin/crdgen`
//! writes them out as YAML, and `local` checks a manifest against the very same schema and rules.

pub mod access;
mod application;
mod arbiter;
pub mod archive;
pub mod backup;
pub mod bootstrap;
mod clients;
pub mod conditions;
mod consensus;
mod env;
pub mod events;
mod jobs;
pub mod leader_service;
pub mod load;
mod meta_schema;
pub mod quantity;
mod reasons;
pub mod recovery;
pub mod restore;
pub mod schema;
mod security;
mod services;
pub mod singleton;
pub mod singleton_files;
pub mod singleton_inputs;
pub mod spec;
pub mod status;
pub mod store;
pub mod user;
pub mod volume_claims;

pub use access::{AccessScope, AccessSpec};
pub use application::{ApplicationSpec, ApplicationVersionStatus, VersionRange};
pub use arbiter::ArbiterSpec;
pub use backup::{BackupSpec, RaftBackup};
pub use bootstrap::BootstrapSpec;
pub use clients::ClientsSpec;
pub use consensus::{CompactionMode, CompactionSpec, ConsensusSpec};
pub use env::SidecarEnvVar;
pub use jobs::JobsSpec;
pub use security::{AuditSpec, AuthSpec, ClientCaSource, ClientCertificates, TlsMode, TlsSpec};
pub use services::{DisruptionBudgetSpec, Metadata, ServiceType, ServicesSpec};
pub use spec::{
    DeletionPolicy, LogLevel, RaftCluster, RaftClusterSpec, RepairMode, RepairSpec, ResourceLimits,
    SidecarResources, SidecarSpec, StorageSpec, UpdateStrategy, UpdateStrategyType,
};
pub use status::{
    ApplicationState, FoundingState, FoundingStatus, Health, Lag, LeaderStatus, MemberRole, MemberStatus,
    OperationStatus, OperationType, Phase, RaftClusterStatus, RolloutStatus,
};

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON, JSONSchemaProps,
};
use kube::CustomResourceExt;

/// The API version that this crate reads and writes.
pub const API_VERSION: &str = "outrigger.dev/v1alpha1";
/// The kind of the resource.
pub const KIND: &str = "RaftCluster";

/// `status.observedGeneration` of a RaftCluster that no operator has seen.
pub const NEVER_OBSERVED: i64 = -1;

/// The definitions as they are installed, with their files' names: `crds/` holds exactly these.
#[must_use]
pub fn definitions() -> [(&'static str, CustomResourceDefinition); 3] {
    let [clusters, users] = [RaftCluster::crd(), user::RaftUser::crd()].map(|mut definition| {
        default_status(&mut definition);
        let schemas = definition.spec.versions.iter_mut().filter_map(|version| version.schema.as_mut());
        schemas.filter_map(|schema| schema.open_api_v3_schema.as_mut()).for_each(omit_not_nullable);
        definition
    });
    [
        ("raftclusters.outrigger.dev.yaml", clusters),
        ("raftbackups.outrigger.dev.yaml", RaftBackup::crd()),
        ("raftusers.outrigger.dev.yaml", users),
    ]
}

/// Gives an object that no operator has seen a status that says so.
///
/// Tools that wait for a resource (Helm, Flux) take one without conditions for ready, unless its status speaks of another generation.
fn default_status(definition: &mut CustomResourceDefinition) {
    let schemas = definition.spec.versions.iter_mut().filter_map(|version| version.schema.as_mut());
    let properties = schemas.filter_map(|schema| schema.open_api_v3_schema.as_mut()?.properties.as_mut());
    for status in properties.filter_map(|properties| properties.get_mut("status")) {
        status.default = Some(JSON(serde_json::json!({"observedGeneration": NEVER_OBSERVED})));
    }
}

/// Omits `nullable: false`, as the API server does, so that GitOps tools see no difference from the stored CRD.
fn omit_not_nullable(schema: &mut JSONSchemaProps) {
    schema.nullable = schema.nullable.filter(|nullable| *nullable);
    schema.properties.iter_mut().flat_map(|properties| properties.values_mut()).for_each(omit_not_nullable);
}
