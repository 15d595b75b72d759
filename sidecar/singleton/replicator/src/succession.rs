//! A run must get what a restart of the previous one would have got. The stored files alone do not ensure that.
//!
//! So before a run, the directory loses what has outlived its run, and a candidate that would find other data stays out of the election.

use std::path::{Path, PathBuf};

use outrigger_capture::sqlite;
use outrigger_files::Position;
use outrigger_mirror::Mirror;

use crate::candidate::Files;
use crate::error::FilesError;
use crate::keyspace::Keyspace;
use crate::last_run::LastRun;
use crate::status::{NAMED_FILES, name_paths};

impl<K: Keyspace> Files<K> {
    /// Removes the ignored and scratch files, unless the last run was here and has stored all its changes. The mirror is dropped if it is affected.
    pub(crate) fn clear_ignored(
        &self,
        stored: Position,
        last: Option<&LastRun>,
        mirror: &mut Option<Mirror>,
    ) -> Result<(), FilesError> {
        let known = self.directory.known();
        let is_same_cluster = known.latest.is_some_and(|latest| latest.cluster == stored.cluster);
        let is_own = |last: &LastRun| is_same_cluster && self.directory.has_finished(last.token);
        // A directory that is refused stays as it is.
        if self.succession.lock().is_cleared
            || stored.cut == 0
            || known.start(stored).is_err()
            || last.is_some_and(is_own)
        {
            return Ok(());
        }
        self.directory.clear_scratch(&self.options.scratch)?;
        let removed = self.directory.remove_ignored();
        if !matches!(removed, Ok(false)) {
            *mirror = None;
        }
        if removed? {
            (self.options.log)(
                "the ignored files are removed, because they may not fit the stored ones any more",
            );
        }
        self.succession.lock().is_cleared = true;
        Ok(())
    }

    /// Moves the files that a restore or an import has replaced out of the directory.
    pub(crate) fn move_replaced(&self) -> Result<(), FilesError> {
        for kept in self.directory.move_replaced(&self.options.set_aside)? {
            (self.options.log)(&format!(
                "the files that a restore or an import has replaced are kept in {kept:?}: remove that once it is not needed"
            ));
        }
        Ok(())
    }

    /// Finds out why the program must not run here on the mirror's files, and remembers it.
    pub(crate) fn review(&self, mirror: &Mirror, last: Option<&LastRun>) -> Option<String> {
        let host = last.map_or_else(|| self.succession.lock().leader.clone(), |last| last.host.clone());
        let objection =
            host.iter().chain(&self.options.wanted_host).find_map(|host| self.other_host(mirror, host));
        // An import has brought files that no pattern has applied to yet, and its source still has them.
        let objection = objection
            .or_else(|| self.unconfirmed_drop(mirror).filter(|_| !last.is_some_and(|it| it.is_import)));
        self.succession.lock().objection.clone_from(&objection);
        objection
    }

    fn other_host(&self, mirror: &Mirror, host: &str) -> Option<String> {
        let (own, other) = (short_name(&self.options.host), short_name(host));
        if self.options.allows_any_host || own.eq_ignore_ascii_case(other) {
            return None;
        }
        let name = mirror.names().all().find(|name| has_word(&name.name, other.as_bytes()))?;
        let path = mirror.names().path_of(&name)?;
        Some(format!(
            "the stored path {path:?} has the name of the host {other:?}, so the program may not find its data on the host {own:?}: \
             give every host that name (singleton.hostname, from Kubernetes 1.35), or set singleton.files.anyHostname (--any-hostname) if \
             the name does not matter"
        ))
    }

    fn unconfirmed_drop(&self, mirror: &Mirror) -> Option<String> {
        let is_confirmed = |path: &Path| {
            let is_directory =
                self.directory.root().join(path).symlink_metadata().is_ok_and(|it| it.is_dir());
            self.options.confirmed_ignore.matches(path, is_directory)
        };
        let dropped = mirror.ignored_paths();
        // A journal goes with its database.
        let is_journal = |path: &PathBuf| sqlite::database_of(path).is_some_and(is_confirmed);
        let paths =
            Vec::from_iter(dropped.into_iter().filter(|path| !is_confirmed(path) && !is_journal(path)));
        (!paths.is_empty()).then(|| {
            format!(
                "a new pattern of ignore would drop {} from the stored files: remove the pattern, or confirm it by listing it in \
                 singleton.files.confirmIgnore (--confirm-ignore) too",
                name_paths(&paths, NAMED_FILES)
            )
        })
    }
}

/// A host's name without its domain. An IP address stays whole.
fn short_name(host: &str) -> &str {
    host.split('.').next().filter(|first| first.parse::<u8>().is_err()).unwrap_or(host)
}

/// Whether a file's name has the word, without a letter or digit on either side.
fn has_word(name: &[u8], word: &[u8]) -> bool {
    let is_boundary =
        |at: Option<usize>| !at.and_then(|at| name.get(at)).is_some_and(u8::is_ascii_alphanumeric);
    !word.is_empty()
        && name.windows(word.len()).enumerate().any(|(at, part)| {
            part.eq_ignore_ascii_case(word)
                && is_boundary(at.checked_sub(1))
                && is_boundary(Some(at + word.len()))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hosts_name_is_found_only_as_a_whole_word() {
        for (name, host, is_found) in [
            ("rabbit@mq-0", "mq-0", true),
            ("rabbit@mq-0.mq.shop.svc", "mq-0.example.com", true),
            ("MQ-0_queue.db", "mq-0", true),
            ("rabbit@mq-01", "mq-0", false),
            ("webhooks", "web", false),
            ("10.json", "10.0.0.1", false),
            ("a", "", false),
        ] {
            assert_eq!(has_word(name.as_bytes(), short_name(host).as_bytes()), is_found, "{name} {host}");
        }
    }
}
