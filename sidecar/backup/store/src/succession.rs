//! Which history has replaced which, and what a writer records about its own (ADR 21).
//!
//! A drill and a real disaster recovery both restore production's backup, and the store cannot tell them apart. So a cluster replaces another
//! only if Kubernetes proves that the other is gone, or a person says that it takes over.
//!
//! The proof is that a Kubernetes cluster has one RaftCluster of a name, and that all histories of a folder have the same name.

use std::collections::BTreeMap;

use outrigger_proto::ancestry::Ancestry;

use crate::catalog::Catalog;
use crate::history::History;
use crate::legacy;
use crate::record::{Basis, FORMAT, Record, Replacement, Seen, relative};

/// The most histories that a warning names, so that it fits in an Event.
const MAX_NAMED: usize = 3;

/// A backup Job or an archiver.
#[derive(Clone, Debug, Default)]
pub struct Writer {
    /// Its cluster ID.
    pub cluster: String,
    /// What the members have recorded.
    pub ancestry: Option<Ancestry>,
    /// Where the cluster runs, such as a fingerprint of its Kubernetes cluster.
    pub site: Option<String>,
    /// The fingerprint of the Kubernetes cluster in which it is the only RaftCluster of its name. Unlike a site, no manifest copies it.
    pub kubernetes_id: Option<String>,
    /// A person has confirmed that it replaces the other clusters of its name.
    pub takes_over: bool,
    /// The last committed entry, if a quorum has confirmed it after the catalog was read.
    pub confirmed_index: Option<u64>,
    /// For an archiver: what it read from the same members before they changed their cluster ID.
    pub previous: Option<Previous>,
}

/// The end of an earlier cluster ID's log.
#[derive(Clone, Debug)]
pub struct Previous {
    /// That cluster ID.
    pub cluster: String,
    /// Its last entry.
    pub index: u64,
}

impl History {
    /// How it is known that this history replaces the other one, if it does.
    pub(crate) fn replaces(&self, other: &Self) -> Option<Basis> {
        let holds = |it: &&Replacement| it.basis == Basis::Retired || !other.has_gone_past(it.seen);
        let recorded = self.replacements().filter(|it| it.cluster == other.id()).filter(holds);
        recorded.map(|it| it.basis).max().or_else(|| legacy::replaces(self, other).then_some(Basis::Inferred))
    }

    /// Whether a record shows that it came after this cluster ID.
    pub(crate) fn is_after(&self, id: &str) -> bool {
        self.descends_from(id) || self.replacements().any(|it| it.cluster == id)
    }

    /// Whether a record says that it has replaced the other one, and no inference was needed for that.
    fn is_recorded_successor_of(&self, other: &Self) -> bool {
        self.replaces(other) >= Some(Basis::Restored)
    }
}

impl Catalog {
    /// The histories that nothing replaces.
    #[must_use]
    pub fn current(&self) -> Vec<&History> {
        self.histories.iter().filter(|history| self.is_current(history)).collect()
    }

    /// Whether nothing replaces the history.
    #[must_use]
    pub fn is_current(&self, history: &History) -> bool {
        self.histories.iter().all(|new| new.replaces(history).is_none())
    }

    /// A history, followed by all that it replaces, also through others.
    #[must_use]
    pub fn line<'a>(&'a self, history: &'a History) -> Vec<&'a History> {
        let (mut line, mut visited) = (vec![history], 0);
        while let Some(new) = line.get(visited).copied() {
            for old in self.histories.iter().rev().filter(|old| new.replaces(old).is_some()) {
                if line.iter().all(|known| known.folder != old.folder) {
                    line.push(old);
                }
            }
            visited += 1;
        }
        line
    }
}

