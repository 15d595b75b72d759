//! What a migration from etcd needs from a running member: `Admin.Amend`, and its part of the status.

use bytes::Bytes;
use outrigger_core::membership::metadata::is_migrating;
use outrigger_core::mvcc::{Amend, Command, KeyValue, KvOp};
use outrigger_core::status::NodeStatus;
use outrigger_proto::ancestry::cluster_id;
use outrigger_proto::migration::{METADATA_KEY, Record, UNFINISHED};
use outrigger_proto::{Message as _, mvccpb, v1};
use tonic::Status;

use super::AdminContext;

pub(super) async fn amend(context: &AdminContext, request: v1::AmendRequest) -> Result<(), Status> {
    let node = context.node()?;
    let status = node.status();
    if !is_migrating(&status.metadata, status.cluster) {
        return Err(Status::failed_precondition("no migration into this cluster is in progress"));
    }
    let pairs = request.pairs.into_iter().map(pair).collect::<Result<_, _>>()?;
    let command = Command::new(KvOp::Amend(Amend { revision: request.revision, pairs }));
    let answer = node.propose(command).await.map_err(|refusal| context.refused(&refusal))?;
    answer.result.map(drop).map_err(|refusal| Status::failed_precondition(refusal.to_string()))
}

fn pair(encoded: Bytes) -> Result<KeyValue, Status> {
    let mvccpb::KeyValue { key, create_revision, mod_revision, version, value, lease } =
        mvccpb::KeyValue::decode(encoded)
            .map_err(|error| Status::invalid_argument(format!("a pair does not decode: {error}")))?;
    Ok(KeyValue { key, create_revision, mod_revision, version, value, lease })
}

/// The value of `StatusResponse.migration_problem`.
pub(super) fn problem(status: &NodeStatus) -> String {
    let record =
        status.metadata.get(METADATA_KEY).and_then(|json| serde_json::from_slice::<Record>(json).ok());
    let own = record.filter(|record| record.cluster == cluster_id(status.cluster.0));
    match own.map(|record| record.problem).filter(|problem| !problem.is_empty()) {
        Some(problem) => problem,
        None if is_migrating(&status.metadata, status.cluster) => UNFINISHED.to_owned(),
        None => String::new(),
    }
}
