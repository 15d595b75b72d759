//! `outrigger files export` and `status`, and the directory that `backup extract-files` writes too.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use outrigger_connect::{ConnectError, Endpoints};
use outrigger_files::{Head, Keys};
use outrigger_replicator::{Download, Downloaded, FailureKind, FilesError, Members, Store, give_up_after};
use outrigger_text::PathError;

use super::archive::{self, Scratch};
use crate::error::{TransferError, failed};

/// A busy cluster can compact the revision while it is read.
const ATTEMPTS: u32 = 20;

/// Files on their way out. They get their name only when they are complete and verified.
#[derive(Debug)]
pub struct Export<'a> {
    election: &'a str,
    to: &'a Path,
    draft: Scratch,
}

impl<'a> Export<'a> {
    /// `to` is a new or empty directory, or `-` for a tar archive on standard output.
    pub fn new(election: &'a str, to: &'a Path) -> Result<Self, TransferError> {
        let draft = if to.as_os_str() == "-" {
            archive::refuse_terminal(
                &std::io::stdout(),
                "redirect it to a file, and do not pass -t to kubectl exec",
            )?;
            archive::work_directory()?
        } else {
            Scratch::create(parent_of_new(to)?).map_err(PathError::of(to, "created"))?
        };
        Ok(Self { election, to, draft })
    }

    /// Prepares to take the keys from elsewhere than a cluster.
    pub fn download(&self) -> Result<Download, TransferError> {
        Download::new(Keys::of(self.election), self.draft.path()).map_err(failed)
    }

    /// Writes the files to the destination, and returns their head.
    pub fn finish(self, Downloaded { mut loaded, staging }: Downloaded) -> Result<Head, TransferError> {
        let Self { election, to, mut draft } = self;
        let head = loaded.tree.head().clone();
        if head.cut == 0 {
            return Err(failed(FilesError::NothingStored(election.to_owned())));
        }
        let is_archive = to.as_os_str() == "-";
        staging.export(draft.path(), &mut loaded, !is_archive).map_err(failed)?;
        if is_archive {
            archive::pack(draft.path(), &loaded).map_err(TransferError::Output)?;
        } else {
            // An empty directory keeps its mode. A new one is private, because the files may include keys.
            let mode = fs::metadata(to).map_or(Permissions::from_mode(0o700), |it| it.permissions());
            let synced = File::open(draft.path()).and_then(|it| Ok(rustix::fs::syncfs(it)?));
            let moved = synced
                .and_then(|()| fs::set_permissions(draft.path(), mode))
                .and_then(|()| fs::rename(draft.path(), to));
            moved.map_err(PathError::of(to, "replaced; name a new directory within it"))?;
            draft.directory.disable_cleanup(true);
        }
        Ok(head)
    }
}

/// The directory beside which a destination is written.
fn parent_of_new(to: &Path) -> Result<&Path, TransferError> {
    let parent = to.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let problem = if fs::read_dir(to).map_or(to.symlink_metadata().is_ok(), |mut it| it.next().is_some()) {
        "exists already, and is no empty directory: name a new one"
    } else if to.file_name().is_none() {
        "cannot be replaced: name a new directory within it"
    } else if to.extension().is_some_and(|it| ["tar", "tgz", "gz"].iter().any(|known| it == *known)) {
        "would be a directory: for an archive, pass - and redirect the output"
    } else if !parent.is_dir() {
        "has no parent directory: create that first"
    } else {
        return Ok(parent);
    };
    Err(TransferError::Destination { to: to.to_owned(), problem })
}

/// Writes the files as they were at `revision`, or the latest for 0. See [`Export::new`] for `to`. `note` shows the progress.
///
/// # Errors
/// If the files cannot be read or written.
pub async fn export(
    endpoints: &Endpoints,
    election: &str,
    to: &Path,
    revision: i64,
    note: fn(&str),
) -> Result<Head, TransferError> {
    let mut store = Store::new(Members::noting(endpoints, note), election);
    let export = Export::new(election, to)?;
    match store.download(revision, export.draft.path(), &mut give_up_after(ATTEMPTS)).await {
        Ok(downloaded) => export.finish(downloaded),
        Err(FilesError::Cluster(failure)) if failure.kind == FailureKind::Compacted => {
            Err(TransferError::Compacted(revision))
        }
        Err(error) => {
            let error = failed(error);
            let is_future = revision > 0
                && matches!(
                    error,
                    TransferError::Connect(ConnectError::Refused { code: tonic::Code::OutOfRange, .. })
                );
            Err(if is_future { TransferError::FutureRevision(revision) } else { error })
        }
    }
}

/// The head of the stored files, and the revision of their last change.
///
/// # Errors
/// If none are stored, or the request fails.
pub async fn status(endpoints: &Endpoints, election: &str) -> Result<(Head, i64), TransferError> {
    let mut store = Store::new(Members::new(endpoints), election);
    let found = store.get(store.keys.head(), &mut give_up_after(5)).await.map_err(failed)?;
    let revision = found.as_ref().map_or(0, |found| found.mod_revision);
    let head =
        found.map(|found| Head::parse(&found.value)).transpose().map_err(failed)?.filter(|head| head.cut > 0);
    Ok((head.ok_or_else(|| failed(FilesError::NothingStored(election.to_owned())))?, revision))
}
