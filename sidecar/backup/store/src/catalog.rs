//! Sorts the listing of a folder into histories.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write as _};

use outrigger_text::error_chain;

use crate::archive::{Base, Chain, Point, Segment};
use crate::history::History;
use crate::name::{self, cluster_folder};
use crate::record::{Position, Record};
use crate::{Store, StoreError, Stored, legacy};

/// Room for thousands of replaced histories.
const MAX_RECORD_BYTES: usize = 1 << 20;

/// What a folder holds.
#[derive(Debug, Default)]
pub struct Catalog {
    /// The folder, without a slash at either end.
    pub folder: String,
    /// In the order of their first times, which decides nothing.
    pub histories: Vec<History>,
    /// Whether there are files that belong to none of them.
    pub has_other_files: bool,
    /// The key of a record that cannot be read, and why.
    pub(crate) unreadable: Option<(String, String)>,
}

/// A catalog under construction.
#[derive(Default)]
pub(crate) struct Listing {
    histories: BTreeMap<String, History>,
    chains: BTreeMap<(String, u64), Chain>,
    /// Each position with its key, by its folder and its subject.
    positions: BTreeMap<String, BTreeMap<String, (Position, String)>>,
    /// The records that are still to be read.
    pub(crate) record_keys: Vec<String>,
    catalog: Catalog,
}

impl Listing {
    pub(crate) fn add(&mut self, file: Stored) {
        let folder = cluster_folder(&file.key).to_owned();
        if let Some(segment) = Segment::parse(&file.key) {
            let chain = self.chain(folder, segment.end);
            chain.last_upload = chain.last_upload.max(file.modified);
            chain.segments.push(segment);
            chain.max_segment_bytes = chain.max_segment_bytes.max(file.bytes);
        } else if let Some(base) = Base::parse(&file) {
            self.chain(folder, base.point).bases.push(base);
        } else if let Some((position, subject)) = Position::parse(&file.key) {
            self.positions
                .entry(folder)
                .or_default()
                .insert(subject.to_owned(), (position, file.key.clone()));
        } else if Record::is_key(&file.key) {
            self.record_keys.push(file.key);
        } else if name::taken(&file.key).is_some() {
            self.histories.entry(folder).or_default().add_backup(file);
        } else {
            self.catalog.has_other_files = true;
        }
    }

    pub(crate) fn add_record(&mut self, key: &str, content: Result<Vec<u8>, String>) {
        let history = self.histories.entry(cluster_folder(key).to_owned()).or_default();
        match content.and_then(|content| Record::parse(key, &content)) {
            Ok(record) => history.records.push(record),
            Err(problem) => self.catalog.unreadable = Some((key.to_owned(), problem)),
        }
    }

    fn chain(&mut self, cluster: String, point: Point) -> &mut Chain {
        self.chains.entry((cluster.clone(), point.chain)).or_insert(Chain { cluster, ..Chain::default() })
    }

    pub(crate) fn finish(self, folder: &str) -> Catalog {
        let Self { mut histories, chains, mut positions, mut catalog, .. } = self;
        for ((folder, _), mut chain) in chains {
            chain.bases.sort_by_key(|base| base.point);
            chain.segments.sort_by_key(|segment| (segment.after, segment.end));
            histories.entry(folder).or_default().chains.push(chain);
        }
        for (folder, mut history) in histories {
            let mut positions = positions.remove(&folder).unwrap_or_default();
            for backup in &mut history.backups {
                backup.position = positions.remove(&Position::subject(&backup.file.key)).map(|(at, _)| at);
            }
            for discarded in history.records.iter().flat_map(|record| &record.discarded_backups) {
                positions.remove(&Position::subject(&name::under(&folder, discarded)));
            }
            history.missing = positions.into_values().max();
            history.measure();
            history.inferred = legacy::infer_record(&history);
            catalog.histories.push(History { folder, ..history });
        }
        let folder = folder.trim_matches('/');
        // A history that was moved into a subfolder has been set aside.
        if catalog.histories.iter().any(|history| history.home() == Some(folder)) {
            let listed = catalog.histories.len();
            catalog.histories.retain(|history| history.home() == Some(folder));
            catalog.has_other_files |= catalog.histories.len() < listed;
        }
        catalog.histories.sort_by_key(History::started_millis);
        Catalog { folder: folder.to_owned(), ..catalog }
    }
}