impl Writer {
    /// The record that must be stored before the writer's next file, if it knows anything new.
    #[must_use]
    pub fn record(&self, catalog: &Catalog, now_millis: i64) -> Option<Record> {
        let blank = History::default();
        let own = catalog.history(&self.cluster).unwrap_or(&blank);
        let is_ahead = |index: u64| self.confirmed_index.is_some_and(|confirmed| index > confirmed);
        // The first record ends the inference, so it names the chains that were inferred to be discarded too.
        let chains =
            own.chains.iter().filter(|chain| own.records.iter().all(|record| !record.discards(chain)));
        let chains = chains.map(|chain| chain.end()).filter(|end| is_ahead(end.index));
        let backups =
            own.valid_backups().filter(|backup| backup.position.is_some_and(|at| is_ahead(at.index)));
        let record = Record {
            format: FORMAT,
            written_millis: now_millis,
            ancestry: self.ancestry.clone(),
            site: self.exclusive_site().or_else(|| self.site.clone()),
            replaces: self.replacements(catalog, own),
            discarded_chains: chains.map(|end| (end.chain, end.index)).collect(),
            discarded_backups: backups.map(|backup| relative(&backup.file.key).to_owned()).collect(),
        };
        let is_news = own.records.is_empty()
            || (own.ancestry().is_none() && self.ancestry.is_some())
            || (self.kubernetes_id.is_some() && !self.shares_exclusive_site(own))
            || !record.replaces.is_empty()
            || !record.discarded_chains.is_empty()
            || !record.discarded_backups.is_empty();
        is_news.then_some(record)
    }

    /// The replacements that are not recorded yet.
    fn replacements(&self, catalog: &Catalog, own: &History) -> Vec<Replacement> {
        let mut found: BTreeMap<&str, Basis> = BTreeMap::new();
        let may_replace = |other: &&History| other.id() != self.cluster && !other.is_after(&self.cluster);
        if let Some(ancestry) = &self.ancestry {
            // Later, another current history may be a newer sibling.
            let is_first = own.ancestry().is_none();
            let is_related =
                |old: &&History| ancestry.from.iter().any(|id| id == old.id() || old.descends_from(id));
            let related = catalog.current().into_iter().filter(|it| catalog.line(it).iter().any(is_related));
            // A copy of the PVCs in another Kubernetes cluster names production's ID too, and a recovery there does not stop production.
            let is_gone = |other: &&History| self.shares_exclusive_site(other);
            let retired =
                Vec::from_iter(ancestry.retired.iter().filter_map(|id| catalog.history(id)).filter(is_gone));
            let gone = related.filter(is_gone).chain(retired.iter().copied());
            for last in gone.filter(|_| is_first).filter(may_replace) {
                // Naming them all keeps them replaced when the folder of `last` is deleted.
                for old in catalog.line(last).into_iter().filter(may_replace) {
                    let is_direct = old.id() == last.id() || ancestry.from.iter().any(|id| id == old.id());
                    let basis = last.replaces(old).max(is_direct.then_some(Basis::Restored));
                    found.insert(old.id(), basis.unwrap_or(Basis::Inferred));
                }
            }
            found.extend(retired.iter().map(|old| (old.id(), Basis::Retired)));
            found.retain(|id, _| own.replacements().all(|known| known.cluster != *id));
        }
        for other in catalog.histories.iter().filter(|_| self.takes_over).filter(may_replace) {
            if !own.is_recorded_successor_of(other) {
                found
                    .entry(other.id())
                    .and_modify(|it| *it = Basis::TakenOver.max(*it))
                    .or_insert(Basis::TakenOver);
            }
        }
        let replacement = |(id, basis): (&str, Basis)| {
            let mut seen = catalog.history(id).map(|old| old.extent.seen).unwrap_or_default();
            // The parent's archiver may still upload entries that this cluster has.
            let inherited =
                self.ancestry.as_ref().filter(|it| it.from.first().is_some_and(|parent| parent == id));
            seen.index = seen.index.max(inherited.map_or(0, |it| it.index));
            Replacement { cluster: id.to_owned(), basis, seen }
        };
        found.into_iter().map(replacement).chain(self.late_upload(own)).collect()
    }

    /// Renews a replacement that a backup recorded before the archiver's last upload. That upload does not show that the old cluster is alive.
    fn late_upload(&self, own: &History) -> Option<Replacement> {
        let Previous { cluster, index } = self.previous.as_ref()?;
        let known = own.replacements().filter(|it| it.cluster == *cluster).max_by_key(|it| it.seen.index)?;
        (known.seen.index < *index)
            .then(|| Replacement { seen: Seen { index: *index, ..known.seen }, ..known.clone() })
    }

