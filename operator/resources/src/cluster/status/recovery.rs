//! The steps of a recovery, in words.

use crate::cluster::plan::RecoveryStep;
use crate::cluster::recovery::{Record, Stage};

pub(super) fn text(step: &RecoveryStep) -> String {
    match step {
        RecoveryStep::ForceDelete { pod } => format!("pod {pod} is force-deleted, because its node is lost"),
        RecoveryStep::StagePrevious { source, .. } => format!("exporting {source}"),
        RecoveryStep::Verify { backup, .. } => format!("verifying the backup {backup} before any pod stops"),
        RecoveryStep::Record(record) => stage(record),
    }
}

fn stage(record: &Record) -> String {
    let Record { cluster, message, .. } = record;
    match record.stage {
        Stage::Stopping => format!("stopping all members of cluster {cluster}"),
        Stage::Checking => "all pods have stopped; checking their volumes again".to_owned(),
        Stage::Founding => message.clone(),
        Stage::Complete => {
            let new = record.permit.as_ref().map(|permit| permit.cluster.to_string()).unwrap_or_default();
            format!("cluster {new} has replaced {cluster}; {message}")
        }
        Stage::Canceling => format!("going back to cluster {cluster}: {message}"),
        Stage::Canceled => format!("cluster {cluster} is kept: {message}"),
        Stage::Refused => format!("the recovery is refused: {message}"),
    }
}
