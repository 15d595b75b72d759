//! Reads the users and roles of the newest data that a store has for a cluster.

use outrigger_backup::history::History;
use outrigger_backup::name::split_cluster_folder;
use outrigger_backup::plan::heirs;
use outrigger_core::auth::Auth;
use outrigger_etcd_file::Found;
use outrigger_text::error_chain;

use crate::error::RestoreError;
use crate::files::Files;
use crate::options::{RestorePoint, UserOptions};
use crate::restore::Wanted;
use crate::select::{self, reach};

/// Where a restored file comes from.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Provenance<'a> {
    /// It is the newest data of its cluster's name.
    Latest,
    /// It is the newest data of the cluster ID with this folder.
    End(&'a str),
    /// It is any data in this folder, which need not be that of a cluster ID.
    Point(&'a str),
}

/// The users and roles of one state.
#[derive(Debug)]
pub(super) struct State {
    /// `None` if another program has written the file.
    pub(super) cluster: Option<u64>,
    pub(super) auth: Auth,
}

/// What the store has after a restored file.
#[derive(Debug, Default)]
pub(super) struct Latest {
    /// The end of each cluster ID that continues the data, or else its last reachable point. Empty if nothing follows the file.
    pub(super) states: Vec<State>,
    /// Why a later state is out of reach.
    pub(super) unread: Option<String>,
}

pub(super) async fn find(
    files: &Files,
    options: UserOptions<'_>,
    provenance: Provenance<'_>,
    restored: &Found,
) -> Result<Latest, RestoreError> {
    let (source, is_end) = match provenance {
        Provenance::Latest => return Ok(Latest::default()),
        Provenance::End(folder) => (folder, true),
        Provenance::Point(folder) => (folder, false),
    };
    let mut latest = Latest::default();
    // The replaced cluster has the users that are in force, whatever the source is. It may have stored nothing, though.
    let subjects = options.replaces.map(|folder| (folder, true)).into_iter().chain([(source, is_end)]);
    for (folder, is_chosen) in subjects {
        let Some((home, id)) = split_cluster_folder(folder) else { continue };
        let Some(catalog) = latest.note(files.catalog(home).await)? else { break };
        let heirs = heirs(&catalog, id, is_chosen, options.discarded);
        let is_restored = |heir: &History| {
            heir.folder == source && (is_end || restored.index.is_some_and(|index| heir.ends_at(index)))
        };
        match heirs.as_slice() {
            [] => continue,
            [only] if is_restored(only) => break,
            _ => {}
        }
        for heir in heirs {
            if let Some((state, shortfall)) = latest.note(end(files, &heir.folder).await)? {
                latest.states.push(state);
                latest.unread = latest.unread.take().or(shortfall);
            }
        }
        break;
    }
    Ok(latest)
}

impl Latest {
    /// Keeps a lasting error as the reason why a state is unread. It must not stop a restore of data that is intact.
    fn note<T>(&mut self, result: Result<T, RestoreError>) -> Result<Option<T>, RestoreError> {
        match result {
            Err(error) if !error.is_temporary() => {
                self.unread = Some(format!("later data cannot be read ({})", error_chain(&error)));
                Ok(None)
            }
            result => result.map(Some),
        }
    }
}

/// The last reachable state in the folder of a cluster ID, and why that is not its end, if it is not.
async fn end(files: &Files, folder: &str) -> Result<(State, Option<String>), RestoreError> {
    let scratch = files.scratch()?;
    let to = scratch.path().join("latest.db");
    let wanted = Wanted::unchecked(RestorePoint::default(), &to);
    let (reached, _) = reach(files, &mut files.catalog(folder).await?, wanted).await?;
    let state = match &reached.state {
        select::State::Backup(file) => State::of(file)?,
        select::State::Replayed(replayed, _) => State {
            cluster: Some(replayed.replay.cluster().0),
            auth: replayed.replay.state().view().auth().clone(),
        },
    };
    Ok((state, reached.certain_shortfall().map(str::to_owned)))
}
