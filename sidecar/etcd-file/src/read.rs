//! Verifies a snapshot file by streaming it, and restores it in a further pass.

use std::path::Path;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use outrigger_core::auth::Auth;
use outrigger_core::mvcc::{Import, ImportCheck};
use outrigger_core::snapshot::SavedState;
use outrigger_core::values::ValueStore;
use outrigger_proto::restore::revision_floor;

use super::errors::{FileError, Problem};
use super::extras::Extras;
use super::keys::{self, Age, History, LiveKeys};
use super::open::{Buckets, Opened, Unverified};
use super::{COMPACTED, COMPACTION_BEGUN, KEYS, META, min_quota, parse_revision_key};
use crate::exclusions::Exclusions;
use crate::needs::Needs;

/// The highest revision that a restored cluster may begin at: so many writes that nobody reaches the end from there.
const MAX_REVISION: i64 = 1 << 62;

const LEAST_BUMP: i64 = 1_000_000_000;
/// More writes than a cluster takes in a second.
const BUMP_A_SECOND: i64 = 20_000;

/// What a file has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The newest revision.
    pub revision: i64,
    /// The oldest that etcd could read.
    pub compacted: i64,
    /// Living keys.
    pub keys: usize,
    /// Leases.
    pub leases: usize,
    /// Keys of the cluster's metadata.
    pub metadata: usize,
    /// The length of the application's saved state; `None` without one.
    pub app_state_bytes: Option<u64>,
    /// Commands of the application after that state.
    pub commands: usize,
    /// The application's version.
    pub app_version: u32,
    /// The file's length, with its checksum.
    pub bytes: u64,
    /// The length after decompression; `None` if the file is not compressed.
    pub unpacked_bytes: Option<u64>,
    /// How much of the quota the restored keys, leases, users and roles use.
    pub keyspace_bytes: u64,
    /// The smallest quota with which every kind of restore accepts the file, in whole MiB.
    pub min_quota_bytes: u64,
    /// Whether a checksum was there, and right; a copy of etcd's own file has none.
    pub has_checksum: bool,
    /// When it was taken, in seconds since 1970; `None` if another program wrote it.
    pub taken: Option<u64>,
    /// The last log entry in it; `None` if another program wrote it.
    pub index: Option<u64>,
    /// The cluster ID; `None` if another program wrote it.
    pub cluster: Option<u64>,
    /// Whether auth is enabled.
    pub has_users: bool,
    /// It rises with each change of a user or role.
    pub auth_revision: u64,
    /// The number of users.
    pub users: usize,
    /// The number of roles.
    pub roles: usize,
}

/// Verifies the whole file, and describes it. A compressed file is decompressed into `TMPDIR`.
///
/// # Errors
/// [`FileError`].
pub fn read(path: &Path) -> Result<Found, FileError> {
    let (_, found, _) = verify(Unverified::open(path, u64::MAX, &std::env::temp_dir())?, u64::MAX)?;
    Ok(found)
}

/// As [`read`], and checks that a cluster with this quota can be restored from the file. A compressed file is decompressed next to itself.
///
/// # Errors
/// [`FileError`].
pub fn read_within(path: &Path, quota_bytes: u64) -> Result<Found, FileError> {
    restorable(Unverified::open(path, quota_bytes, directory_of(path))?, quota_bytes)
}

/// As [`read_within`], for a file that this process has just saved.
///
/// # Errors
/// As [`read_within`].
pub fn read_just_saved(path: &Path, quota_bytes: u64) -> Result<Found, FileError> {
    restorable(Unverified::just_saved(path)?, quota_bytes)
}

/// The users and roles of a file. A compressed file is decompressed next to itself.
///
/// # Errors
/// [`FileError`].
pub fn read_auth(path: &Path) -> Result<Auth, FileError> {
    let file = Unverified::open(path, u64::MAX, directory_of(path))?;
    Ok(file.verify(|opened| super::auth::read(&opened.buckets()?))?.1)
}

fn restorable(file: Unverified<'_>, quota_bytes: u64) -> Result<Found, FileError> {
    let (opened, found, _) = verify(file, quota_bytes)?;
    first_revision(opened.path, &found, None)?;
    Ok(found)
}

/// How many revisions after a file a cluster begins if the revision floor is not above the file: more than were written since it was taken. It grows with time, so that the
/// same file gives other revisions the next time. A file that does not say when it was taken counts as taken in 1970: its own times change as it is copied.
pub(super) fn usual_bump(taken: Option<u64>) -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let seconds = i64::try_from(now.saturating_sub(taken.unwrap_or(0))).unwrap_or(0);
    LEAST_BUMP.saturating_add(seconds.saturating_mul(BUMP_A_SECOND))
}

