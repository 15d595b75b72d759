//! A cluster that begins with a snapshot: the file is staged on the founder's disk, and its keys are there when clients are served first.
//!
//! What the disk keeps and when it founds is the code that ships; only the file's content is not a real one.

use outrigger_core::mvcc::{Content, KeyRange, Range, Version, View};
use outrigger_core::snapshot::SavedState;
use outrigger_core::types::MemberId;
use outrigger_core::values::ValueId;
use outrigger_plan::facts::{self, Restore};
use outrigger_plan::founding::Founding;
use outrigger_plan::ids;
use outrigger_shell::founding;
use outrigger_storage::identity::{IdentityError, Sha256, Staged};

use super::World;
use super::end::{Ending, boundary};
use super::process::{Life, Process, Running};

/// Keys that no client writes.
const KEYS: [&str; 3] = ["r0", "r1", "r2"];
/// The file's newest revision, and how far beyond it the cluster begins.
const REVISION: i64 = 40;
const BUMP: i64 = 1_000;
pub(super) const FILE: [u8; 32] = [7; 32];
const SOURCE: &str = "backup monday";
const BYTES: u64 = 9_000;

/// What the spec asks for.
pub(super) fn wanted() -> Restore {
    Restore { source: SOURCE.to_owned(), revision_bump: BUMP, ..Restore::default() }
}

/// Whether an operator that knows no restores can read the register, and would do nothing to a cluster that begins with a snapshot.
///
/// While the register says nothing at all, it would found an empty cluster; nothing can prevent that, so it comes later.
pub(super) fn is_read_by_old_operators(register: &Founding) -> bool {
    match register {
        Founding::None | Founding::Staging => false,
        Founding::Permitted(permit) | Founding::Abandoning(permit) => permit.staged.is_none(),
        Founding::Latched(_) => true,
    }
}

pub(super) fn report(staged: &Staged) -> facts::Staged {
    let Staged { sha256, source, bytes, keys, revision } = staged.clone();
    facts::Staged { sha256: ids::Sha256(sha256.0), source, bytes, keys, revision }
}

fn restored() -> View {
    let versions = KEYS.iter().zip(2..).map(|(key, revision)| {
        let content =
            Content { create_revision: revision, version: 1, lease: 0, value: key.as_bytes().into() };
        Version { revision, sub: 0, key: key.as_bytes(), content: Some(content) }
    });
    View::of_versions(REVISION + BUMP, [], versions).unwrap_or_else(|error| unreachable!("{error}"))
}

impl World {
    /// Stages the file on an empty disk; without one, drops what is staged.
    pub(super) fn stage(&mut self, process: &mut Process, member: MemberId, is_wanted: bool) -> Ending {
        if !matches!(process.life, Life::Empty { .. }) || process.member() != member {
            return Ending::GoesOn;
        }
        let staged = if is_wanted { write(process, file()) } else { process.dir.drop_staged() };
        if staged.is_err() {
            return Ending::Crash(boundary::FOUNDING);
        }
        self.coverage.note("snapshot staged");
        self.tell(Some(process.at), || format!("has a snapshot staged: {is_wanted}"), u64::from(is_wanted));
        Ending::GoesOn
    }

    /// What a founder begins with; `None` if it refuses.
    pub(super) fn beginning(&mut self, process: &Process, wanted: Option<ids::Sha256>) -> Option<SavedState> {
        let wanted = wanted.map(|wanted| Sha256(wanted.0));
        let staged = process.dir.staged().map(|staged| staged.sha256);
        founding::check_staged(wanted, staged).ok()?;
        if wanted.is_some() {
            self.coverage.note("founded with a snapshot");
        }
        if let Some(state) = process.dir.staged().and_then(|staged| self.recoveries.state(staged)) {
            return Some(state);
        }
        let view = wanted.map_or_else(View::default, |_| restored());
        Some(SavedState { view, ..SavedState::default() })
    }

    /// Checks a member that answers a client: the file's keys are there, and its revisions are left behind.
    pub(super) fn see_restored(&mut self, running: &Running) {
        self.see_recovered(running);
        if !self.schedule.restores {
            return;
        }
        let holds = |key: &str| {
            let range = KeyRange { key: key.to_owned().into(), ..KeyRange::default() };
            let read = |keys_only| {
                running
                    .view
                    .range(&Range { range: range.clone(), keys_only, ..Range::default() })
                    .ok()?
                    .kvs
                    .pop()
            };
            let Some(kv) = read(true) else { return false };
            // Reading a stored value would start its repair.
            match running.view.live_value(&ValueId {
                key: kv.key,
                revision: kv.mod_revision,
                ..ValueId::default()
            }) {
                Some(stored) => stored.id().matches(key.as_bytes()),
                None => read(false).is_some_and(|kv| kv.value == key.as_bytes()),
            }
        };
        let revision = running.view.revision();
        if !KEYS.into_iter().all(holds) || revision.0 < REVISION + BUMP {
            let what =
                format!("{} serves without the snapshot's keys, at revision {revision}", running.own.name);
            self.broken("a restored cluster has the snapshot's keys", what);
        }
    }
}

fn file() -> Staged {
    let (sha256, source, keys) = (Sha256(FILE), SOURCE.to_owned(), KEYS.len() as u64);
    Staged { sha256, source, bytes: BYTES, keys, revision: REVISION }
}

pub(super) fn write(process: &mut Process, staged: Staged) -> Result<(), IdentityError> {
    let (file, _) = process.dir.draft_staged(BYTES)?;
    let failed = |source| {
        let (operation, path) = ("write", process.dir.staged_path());
        IdentityError::Io(outrigger_storage::fs::IoFailure { operation, path, source })
    };
    file.write_at(&[7; BYTES as usize], 0).and_then(|()| file.sync_all()).map_err(failed)?;
    process.dir.keep_staged(staged)
}
