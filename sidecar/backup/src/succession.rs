//! How the clusters that back up under one name relate: which one replaced which, and which is only a copy.
//!
//! A drill and a real disaster recovery both restore production's backup at another site, and the store cannot tell them apart. So the
//! backups of such a cluster are marked as unconfirmed until a person says that it takes over. `latest` never silently picks one of those,
//! and their cluster deletes no files of others.

use std::collections::BTreeMap;

use crate::Stored;
use crate::archive_name::Base;
use crate::name::{self, Home, Mark};

/// The cluster that is about to write a backup.
#[derive(Clone, Copy, Debug)]
pub struct Writer<'a> {
    /// Its cluster ID.
    pub cluster_id: u64,
    /// Where it runs, such as a fingerprint of its Kubernetes cluster.
    pub site: Option<&'a str>,
    /// A person has confirmed that it replaces the other clusters of its name.
    pub takes_over: bool,
}

/// The backups under one name, as they are before the writer adds one.
#[derive(Debug)]
pub struct Succession<'a> {
    writer: Writer<'a>,
    /// Oldest first.
    backups: Vec<Backup<'a>>,
}

#[derive(Clone, Copy, Debug)]
struct Backup<'a> {
    cluster_id: u64,
    taken: i64,
    mark: Option<Mark<'a>>,
}

impl Backup<'_> {
    fn is_confirmed(&self) -> bool {
        self.mark.is_none_or(|mark| mark.is_confirmed)
    }

    fn site(&self) -> Option<&str> {
        self.mark.map(|mark| mark.site)
    }
}

impl<'a> Succession<'a> {
    /// `files` is the listing of `home`.
    #[must_use]
    pub fn new(home: &Home, files: &'a [Stored], writer: Writer<'a>) -> Self {
        let backup = |file: &'a Stored| {
            // A base may outlive the backups of its cluster.
            let taken = name::taken(&file.key).or_else(|| Some(Base::parse(file)?.point.millis / 1000))?;
            let (cluster_id, taken) = (home.cluster_of(&file.key)?, taken.min(file.modified));
            Some(Backup { cluster_id, taken, mark: Mark::of(&file.key) })
        };
        let mut backups: Vec<_> = files.iter().filter_map(backup).collect();
        backups.sort_by_key(|backup| backup.taken);
        Self { writer, backups }
    }

    /// The cluster at another site that the writer may be a copy of. If there is one, the new backup is unconfirmed.
    #[must_use]
    pub fn original(&self) -> Option<u64> {
        if self.writer.takes_over || self.own().any(Backup::is_confirmed) {
            return None;
        }
        let newest = self.backups.iter().rfind(|backup| backup.is_confirmed())?;
        (newest.site()? != self.writer.site?).then_some(newest.cluster_id)
    }

    /// Another cluster that has written a backup since the writer's previous one, so both are running.
    #[must_use]
    pub fn concurrent(&self) -> Option<u64> {
        let (previous, newest) = (self.own().last()?, self.backups.last()?);
        (newest.taken > previous.taken).then_some(newest.cluster_id)
    }

    /// The clusters whose scheduled backups the writer's retention may delete.
    ///
    /// They have written nothing since the writer's oldest backup. Unless the writer takes over, they also ran at its site.
    #[must_use]
    pub fn replaced(&self) -> Vec<u64> {
        let Some(oldest) = self.own().next().filter(|_| self.original().is_none()) else { return Vec::new() };
        let newest: BTreeMap<u64, &Backup<'_>> =
            self.backups.iter().map(|backup| (backup.cluster_id, backup)).collect();
        let ran_here = |backup: &Backup<'_>| self.writer.site.is_some() && backup.site() == self.writer.site;
        let silent = newest.into_values().filter(|backup| backup.taken < oldest.taken);
        silent
            .filter(|backup| self.writer.takes_over || ran_here(backup))
            .map(|backup| backup.cluster_id)
            .collect()
    }

    fn own(&self) -> impl Iterator<Item = &Backup<'a>> {
        self.backups.iter().filter(|backup| backup.cluster_id == self.writer.cluster_id)
    }
}

/// The newest backup is unconfirmed, and another cluster has confirmed ones.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the newest backup is from a copy of the cluster at another site, such as a drill in another Kubernetes cluster: set \
     restoreFrom.from.latest (--latest) to {original} for the original's data, or to {copy} for the copy's"
)]
pub struct Ambiguous {
    /// The folder of the cluster with the newest confirmed backup.
    pub original: String,
    /// The folder of the cluster with the newest backup.
    pub copy: String,
}

/// The folder of a file's cluster ID: a key ends with CLUSTER-ID/KIND/FILE.
#[must_use]
pub fn cluster_folder(key: &str) -> &str {
    key.rsplitn(3, '/').last().unwrap_or_default()
}