/// Reads the file as the state of a new cluster, which begins `bump` revisions after it. A compressed file is decompressed next to itself.
///
/// # Errors
/// [`FileError`].
pub fn restore(path: &Path, bump: Option<i64>, quota_bytes: u64) -> Result<(Found, SavedState), FileError> {
    restore_in(path, bump, quota_bytes, directory_of(path))
}

/// As [`restore`], but a compressed file is decompressed into `work_dir`.
///
/// # Errors
/// [`FileError`].
pub fn restore_in(
    path: &Path,
    bump: Option<i64>,
    quota_bytes: u64,
    work_dir: &Path,
) -> Result<(Found, SavedState), FileError> {
    let file = Verified::open(path, bump, quota_bytes, work_dir)?;
    let state = file.load(None)?;
    Ok((file.found, state))
}

/// A file that a cluster can be restored from.
#[derive(Debug)]
pub struct Verified<'a> {
    /// What it has.
    pub found: Found,
    opened: Opened<'a>,
    live: LiveKeys,
    history: Option<History>,
    keeps_leases: bool,
    is_consumed: bool,
    /// The revision at which the cluster begins.
    revision: i64,
}

impl<'a> Verified<'a> {
    /// The first half of [`restore_in`].
    ///
    /// # Errors
    /// [`FileError`].
    pub fn open(
        path: &'a Path,
        bump: Option<i64>,
        quota_bytes: u64,
        work_dir: &Path,
    ) -> Result<Self, FileError> {
        Self::of(Unverified::open(path, quota_bytes, work_dir)?, bump, quota_bytes)
    }

    /// As [`Self::open`], for an uncompressed file whose checksum the caller has verified.
    ///
    /// # Errors
    /// [`FileError`].
    pub fn open_checked(path: &'a Path, bump: Option<i64>, quota_bytes: u64) -> Result<Self, FileError> {
        Self::of(Unverified::just_saved(path)?, bump, quota_bytes)
    }

    fn of(file: Unverified<'a>, bump: Option<i64>, quota_bytes: u64) -> Result<Self, FileError> {
        let (opened, found, live) = verify(file, quota_bytes)?;
        let revision = first_revision(opened.path, &found, bump)?;
        Ok(Self { found, opened, live, history: None, keeps_leases: true, is_consumed: false, revision })
    }

    /// Where the file is.
    #[must_use]
    pub const fn path(&self) -> &'a Path {
        self.opened.path
    }

    /// Makes the cluster continue at the file's revision, with its history. Nothing may be excluded.
    ///
    /// # Errors
    /// [`FileError`].
    pub fn keep_revisions(&mut self) -> Result<(), FileError> {
        let history = self.opened.buckets().and_then(|buckets| History::find(&buckets, self.found.compacted));
        self.history = Some(history.map_err(|problem| problem.at(self.opened.path))?);
        self.revision = self.found.revision;
        Ok(())
    }

    /// What a member needs for the state that [`Self::load`] builds.
    ///
    /// # Errors
    /// [`FileError`].
    pub fn needs(&self) -> Result<Needs, FileError> {
        Needs::measure(&self.opened, &self.live, self.history.as_ref())
            .map_err(|problem| problem.at(self.opened.path))
    }

    /// Leaves keys out of what [`Self::load`] builds, and returns their number. [`Self::found`] still describes the whole file.
    ///
    /// # Errors
    /// [`FileError`].
    pub fn exclude(&mut self, exclusions: &Exclusions) -> Result<u64, FileError> {
        self.keeps_leases &= !exclusions.leased_keys;
        let excluded = self.opened.buckets().and_then(|buckets| self.live.exclude(&buckets, exclusions));
        Ok(excluded.map_err(|problem| problem.at(self.opened.path))? as u64)
    }

    /// Whether the file's volume has ample room for the state beside it.
    #[must_use]
    pub fn fits_twice(&self) -> bool {
        super::draft::has_ample_room(
            directory_of(self.opened.path),
            self.found.unpacked_bytes.unwrap_or(self.found.bytes),
        )
    }

    /// Makes [`Self::load`] free the file's space as it goes, which destroys the file. The caller may delete it now.
    ///
    /// # Errors
    /// When the file is not writable.
    pub fn consume(&mut self) -> Result<(), FileError> {
        self.is_consumed = true;
        self.opened
            .make_writable()
            .map_err(|source| FileError::Io { path: self.opened.path.to_owned(), source })
    }

    /// Builds the state, with its values in `store` or else in memory.
    ///
    /// # Errors
    /// [`FileError`].
    pub fn load(&self, store: Option<Arc<dyn ValueStore>>) -> Result<SavedState, FileError> {
        let compacted = self.history.as_ref().map_or(self.revision, |history| history.compacted);
        let import = Import::new(self.revision).with_history(compacted).storing(store);
        load(self, import).map_err(|problem| problem.at(self.opened.path))
    }
}