    /// The site at which no other cluster of this name can be running. A site that the user has named is qualified by the Kubernetes cluster.
    fn exclusive_site(&self) -> Option<String> {
        let id = self.kubernetes_id.as_ref()?;
        let named = self.site.as_ref().filter(|site| *site != id);
        Some(named.map_or_else(|| id.clone(), |site| format!("{site}@{id}")))
    }

    /// Whether the history has run at the writer's exclusive site. If it is another cluster's, that cluster is gone.
    fn shares_exclusive_site(&self, history: &History) -> bool {
        self.exclusive_site().is_some_and(|own| history.sites().any(|site| site == own))
    }

    fn shares_site(&self, other: &History) -> bool {
        // A named site is the same with and without its Kubernetes cluster.
        other.sites().any(|site| site.split('@').next() == self.site.as_deref())
    }

    fn rivals<'a>(&self, catalog: &'a Catalog) -> Vec<&'a History> {
        catalog.current().into_iter().rev().filter(|other| other.id() != self.cluster).collect()
    }

    /// The cluster at another site that the writer may be a copy of. Its files are then marked as unconfirmed.
    #[must_use]
    pub fn original<'a>(&self, catalog: &'a Catalog) -> Option<&'a History> {
        if self.site.is_none()
            || self.takes_over
            || catalog.history(&self.cluster).is_some_and(History::is_confirmed)
        {
            return None;
        }
        let is_elsewhere = |other: &History| other.sites().next().is_some() && !self.shares_site(other);
        self.rivals(catalog).into_iter().find(|other| other.is_confirmed() && is_elsewhere(other))
    }

    /// Why a restore of the latest backup will not select the writer's history. `is_restored` is the user's word for it.
    #[must_use]
    pub fn warning(&self, catalog: &Catalog, is_restored: bool) -> Option<String> {
        if let Some((key, problem)) = &catalog.unreadable {
            return Some(format!(
                "cannot read the record {key}: {problem}; put it back, or take it out of the archive tier"
            ));
        }
        let (own, id, home) = (catalog.history(&self.cluster)?, &self.cluster, &catalog.folder);
        let mut rivals = self.rivals(catalog);
        if let Some(History { folder, .. }) = rivals.iter().find(|other| other.is_after(id)) {
            return Some(format!(
                "another cluster with this name, such as a drill, has started in {folder} while this one is running, so a restore of the \
                 latest backup is refused, also after a take-over. Give that cluster another prefix (--s3-prefix or --folder-path), and move \
                 its folder out of {home}"
            ));
        }
        let original = self.original(catalog);
        let started_empty = self.ancestry.as_ref().is_some_and(|ancestry| ancestry.from.is_empty());
        if is_restored && started_empty && original.is_none() {
            rivals.retain(|other| !legacy::is_unrecorded(other));
        }
        if rivals.is_empty() {
            return None;
        }
        let folders =
            Vec::from_iter(rivals.iter().take(MAX_NAMED).map(|other| other.folder.as_str())).join(", ");
        let cause = match original {
            Some(_) => format!(
                "this backup is unconfirmed, because {folders} has backups from another site (Kubernetes cluster)"
            ),
            None => format!("another cluster with this name has backups in {folders}"),
        };
        Some(format!(
            "{cause}, so a restore of the latest backup in {home} is refused unless it names a cluster ID's folder. If this cluster is a \
             drill, back up to another prefix (--s3-prefix or --folder-path) and delete {}. If it replaces the other, take a backup with \
             --take-over; on Kubernetes, annotate the RaftCluster with outrigger.dev/take-over-backups={id} and take a backup",
            own.folder
        ))
    }

    /// The histories that the writer's retention may cover: it is current, and has replaced them by a recorded fact.
    #[must_use]
    pub fn prunable<'a>(&self, catalog: &'a Catalog) -> Vec<&'a History> {
        let own = catalog.current().into_iter().find(|own| own.id() == self.cluster);
        let Some(own) = own.filter(|_| catalog.unreadable.is_none()) else { return Vec::new() };
        let replaced = catalog.histories.iter().filter(|old| own.is_recorded_successor_of(old));
        replaced.filter(|old| self.takes_over || self.shares_site(old)).collect()
    }
}
