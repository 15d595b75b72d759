//! What a listing holds, where a restore starts, and what retention must keep.

use std::collections::BTreeMap;
use std::fmt;

use crate::archive_name::{Base, Point, Segment, time_text};
use crate::{Store, StoreError, Stored, succession};

/// Where a replay stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// After the last commit that was seen at or before this Unix time in milliseconds.
    Time(i64),
    /// Just after the entry that created this revision.
    Revision(i64),
    /// After the entry with this index.
    Index(u64),
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Time(millis) => f.write_str(&time_text(*millis)),
            Self::Revision(revision) => write!(f, "revision {revision}"),
            Self::Index(index) => write!(f, "log entry {index}"),
        }
    }
}

/// Why no replay can start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreachable {
    /// There is no base.
    #[error(
        "there is no archive with a base backup: check the folder, and that continuous backup was on (spec.backup.continuous, or `backup archive` and `backup save --base`)"
    )]
    NoBase,
    /// All bases are later.
    #[error(
        "{0} is before the recovery window, which starts with {1}: choose a later point, or an older backup"
    )]
    TooEarly(Target, Point),
    /// Two cluster IDs have the point.
    #[error("both {0} and {1} may have that point: set --latest (restoreFrom.from.latest) to one of them")]
    Ambiguous(String, String),
}

/// The files of one run of entries without a gap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chain {
    /// The folder of its cluster ID.
    pub cluster: String,
    /// Oldest first.
    pub bases: Vec<Base>,
    /// By their first entries. Those of two archivers may overlap.
    pub segments: Vec<Segment>,
}

impl Chain {
    /// The newest point that any file has.
    #[must_use]
    pub fn end(&self) -> Point {
        let bases = self.bases.iter().map(|base| base.point);
        self.segments.iter().map(|segment| segment.end).chain(bases).max().unwrap_or_default()
    }

    /// The last entry in a segment. A base may be ahead of it.
    #[must_use]
    pub fn archived(&self) -> u64 {
        self.segments.iter().map(|segment| segment.end.index).max().unwrap_or(0)
    }

    /// The ranges that can be restored, judging by the names. There are several if segments are missing.
    #[must_use]
    pub fn windows(&self) -> Vec<(Point, Point)> {
        let mut windows: Vec<(Point, Point)> = Vec::new();
        for base in &self.bases {
            let reach =
                |end: Point, next: &Segment| if next.after <= end.index { end.max(next.end) } else { end };
            let end = self.segments.iter().fold(base.point, reach);
            match windows.last_mut() {
                Some((_, last)) if base.point.index <= last.index => *last = end.max(*last),
                Some(_) | None => windows.push((base.point, end)),
            }
        }
        windows
    }

    /// The bases from which a replay can reach the target, the nearest first.
    #[must_use]
    pub fn bases_for(&self, target: Target) -> Vec<&Base> {
        let starts: Vec<Point> = self.windows().into_iter().map(|(start, _)| start).collect();
        let is_usable = |Base { point, .. }: &&Base| match target {
            Target::Time(millis) => point.millis <= millis,
            // A base at the revision may also have later entries that wrote no key.
            Target::Revision(revision) => {
                point.revision < revision || (point.revision == revision && starts.contains(point))
            }
            Target::Index(index) => point.index <= index,
        };
        self.bases.iter().rev().filter(is_usable).collect()
    }
}

/// The files in a folder, which may hold several cluster IDs.
#[derive(Debug, Default)]
pub struct Catalog {
    /// Oldest first.
    pub chains: Vec<Chain>,
    /// The files that are not part of an archive.
    pub others: Vec<Stored>,
}

#[derive(Default)]
struct Listing {
    chains: BTreeMap<(u64, String), Chain>,
    others: Vec<Stored>,
}

impl Listing {
    fn add(&mut self, file: Stored) {
        if let Some(segment) = Segment::parse(&file.key) {
            self.chain(&file.key, segment.end).segments.push(segment);
        } else if let Some(base) = Base::parse(&file) {
            self.chain(&file.key, base.point).bases.push(base);
        } else {
            self.others.push(file);
        }
    }

    fn chain(&mut self, key: &str, point: Point) -> &mut Chain {
        let cluster = succession::cluster_folder(key).to_owned();
        self.chains.entry((point.chain, cluster.clone())).or_insert(Chain { cluster, ..Chain::default() })
    }

    fn finish(mut self) -> Catalog {
        for chain in self.chains.values_mut() {
            chain.bases.sort_by_key(|base| base.point);
            chain.segments.sort_by_key(|segment| (segment.after, segment.end));
        }
        Catalog { chains: self.chains.into_values().collect(), others: self.others }
    }
}

impl FromIterator<Stored> for Catalog {
    fn from_iter<T: IntoIterator<Item = Stored>>(files: T) -> Self {
        let mut listing = Listing::default();
        files.into_iter().for_each(|file| listing.add(file));
        listing.finish()
    }
}

impl Catalog {
    /// Lists a folder.
    ///
    /// # Errors
    /// The store's.
    pub async fn read(store: &Store, folder: &str) -> Result<Self, StoreError> {
        let mut listing = Listing::default();
        store.each(folder, "", |file| listing.add(file)).await?;
        Ok(listing.finish())
    }

    /// The chain that has a time or a revision, or else comes nearest to it. Unless `clusters` is empty, only those cluster IDs count.
    ///
    /// # Errors
    /// [`Unreachable`].
    pub fn chain_for(&self, target: Target, clusters: &[String]) -> Result<&Chain, Unreachable> {
        let chains = || {
            self.chains
                .iter()
                .filter(|chain| clusters.is_empty() || clusters.iter().any(|id| chain.cluster.ends_with(id)))
        };
        let usable = chains().rev().filter_map(|chain| Some((chain, *chain.bases_for(target).first()?)));
        let (usable, bases): (Vec<&Chain>, Vec<&Base>) = usable.unzip();
        let mut covering = usable.iter().filter(|chain| match target {
            Target::Time(millis) => millis <= chain.end().millis,
            Target::Revision(revision) => revision <= chain.end().revision,
            Target::Index(index) => index <= chain.end().index,
        });
        let Some(chain) = covering.next().or(usable.first()) else {
            let first = chains().find_map(|chain| chain.bases.first());
            return Err(first.map_or(Unreachable::NoBase, |base| Unreachable::TooEarly(target, base.point)));
        };
        if let Some(other) = covering.find(|other| other.cluster != chain.cluster) {
            return Err(Unreachable::Ambiguous(other.cluster.clone(), chain.cluster.clone()));
        }
        // The original may have been idle while a drill wrote its own archive.
        let keys = bases.iter().map(|base| base.file.key.as_str());
        let from_chosen = keys.skip_while(|key| succession::cluster_folder(key) != chain.cluster);
        succession::latest(from_chosen).map_err(|both| Unreachable::Ambiguous(both.original, both.copy))?;
        Ok(chain)
    }
}

/// The base of one cluster ID that a recovery window from `since` starts with. Files that end before it can be deleted.
///
/// `since` is a Unix time in seconds, by the store's clock.
#[must_use]
pub fn oldest_needed(bases: &[Base], since: i64) -> Option<Point> {
    // Both clocks must agree that a base is old, and so must all earlier ones be.
    let is_old = |base: &&Base| base.file.modified.max(base.point.millis / 1000) <= since;
    let young = bases.iter().filter(|base| !is_old(base)).map(|base| base.point).min();
    bases.iter().map(|base| base.point).filter(|point| young.is_none_or(|young| *point < young)).max()
}
