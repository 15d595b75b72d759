//! The files and records of one cluster ID.

use std::ops::RangeInclusive;

use outrigger_proto::ancestry::Ancestry;

use crate::Stored;
use crate::archive::{Base, Chain, Point};
use crate::name::{self, Checksum, Mark};
use crate::record::{Position, Record, Replacement, Seen, relative};

/// A snapshot file that [`name::file`] has named.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    /// Its file.
    pub file: Stored,
    /// `None` if the store has no position for it, as when its Job was killed before the end.
    pub position: Option<Position>,
    /// The Unix time in its name.
    pub(crate) named: i64,
}

impl Backup {
    /// When it was taken, as a Unix time. No file is younger than the store says.
    #[must_use]
    pub fn taken(&self) -> i64 {
        self.named.min(self.file.modified)
    }

    /// Its position and time.
    #[must_use]
    pub fn point(&self) -> Option<Point> {
        let Position { index, revision } = self.position?;
        Some(Point { chain: 0, index, revision, millis: self.taken() * 1000 })
    }
}

/// Everything that one cluster ID has stored.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// Its folder.
    pub folder: String,
    /// In no order.
    pub backups: Vec<Backup>,
    /// Oldest first.
    pub chains: Vec<Chain>,
    pub(crate) records: Vec<Record>,
    /// What the listing suggests while there is no record.
    pub(crate) inferred: Option<Record>,
    /// The highest position whose backup is missing, and the key that records it.
    pub(crate) missing: Option<(Position, String)>,
    pub(crate) extent: Extent,
}

/// A summary of the listing, which saves going through all segments for each pair of histories.
#[derive(Clone, Debug, Default)]
pub(crate) struct Extent {
    pub(crate) seen: Seen,
    pub(crate) millis: Option<RangeInclusive<i64>>,
    pub(crate) revisions: Option<RangeInclusive<i64>>,
}

pub(crate) fn span(values: impl Iterator<Item = i64> + Clone) -> Option<RangeInclusive<i64>> {
    Some(values.clone().min()?..=values.max()?)
}

impl History {
    /// The points at which its files end.
    pub(crate) fn points(&self) -> impl Iterator<Item = Point> + Clone {
        self.chains.iter().flat_map(Chain::points).chain(self.backups.iter().filter_map(Backup::point))
    }

    /// Its backups and bases.
    pub(crate) fn states(&self) -> impl Iterator<Item = &Stored> {
        self.backups.iter().map(|backup| &backup.file).chain(self.bases().map(|base| &base.file))
    }

    /// The Unix time of its last backup, base or segment, by the writer's clock or the store's, whichever is later.
    pub(crate) fn last_stored(&self) -> i64 {
        let by_store =
            self.states().map(|file| file.modified).chain(self.chains.iter().map(|it| it.last_upload));
        let by_writer =
            self.points().map(|point| point.millis / 1000).chain([self.extent.seen.backup_seconds]);
        by_store.chain(by_writer).max().unwrap_or(0)
    }

    pub(crate) fn measure(&mut self) {
        let points = self.points();
        let taken = self.backups.iter().map(|backup| backup.taken() * 1000);
        self.extent = Extent {
            seen: Seen {
                index: points.clone().map(|point| point.index).max().unwrap_or(0),
                backup_seconds: self.backups.iter().map(|backup| backup.named).max().unwrap_or(0),
            },
            millis: span(points.clone().map(|point| point.millis).chain(taken)),
            revisions: span(points.map(|point| point.revision)),
        };
    }

    /// Its cluster ID.
    #[must_use]
    pub fn id(&self) -> &str {
        self.folder.rsplit('/').next().unwrap_or_default()
    }

    /// The folder of its cluster's name. `None` if someone has copied backups into a folder of another form.
    pub(crate) fn home(&self) -> Option<&str> {
        name::split_cluster_folder(&self.folder).map(|(home, _)| home)
    }

    /// `None` if no record has one.
    #[must_use]
    pub fn ancestry(&self) -> Option<&Ancestry> {
        self.records.iter().find_map(|record| record.ancestry.as_ref())
    }

    /// Whether its data came through this cluster ID.
    #[must_use]
    pub fn descends_from(&self, id: &str) -> bool {
        self.ancestry().is_some_and(|ancestry| ancestry.from.iter().any(|ancestor| ancestor == id))
    }

    /// False if the records show that the two have no ancestor in common.
    pub(crate) fn may_share_data_with(&self, other: &Self) -> bool {
        let (Some(own), Some(_)) = (self.ancestry(), other.ancestry()) else { return true };
        own.from.iter().any(|id| id == other.id() || other.descends_from(id))
    }

    /// Says that a base or a backup is ahead of the log, so that later commits may be in no file.
    #[must_use]
    pub fn log_lag(&self) -> Option<String> {
        let archived = self.newest_chain()?.segments.iter().map(|segment| segment.end).max()?;
        let bases = self.valid_chains().flat_map(|chain| &chain.bases).map(|base| base.point);
        let states = bases.chain(self.valid_backups().filter_map(Backup::point));
        let ahead = states.max_by_key(|point| point.index).filter(|point| point.index > archived.index)?;
        Some(format!(
            "the log in {} ends with {archived}, before the backup or base with {ahead}: check that the archiver runs and can upload",
            self.folder
        ))
    }