/// The backup that `latest` selects among these keys, which are sorted newest first.
///
/// # Errors
/// [`Ambiguous`].
pub fn latest<'a>(mut keys: impl Iterator<Item = &'a str>) -> Result<Option<&'a str>, Ambiguous> {
    let is_confirmed = |key: &&str| Mark::of(key).is_none_or(|mark| mark.is_confirmed);
    let folder = |key: &str| cluster_folder(key).to_owned();
    let Some(newest) = keys.next() else { return Ok(None) };
    match keys.find(is_confirmed).filter(|other| !is_confirmed(&newest) && folder(other) != folder(newest)) {
        Some(other) => Err(Ambiguous { original: folder(other), copy: folder(newest) }),
        None => Ok(Some(newest)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRODUCTION: Writer<'static> = Writer { cluster_id: 1, site: Some("a"), takes_over: false };
    const DRILL: Writer<'static> = Writer { cluster_id: 2, site: Some("b"), takes_over: false };
    const RECOVERED: Writer<'static> = Writer { cluster_id: 3, ..PRODUCTION };
    const RELEASED: Writer<'static> = Writer { cluster_id: 4, site: None, takes_over: false };
    const TAKES_OVER: Writer<'static> = Writer { takes_over: true, ..DRILL };

    fn home() -> Home {
        Home::new("", "shop/db").unwrap()
    }

    /// The store after each writer has saved one backup, in this order.
    fn store(writers: &[Writer<'static>]) -> Vec<Stored> {
        let mut files = Vec::new();
        for (taken, writer) in (1..).zip(writers) {
            let is_confirmed = Succession::new(&home(), &files, *writer).original().is_none();
            let attempt = writer.site.map_or("y".to_owned(), |site| Mark { site, is_confirmed }.after("y"));
            let name = name::file(taken, "x", &attempt).unwrap();
            let key = format!("{}/{name}", home().folder(writer.cluster_id, true));
            files.push(Stored { key, bytes: 1, modified: taken });
        }
        files
    }

    fn latest_cluster(files: &[Stored]) -> Result<Option<u64>, Ambiguous> {
        let key = latest(files.iter().rev().map(|file| file.key.as_str()))?;
        Ok(key.and_then(|key| home().cluster_of(key)))
    }

    #[test]
    fn latest_stops_only_at_an_unconfirmed_copy() {
        let rotated = Writer { site: Some("c"), ..PRODUCTION };
        for (writers, expected) in [
            (vec![PRODUCTION, DRILL], None),
            (vec![PRODUCTION, DRILL, DRILL, Writer { cluster_id: 9, ..DRILL }], None),
            (vec![PRODUCTION, DRILL, PRODUCTION], Some(1)),
            (vec![PRODUCTION, DRILL, RECOVERED], Some(3)),
            (vec![PRODUCTION, DRILL, TAKES_OVER, DRILL], Some(2)),
            (vec![PRODUCTION, rotated, Writer { cluster_id: 9, ..rotated }], Some(9)),
            (vec![RELEASED, DRILL], Some(2)),
            (vec![PRODUCTION, RELEASED], Some(4)),
        ] {
            assert_eq!(latest_cluster(&store(&writers)).ok(), expected.map(Some), "{writers:?}");
        }
        let files = store(&[PRODUCTION, DRILL, DRILL]);
        let (original, copy) = (home().cluster_folder(1), home().cluster_folder(2));
        assert_eq!(latest_cluster(&files), Err(Ambiguous { original, copy }));
        assert_eq!(latest_cluster(&files[1..]), Ok(Some(2)), "the copy's own folder can be named");
    }

    #[test]
    fn clusters_that_write_in_turns_notice_each_other() {
        for (writers, next, expected) in [
            (vec![RELEASED, DRILL], RELEASED, Some(2)),
            (vec![RELEASED, DRILL, RELEASED], DRILL, Some(4)),
            (vec![RELEASED, DRILL, RELEASED], RELEASED, None),
            (vec![PRODUCTION], RECOVERED, None),
        ] {
            assert_eq!(
                Succession::new(&home(), &store(&writers), next).concurrent(),
                expected,
                "{writers:?}"
            );
        }
    }

    #[test]
    fn retention_reaches_only_clusters_that_were_replaced() {
        for (writers, next, expected) in [
            (vec![PRODUCTION, RECOVERED], RECOVERED, vec![1]),
            (vec![PRODUCTION], RECOVERED, vec![]),
            (vec![PRODUCTION, RECOVERED, PRODUCTION, RECOVERED], RECOVERED, vec![]),
            (vec![PRODUCTION, DRILL, DRILL], DRILL, vec![]),
            (vec![RELEASED, DRILL, DRILL], DRILL, vec![]),
            (vec![RELEASED, PRODUCTION, DRILL], TAKES_OVER, vec![1, 4]),
            (vec![PRODUCTION, DRILL, PRODUCTION], TAKES_OVER, vec![]),
        ] {
            assert_eq!(Succession::new(&home(), &store(&writers), next).replaced(), expected, "{writers:?}");
        }
    }
}