/// The state of a cluster that starts without keys, at the revision that a file at revision 1 would give.
#[must_use]
pub fn empty_state(bump: Option<i64>) -> SavedState {
    let revision = bumped(1, None, bump).min(MAX_REVISION);
    SavedState { view: Import::new(revision).finish(), ..SavedState::default() }
}

/// The first revision after a file at `revision`: an explicit bump counts, and otherwise the revision floor.
///
/// The floor gets no margin on top. A cluster that started ahead of the clock would be above the floor of the next restore.
pub(super) fn bumped(revision: i64, taken: Option<u64>, bump: Option<i64>) -> i64 {
    match (bump, revision_floor(SystemTime::now())) {
        (Some(bump), _) => revision.saturating_add(bump),
        (None, Some(floor)) if floor > revision => floor,
        (None, _) => revision.saturating_add(usual_bump(taken)),
    }
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn first_revision(path: &Path, found: &Found, bump: Option<i64>) -> Result<i64, FileError> {
    let revision = bumped(found.revision, found.taken, bump);
    if revision > MAX_REVISION {
        let what = format!("its revision, {}, leaves no room for the bump", found.revision);
        return Err(FileError::Content { path: path.to_owned(), what });
    }
    Ok(revision)
}

/// Runs every check of a restore without keeping keys, values or application state.
fn verify(file: Unverified<'_>, quota_bytes: u64) -> Result<(Opened<'_>, Found, LiveKeys), FileError> {
    let (opened, (found, live, extras)) = file.verify(scan)?;
    let path = opened.path;
    // This program always writes a checksum. An etcd that was restored from its file keeps the stamp `taken`, and adds its own members.
    if !found.has_checksum && found.taken.is_some() && !extras.has_members {
        return Err(FileError::Checksum { path: path.to_owned() });
    }
    if found.keyspace_bytes > quota_bytes {
        let min_quota_bytes = found.min_quota_bytes;
        return Err(FileError::TooLarge { path: path.to_owned(), min_quota_bytes, quota_bytes });
    }
    Ok((opened, found, live))
}

fn scan(opened: &Opened<'_>) -> Result<(Found, LiveKeys, Extras), Problem> {
    let buckets = opened.buckets()?;
    if !buckets.has(KEYS)? {
        return Err(Problem::Content("it has no keys"));
    }
    let live = LiveKeys::find(&buckets)?;
    let mut check = ImportCheck::default();
    let leases = keys::leases(&buckets, |lease| check.lease(lease))?;
    live.versions(&buckets, None, |version, _| check.version(version))?;
    let extras = Extras::check(&buckets)?;
    let compacted = compacted(&buckets)?;
    let auth = super::auth::read(&buckets)?;
    let keyspace_bytes = check.size_bytes() + auth.size_bytes();
    let found = Found {
        revision: live.revision.max(compacted).max(1),
        compacted,
        keys: live.count,
        leases,
        metadata: extras.metadata_keys(),
        app_state_bytes: extras.app_state_bytes(),
        commands: extras.commands,
        app_version: extras.versions.current(),
        bytes: opened.bytes,
        unpacked_bytes: opened.unpacked_bytes,
        keyspace_bytes,
        min_quota_bytes: min_quota(keyspace_bytes, opened.bytes.max(opened.unpacked_bytes.unwrap_or(0))),
        has_checksum: opened.has_checksum,
        taken: extras.taken,
        index: extras.index,
        cluster: extras.cluster.filter(|_| !extras.has_members),
        has_users: auth.is_enabled(),
        auth_revision: auth.revision(),
        users: auth.user_count(),
        roles: auth.role_count(),
    };
    Ok((found, live, extras))
}

fn compacted(buckets: &Buckets<'_>) -> Result<i64, Problem> {
    // One that was begun is finished by whoever opens the file next.
    let mut compacted = 0;
    for name in [COMPACTED, COMPACTION_BEGUN] {
        let at = buckets.get(META, name)?.and_then(|key| parse_revision_key(&key)).map_or(0, |(at, ..)| at);
        compacted = compacted.max(at);
    }
    Ok(compacted)
}

/// Builds the state of a verified file.
fn load(file: &Verified<'_>, mut import: Import) -> Result<SavedState, Problem> {
    let buckets = file.opened.buckets()?;
    if file.keeps_leases {
        keys::leases(&buckets, |lease| import.lease(lease))?;
    }
    let versions = file.opened.buckets()?.consuming(file.is_consumed);
    file.live.versions(&versions, file.history.as_ref(), |version, age| match age {
        Age::Live => import.version(version),
        Age::Past => import.past(version),
    })?;
    Extras::load(&buckets, import.finish().with_auth(super::auth::read(&buckets)?))
}
