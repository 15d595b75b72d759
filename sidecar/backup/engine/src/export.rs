//! `snapshot export`: a snapshot file of a stopped member's data.

use std::path::Path;
use std::sync::Arc;

use outrigger_core::snapshot::SavedState;
use outrigger_core::types::{Index, MemberId, Term};
use outrigger_etcd_file::{self as etcd_file, Origin};
use outrigger_proto::v1;
use outrigger_shell::offline::{self, Outcome};
use outrigger_storage::WalOptions;
use outrigger_storage::fs::RealFs;
use outrigger_storage::identity::DataDir;

use super::draft::Draft;
use super::error::RestoreError;
use super::options::ExportOptions;

/// What an export has written, and what it has left out.
#[derive(Debug)]
pub struct Exported {
    /// The file's length in bytes.
    pub written: u64,
    /// The number of keys.
    pub keys: usize,
    /// Their revision.
    pub revision: i64,
    /// The last entry of the log that the file includes.
    pub index: u64,
    /// The damaged values.
    pub skipped: Vec<v1::LostValue>,
    /// The indexes of the transactions that were skipped.
    pub dropped: Vec<u64>,
    /// The transactions whose result was assumed.
    pub assumed: Vec<(Index, Outcome)>,
}

/// Replays the log of a data directory, and writes the resulting state.
///
/// # Errors
/// When a member runs on the directory, there is damage that the options do not cover, or the disk fails.
pub fn export(options: ExportOptions<'_>) -> Result<Exported, RestoreError> {
    let ExportOptions { dir, path, skip_damaged, assume, reporter } = options;
    if assume.iter().any(|one| assume.iter().any(|other| one.index == other.index && one != other)) {
        return Err(RestoreError::Usage("--assume gives one transaction two different results".to_owned()));
    }
    let fs = RealFs::shared();
    let owner = owner(dir)?;
    let progress = reporter.progress("Exporting");
    // Opening the directory locks it, so that no member runs on it meanwhile.
    let opened = DataDir::open(Arc::clone(&fs), dir, MemberId(rand::random_range(1..1 << 63)))?;
    let options = WalOptions { must_exist: true, ..WalOptions::new(owner.cluster, owner.member) };
    let salvaged = offline::last_state_assuming(fs, dir, options, assume)?;
    let assumed = salvaged.assumed.clone();
    let mut named = assume.iter().filter_map(|assumption| assumption.index);
    if let Some(index) = named.find(|named| assumed.iter().all(|(index, _)| index != named)) {
        return Err(RestoreError::Usage(format!(
            "--assume names index {index}, but no transaction there needs it"
        )));
    }
    let skipped: Vec<_> = salvaged
        .damaged
        .iter()
        .map(|id| v1::LostValue { key: id.key.clone(), revision: id.revision, length: id.len })
        .collect();
    let (dropped, assumed): (Vec<_>, Vec<_>) =
        assumed.into_iter().partition(|(_, outcome)| *outcome == Outcome::Skip);
    let dropped: Vec<_> = dropped.iter().map(|(index, _)| index.0).collect();
    let view = salvaged.applier.view().without(&salvaged.damaged);
    let state = if skip_damaged { salvaged.applier } else { salvaged.whole()? };
    let header = state.header();
    let origin = Origin { applied: state.applied(), term: header.term, ..owner };
    let saved = SavedState { view, metadata: header.metadata() };
    let mut draft = Draft::create(path)?;
    let written = draft.fill(|file| etcd_file::save(&saved, origin, file))?;
    draft.finish(written)?;
    drop(opened);
    drop(progress);
    let (keys, revision, index) = (saved.view.len(), saved.view.revision().0, origin.applied.0);
    Ok(Exported { written, keys, revision, index, skipped, dropped, assumed })
}

/// Whose directory it is.
fn owner(dir: &Path) -> Result<Origin, RestoreError> {
    let identity = DataDir::load(&*RealFs::shared(), dir)?;
    let found = identity.and_then(|identity| Some((identity.cluster?, identity.member)));
    let (cluster, member) = found.ok_or_else(|| {
        let said = "there is no member of a cluster in it: name a member's data directory (--data-dir of `outrigger run`)";
        RestoreError::Usage(format!("{}: {said}", dir.display()))
    })?;
    Ok(Origin { cluster, member, applied: Index(0), term: Term(0) })
}
