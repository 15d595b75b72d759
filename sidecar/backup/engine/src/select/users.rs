//! Decides which users and roles a restored file has (ADR 21).
//!
//! A restore to a past point would make a revoked password valid again. So it fails unless the users are known to be the latest ones, or a
//! person has chosen.

mod changes;
mod latest;
mod running;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use outrigger_backup::name::cluster_folder;
use outrigger_core::auth::Auth;
use outrigger_core::types::{ClusterId, Index, MemberId, Term};
use outrigger_etcd_file::{self as etcd_file, Origin, Verified};

use self::changes::changes;
pub(super) use self::latest::Provenance;
use self::latest::{Latest, State};
use crate::draft::Draft;
use crate::error::RestoreError;
use crate::files::Files;
use crate::hex;
use crate::options::Users;
use crate::restore::{Downloaded, Restored, Wanted};

const CHOICES: &str = "to keep the latest users and roles, set --users=latest (restoreFrom.users: Latest); to go back to those of the \
    restored data, with any password that was revoked since, set --users=restored (restoreFrom.users: Restored)";

impl Wanted<'_> {
    pub(crate) async fn file(self, files: &Files, key: &str) -> Result<Restored, RestoreError> {
        if !self.point.is_end() {
            return Err(RestoreError::Usage(
                "--to-time, --to-revision and --before-command replay an archive: use --latest instead of --key".to_owned(),
            ));
        }
        self.finish(files, self.download(files, key).await?, Provenance::Point(cluster_folder(key))).await
    }

    /// The expected checksum is that of the stored file, so it is compared before the users are replaced.
    pub(super) async fn finish(
        self,
        files: &Files,
        file: Downloaded,
        provenance: Provenance<'_>,
    ) -> Result<Restored, RestoreError> {
        let found = hex(&file.restored.sha256);
        if let Some(expected) = self.sha256.filter(|expected| !expected.eq_ignore_ascii_case(&found)) {
            return Err(RestoreError::OtherFile {
                key: file.restored.key,
                found,
                expected: expected.to_owned(),
            });
        }
        let Downloaded { draft, restored } = self.settle_users(files, file, provenance).await?;
        let total = draft.written();
        draft.finish(total).map(|_| restored)
    }

    /// Gives the file the chosen users and roles.
    async fn settle_users(
        self,
        files: &Files,
        file: Downloaded,
        provenance: Provenance<'_>,
    ) -> Result<Downloaded, RestoreError> {
        if self.users.choice == Some(Users::Restored) {
            return Ok(file);
        }
        let later = latest::find(files, self.users, provenance, &file.restored.found).await?;
        if later.states.is_empty() && later.unread.is_none() && self.users.running.is_none() {
            return Ok(file);
        }
        let own = State::of(&file)?;
        let unstored = match self.users.running {
            Some(cluster) => running::unstored(cluster, later.states.first().unwrap_or(&own)).await,
            None => None,
        };
        match decide(&own.auth, &later, unstored, self.users.choice).map_err(RestoreError::Usage)? {
            Some(auth) => self.with_auth(files, file, auth.clone()),
            None => Ok(file),
        }
    }

    fn with_auth(self, files: &Files, file: Downloaded, auth: Auth) -> Result<Downloaded, RestoreError> {
        let Downloaded { draft, restored: Restored { key, found, sha256, choice } } = file;
        let (store, scratch) = files.scratch_store()?;
        let mut state = Verified::open(draft.path(), Some(0), u64::MAX, scratch.path())?
            .load(store.with_scratch_for_import().new_values().store)?;
        drop(draft);
        state.view = state.view.with_auth(auth);
        // Another program's file has no cluster ID. Its checksum stands in, so that two such files do not look related.
        let of_file = u64::from_be_bytes(sha256.as_ref().first_chunk().copied().unwrap_or_default());
        let origin = Origin {
            cluster: ClusterId(found.cluster.unwrap_or(of_file)),
            member: MemberId(1),
            applied: Index(found.index.unwrap_or(0)),
            term: Term(1),
        };
        let taken = found.taken.map_or_else(SystemTime::now, |at| UNIX_EPOCH + Duration::from_secs(at));
        let mut draft = Draft::create(self.to)?;
        let sha256 = draft.fill(|file| etcd_file::save_as_of(&state, origin, taken, file))?;
        drop(state);
        let mut file = self.read_back(draft, sha256, key)?;
        let kept = "has the latest users and roles";
        file.restored.choice = Some(choice.map_or_else(|| kept.to_owned(), |it| format!("{it}; it {kept}")));
        Ok(file)
    }
}

