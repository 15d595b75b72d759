//! The phase of a disk whose data cannot be used: the process keeps running to report the fault.
//!
//! A fault that a restart would not detect is written to the disk first, so that every later start is faulted, too.

use outrigger_core::types::{ClusterId, MemberId};
use outrigger_shell::fault;
use outrigger_storage::identity::{Fault, FaultKind, IdentityError};
use outrigger_text::error_chain;
use tokio_util::sync::CancellationToken;

use super::empty::answer;
use super::{Commands, Lifecycle, Next, standing_of};
use crate::handle::lifecycle_commands::{LifecycleCommand, LifecycleRefusal};
use crate::handle::process_state::{Phase, ProcessState};

/// What a faulted member waits for, as a text for people.
const fn waits_for(kind: FaultKind) -> &'static str {
    match kind {
        FaultKind::Damaged => "its volume to be replaced",
        FaultKind::Undecodable => {
            "a newer version of the sidecar, which can read its volume; keep the volume"
        }
        FaultKind::Identity | FaultKind::RolledBack | FaultKind::Diverged => {
            "a person to save what is on its volume, and to replace it"
        }
    }
}

/// The state that the services report when not even the identity can be read.
///
/// `None` if that is no damage: if another process uses the directory, or the disk fails, this process must end. The
/// disk's member is unknown, so the member id is `fresh`, which was drawn at this start and is in no log. Callers need
/// an id to tell answers apart.
#[must_use]
pub fn standing_of_damage(error: &IdentityError, fresh: MemberId, boot_nonce: u64) -> Option<ProcessState> {
    fault::of_identity(error).map(|kind| ProcessState {
        phase: Phase::Faulted,
        cluster: ClusterId(0),
        member: fresh,
        waiting_for: waits_for(kind).to_string(),
        fault: error.to_string(),
        fault_kind: Some(kind),
        abandoned: Vec::new(),
        staged: None,
        previous: None,
        migration: None,
        excluded_keys: None,
        boot_nonce,
    })
}

impl Lifecycle {
    /// Reports the fault until the process is told to stop; the member neither votes nor serves.
    pub(super) async fn faulted(&self, fault: Fault, commands: &mut Commands) -> Next {
        let Fault { kind, text } = fault;
        tracing::error!(
            fault = text,
            ?kind,
            waiting_for = waits_for(kind),
            "this member's data cannot be used; it neither votes nor serves"
        );
        self.tell(ProcessState {
            phase: Phase::Faulted,
            waiting_for: waits_for(kind).to_string(),
            fault: text,
            fault_kind: Some(kind),
            ..standing_of(&self.dir(), self.boot_nonce)
        });
        stay(&self.stop, commands).await;
        Next::Stop
    }

    /// As [`Lifecycle::faulted`], but also at every later start.
    ///
    /// Otherwise a restarted member would vote before it finds the fault again.
    pub(super) async fn faulted_for_good(&self, fault: Fault, commands: &mut Commands) -> Next {
        let written = self.dir().set_fault(fault.clone());
        if let Err(error) = written {
            // The process keeps running, because a restarted member would vote again.
            tracing::error!(
                error = error_chain(&error),
                "a restart would let this member vote again: do not restart it"
            );
        }
        self.faulted(fault, commands).await
    }
}

/// Answers commands until the process is told to stop.
pub async fn stay(stop: &CancellationToken, commands: &mut Commands) {
    loop {
        let command = tokio::select! {
            () = stop.cancelled() => return,
            command = commands.recv() => command,
        };
        match command {
            None => return,
            Some(LifecycleCommand::Snapshot { reply }) => {
                let waiting_for = "it halted because its data cannot be used".to_string();
                answer(reply, Err(LifecycleRefusal::NoNode { waiting_for }));
            }
            Some(LifecycleCommand::Draft { reply, .. }) => answer(reply, Err(LifecycleRefusal::Busy)),
            Some(
                LifecycleCommand::Found { reply, .. }
                | LifecycleCommand::Stage { reply, .. }
                | LifecycleCommand::StagePrevious { reply, .. }
                | LifecycleCommand::Abandon { reply, .. },
            ) => {
                answer(reply, Err(LifecycleRefusal::Busy));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use outrigger_storage::fs::IoFailure;

    use super::*;

    #[test]
    fn only_damage_keeps_the_process_up_to_say_so() {
        let path = std::path::PathBuf::from("/data/identity");
        let standing = |error: &IdentityError| standing_of_damage(error, MemberId(7), 9);
        for (damage, kind) in [
            (IdentityError::Damaged { path: path.clone() }, FaultKind::Identity),
            (IdentityError::Lost { dir: path.clone() }, FaultKind::Identity),
            (IdentityError::Version { path: path.clone(), version: 2 }, FaultKind::Undecodable),
        ] {
            let standing = standing(&damage).unwrap();
            assert_eq!(standing.fault_kind, Some(kind));
            assert_eq!(
                (standing.phase, standing.member, standing.boot_nonce),
                (Phase::Faulted, MemberId(7), 9)
            );
            assert!(standing.fault.contains("/data/identity"), "{}", standing.fault);
        }
        let source = std::io::Error::other("medium error");
        let io = IoFailure { operation: "read", path: path.clone(), source };
        for other in [IdentityError::Locked { dir: path.clone() }, IdentityError::Io(io)] {
            assert_eq!(standing(&other), None, "{other}");
        }
    }
}