    /// Where its data came from, for a person.
    #[must_use]
    pub fn origin(&self) -> String {
        let Some(Ancestry { from, index, revision, .. }) = self.ancestry() else {
            return "origin not recorded".to_owned();
        };
        match from.first() {
            None => "started empty".to_owned(),
            Some(_) if *index == 0 => format!("restored from an outside file at revision {revision}"),
            Some(parent) => format!("restored from {parent} at revision {revision}"),
        }
    }

    /// Its folder, origin and end, for a person who must choose.
    #[must_use]
    pub fn describe(&self) -> String {
        let last = self.extent.millis.as_ref().map(|millis| crate::archive::time_text(*millis.end()));
        let last = last.map_or("no data".to_owned(), |last| format!("last written at {last}"));
        let site = self.sites().next().map(|site| format!(", site {site}")).unwrap_or_default();
        format!("{} ({}{site}, {last})", self.folder, self.origin())
    }

    /// Whether it has nothing but records.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.backups.is_empty() && self.chains.is_empty()
    }

    /// The earliest time that any of its writers has given.
    pub(crate) fn started_millis(&self) -> Option<i64> {
        let files = self.extent.millis.as_ref().map(|millis| *millis.start());
        self.records.iter().map(|record| record.written_millis).chain(files).min()
    }

    pub(crate) fn replacements(&self) -> impl Iterator<Item = &Replacement> {
        self.records.iter().flat_map(|record| &record.replaces)
    }

    pub(crate) const fn has_gone_past(&self, seen: Seen) -> bool {
        self.extent.seen.index > seen.index || self.extent.seen.backup_seconds > seen.backup_seconds
    }

    /// Its bases, oldest first.
    pub fn bases(&self) -> impl Iterator<Item = &Base> {
        self.chains.iter().flat_map(|chain| &chain.bases)
    }

    /// One item for each backup and base.
    pub(crate) fn marks(&self) -> impl Iterator<Item = Option<Mark<'_>>> {
        self.states().map(|file| Mark::of(&file.key))
    }

    /// There are several after the CA of its Kubernetes cluster was rotated.
    pub(crate) fn sites(&self) -> impl Iterator<Item = &str> {
        let recorded = self.records.iter().filter_map(|record| record.site.as_deref());
        self.marks().flatten().map(|mark| mark.site).chain(recorded)
    }

    /// Whether it has a backup or base that is not marked as a possible copy.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.marks().any(|mark| mark.is_none_or(|mark| mark.is_confirmed))
    }

    /// Whether the names show an encrypted backup or base.
    #[must_use]
    pub fn has_encrypted_files(&self) -> bool {
        self.backups.iter().any(|backup| Checksum::of(&backup.file.key).is_some())
            || self.bases().any(|base| base.recipients().is_some())
    }

    /// Whether a rollback of all volumes has discarded the chain's end.
    #[must_use]
    pub fn has_discarded(&self, chain: &Chain) -> bool {
        self.records.iter().chain(&self.inferred).any(|record| record.discards(chain))
    }

    /// The chains that no rollback of the volumes has discarded, oldest first.
    pub fn valid_chains(&self) -> impl Iterator<Item = &Chain> {
        self.chains.iter().filter(|chain| !self.has_discarded(chain))
    }

    pub(crate) fn is_valid(&self, backup: &Backup) -> bool {
        let mut discarded =
            self.records.iter().chain(&self.inferred).flat_map(|record| &record.discarded_backups);
        discarded.all(|name| name != relative(&backup.file.key))
    }

    /// The backups that no rollback of the volumes has discarded.
    pub(crate) fn valid_backups(&self) -> impl Iterator<Item = &Backup> {
        self.backups.iter().filter(|backup| self.is_valid(backup))
    }

    /// The backup with the highest index, unless the one that was taken last has no position.
    #[must_use]
    pub fn newest_backup(&self) -> Option<&Backup> {
        let last = self.valid_backups().max_by_key(|backup| (backup.taken(), &backup.file.key));
        last.filter(|last| last.position.is_none())
            .or_else(|| self.valid_backups().max_by_key(|backup| (backup.point(), &backup.file.key)))
    }

    /// The chain that reaches furthest. Of two that archivers have started at once, one with a base is preferred.
    #[must_use]
    pub fn newest_chain(&self) -> Option<&Chain> {
        self.valid_chains().max_by_key(|chain| (chain.end().index, !chain.bases.is_empty()))
    }

    /// Whether the listing shows that this log entry is the last one that it has stored.
    #[must_use]
    pub fn ends_at(&self, index: u64) -> bool {
        // A backup without a position may have any entry.
        let backup = self.newest_backup().map(|backup| backup.position.map_or(u64::MAX, |at| at.index));
        let missing = self.missing.as_ref().map(|(at, _)| at.index);
        backup.max(missing).max(self.newest_chain().map(|chain| chain.end().index)) == Some(index)
    }

    pub(crate) fn add_backup(&mut self, file: Stored) {
        self.backups.extend(name::taken(&file.key).map(|named| Backup { file, position: None, named }));
    }
}