impl Catalog {
    /// Lists a folder, and reads its records.
    ///
    /// # Errors
    /// The store's.
    pub async fn read(store: &Store, folder: &str) -> Result<Self, StoreError> {
        let mut listing = Listing::default();
        store.each(folder, "", |file| listing.add(file)).await?;
        for key in std::mem::take(&mut listing.record_keys) {
            let mut content = Vec::new();
            let read = store.read(&key, |piece| {
                if content.len() + piece.len() > MAX_RECORD_BYTES {
                    return Err(io::ErrorKind::FileTooLarge.into());
                }
                content.write_all(piece)
            });
            match read.await {
                Err(error) if error.is_temporary() => return Err(error),
                // One bad record must stop neither backups nor a restore of a named history.
                read => listing.add_record(&key, read.map(|()| content).map_err(|error| error_chain(&error))),
            }
        }
        Ok(listing.finish(folder))
    }

    /// The history of a cluster ID.
    #[must_use]
    pub fn history(&self, id: &str) -> Option<&History> {
        self.histories.iter().find(|history| history.id() == id)
    }

    /// The history of a cluster ID in any of its [spellings](name::cluster_ids).
    #[must_use]
    pub fn named(&self, text: &str) -> Option<&History> {
        name::cluster_ids(text).iter().find_map(|id| self.history(id))
    }

    /// The history that this one was restored from, that one's parent, and so on. Each comes with the last entry that was inherited from it.
    pub(crate) fn parents<'a>(
        &'a self,
        history: &History,
    ) -> impl Iterator<Item = (&'a History, u64)> + use<'a> {
        let parent = |child: &History| {
            let ancestry = child.ancestry()?;
            Some((self.history(ancestry.from.first()?)?, ancestry.index))
        };
        std::iter::successors(parent(history), move |(child, _)| parent(child)).take(self.histories.len())
    }

    /// Whether a base or a backup of this listing is absent from a later one, as after retention.
    #[must_use]
    pub fn has_lost_files_in(&self, later: &Self) -> bool {
        let kept: BTreeSet<&Stored> = later.histories.iter().flat_map(History::states).collect();
        self.histories.iter().flat_map(History::states).any(|file| !kept.contains(file))
    }

    /// Whether any cluster ID has an encrypted backup or base.
    #[must_use]
    pub fn has_encrypted_files(&self) -> bool {
        self.histories.iter().any(History::has_encrypted_files)
    }

    /// Whether the folder has no data, and no record of a cluster that started with any.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let is_empty =
            |it: &History| it.is_empty() && it.ancestry().is_some_and(|origin| origin.from.is_empty());
        !self.has_other_files && self.histories.iter().all(is_empty)
    }

    /// Adds a record that was just stored for a cluster ID.
    pub fn add_record(&mut self, id: &str, record: Record) {
        if let Some(history) = self.histories.iter_mut().find(|history| history.id() == id) {
            history.inferred = None;
            return history.records.push(record);
        }
        let folder = name::under(&self.folder, id);
        self.histories.push(History { folder, records: vec![record], ..History::default() });
    }

    /// Notes the position that was read from a backup.
    pub fn set_position(&mut self, key: &str, position: Position) {
        let backups = self.histories.iter_mut().flat_map(|history| &mut history.backups);
        backups.filter(|backup| backup.file.key == key).for_each(|backup| backup.position = Some(position));
    }
}