impl State {
    fn of(file: &Downloaded) -> Result<Self, RestoreError> {
        Ok(Self { cluster: file.restored.found.cluster, auth: etcd_file::read_auth(file.draft.path())? })
    }
}

/// The users and roles that replace the file's `own`, if any do. `unstored` says why the store may lack those of the running cluster.
fn decide<'a>(
    own: &Auth,
    later: &'a Latest,
    unstored: Option<String>,
    choice: Option<Users>,
) -> Result<Option<&'a Auth>, String> {
    if let Some(why) = unstored.filter(|_| choice != Some(Users::Restored)) {
        return Err(format!("{why}. Take a backup first if you want to keep them. Then, {CHOICES}"));
    }
    let changed = later.states.iter().find_map(|state| changes(own, &state.auth));
    let is_unanimous =
        |first: &&State| later.states.iter().all(|it| changes(&first.auth, &it.auth).is_none());
    // Data without users has no password that could have been revoked.
    let unread = later.unread.as_ref().filter(|_| !own.is_unused());
    match (choice, changed, unread) {
        (Some(Users::Restored), _, _) | (_, None, None) => Ok(None),
        (None, Some(changed), _) => Err(format!("{changed} changed after the restored point: {CHOICES}")),
        (None, None, Some(why)) => {
            Err(format!("users or roles may have changed after the restored point, because {why}: {CHOICES}"))
        }
        (Some(Users::Latest), _, _) => match (later.states.first().filter(is_unanimous), &later.unread) {
            (Some(latest), None) => Ok(Some(&latest.auth)),
            (_, Some(why)) => Err(format!(
                "the latest users and roles are unknown, because {why}: take a backup, or set --users=restored (restoreFrom.users: Restored) \
                 and repeat any revocations"
            )),
            (None, None) => Err(
                "the latest users and roles are ambiguous, because several cluster IDs continue this data: delete a drill's folder, or \
                 confirm a take-over; `outrigger backup list --archive` shows them"
                    .to_owned(),
            ),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::changes::tests::with_password;
    use super::*;

    #[test]
    fn a_change_or_missing_evidence_needs_a_choice_and_the_latest_users_must_be_certain() {
        use Users::{Latest as New, Restored as Old};
        // An empty password stands for a cluster without users.
        let auth =
            |password: &str| if password.is_empty() { Auth::default() } else { with_password(password) };
        for (own, later, is_unread, is_unstored, choice, expected) in [
            ("a", &["a"][..], false, false, None, "kept"),
            ("a", &["a", "b"], false, false, None, "the user \"root\" changed after"),
            ("", &["b"], false, false, None, "changed after"),
            ("a", &["b"], false, false, Some(Old), "kept"),
            ("a", &["b", "b"], false, false, Some(New), "replaced by b"),
            ("a", &["a", "b"], false, false, Some(New), "ambiguous"),
            ("a", &["a"], true, false, None, "may have changed"),
            ("a", &["b"], true, false, Some(New), "are unknown"),
            ("", &[], true, false, None, "kept"),
            ("", &[], false, true, None, "Take a backup"),
            ("a", &["b"], false, true, Some(New), "Take a backup"),
        ] {
            let states = later.iter().map(|password| State { cluster: None, auth: auth(password) }).collect();
            let latest = Latest { states, unread: is_unread.then(|| "a file is missing".to_owned()) };
            let outcome = match decide(&auth(own), &latest, is_unstored.then(String::new), choice) {
                Ok(None) => "kept".to_owned(),
                Ok(Some(auth)) => {
                    format!("replaced by {}", auth.user("root").unwrap().password_hash().escape_ascii())
                }
                Err(refusal) => refusal,
            };
            assert!(outcome.contains(expected), "{own:?} {later:?} {choice:?}: {outcome}");
        }
    }
}
