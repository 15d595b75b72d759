//! `outrigger files export` and `status`, and the directory that `backup extract-files` writes too.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use outrigger_backup::archive::time_text;
use outrigger_connect::ConnectError;
use outrigger_files::{Head, Keys};
use outrigger_replicator::{Download, Downloaded, FailureKind, FilesError, Store, give_up_after};
use outrigger_transfer::Members;
use serde_json::json;

use super::archive::Scratch;
use super::{archive, failed};
use crate::args::files::ExportArgs;
use crate::connect::Endpoints;
use crate::error::CliError;
use crate::output::{Format, Output, note};

/// A busy cluster can compact the revision while it is read.
const ATTEMPTS: u32 = 20;

/// Files on their way out. They get their name only when they are complete and verified.
pub(crate) struct Export<'a> {
    args: &'a ExportArgs,
    draft: Scratch,
}

impl<'a> Export<'a> {
    pub(crate) fn new(args: &'a ExportArgs) -> Result<Self, CliError> {
        let to = &args.destination;
        let unwritable = |source| CliError::File { path: to.clone(), done: "created", source };
        let draft = if to.as_os_str() == "-" {
            archive::refuse_terminal(
                &std::io::stdout(),
                "redirect it to a file, and do not pass -t to kubectl exec",
            )?;
            archive::work_directory()?
        } else {
            Scratch::create(parent_of_new(to)?).map_err(unwritable)?
        };
        Ok(Self { args, draft })
    }

    /// Prepares to take the keys from elsewhere than a cluster.
    pub(crate) fn download(&self) -> Result<Download, CliError> {
        Download::new(Keys::of(&self.args.of.election), self.draft.path()).map_err(failed)
    }

    pub(crate) fn finish(self, Downloaded { loaded, staging }: Downloaded) -> Result<(), CliError> {
        let Self { args, mut draft } = self;
        let Head { cut, count, bytes, time, .. } = *loaded.tree.head();
        if cut == 0 {
            return Err(failed(FilesError::NothingStored(args.of.election.clone())));
        }
        staging.export(draft.path(), &loaded).map_err(failed)?;
        let to = &args.destination;
        if to.as_os_str() == "-" {
            archive::pack(draft.path(), &loaded)?;
        } else {
            // An empty directory keeps its mode. A new one is private, because the files may include keys.
            let mode = fs::metadata(to).map_or(Permissions::from_mode(0o700), |it| it.permissions());
            let synced = File::open(draft.path()).and_then(|it| Ok(rustix::fs::syncfs(it)?));
            let moved = synced
                .and_then(|()| fs::set_permissions(draft.path(), mode))
                .and_then(|()| fs::rename(draft.path(), to));
            moved.map_err(|source| CliError::File {
                path: to.clone(),
                done: "replaced; name a new directory within it",
                source,
            })?;
            draft.directory.disable_cleanup(true);
        }
        note(&format!("exported {count} entries, {bytes} bytes, last changed at {}", time_text(time * 1000)));
        Ok(())
    }
}

/// The directory beside which a destination is written.
fn parent_of_new(to: &Path) -> Result<&Path, CliError> {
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
    Err(CliError::Usage(format!("{to:?} {problem}")))
}

pub(super) async fn export(endpoints: &Endpoints, args: &ExportArgs, revision: i64) -> Result<(), CliError> {
    let mut store = Store::new(Members::new(endpoints), &args.of.election);
    let export = Export::new(args)?;
    match store.download(revision, export.draft.path(), &mut give_up_after(ATTEMPTS)).await {
        Ok((downloaded, _)) => export.finish(downloaded),
        Err(FilesError::Cluster(failure)) if failure.kind == FailureKind::Compacted => {
            Err(CliError::Incomplete(format!(
                "revision {revision} is compacted: take it from a continuous backup, with `outrigger backup extract-files --to-revision {revision}`"
            )))
        }
        Err(error) => {
            let error = failed(error);
            let is_future = revision > 0
                && matches!(
                    error,
                    CliError::Connect(ConnectError::Refused { code: tonic::Code::OutOfRange, .. })
                );
            let remedy =
                format!("--rev {revision} is in the future: `outrigger files status` shows the last change");
            Err(if is_future { CliError::Usage(remedy) } else { error })
        }
    }
}

pub(super) async fn status(
    endpoints: &Endpoints,
    election: &str,
    output: &mut Output,
) -> Result<(), CliError> {
    let mut store = Store::new(Members::new(endpoints), election);
    let found = store.get(store.keys.head(), &mut give_up_after(5)).await.map_err(failed)?;
    let revision = found.as_ref().map_or(0, |found| found.mod_revision);
    let head =
        found.map(|found| Head::parse(&found.value)).transpose().map_err(failed)?.filter(|head| head.cut > 0);
    let Head { count, bytes, time, .. } =
        head.ok_or_else(|| failed(FilesError::NothingStored(election.to_owned())))?;
    let time = time_text(time * 1000);
    Ok(match output.format() {
        Format::Json => {
            output.json(&json!({ "entries": count, "bytes": bytes, "revision": revision, "time": time }))
        }
        Format::Table => {
            let row = vec![count.to_string(), bytes.to_string(), revision.to_string(), time];
            output.table(&["ENTRIES", "BYTES", "REVISION", "LAST CHANGE"], &[row])
        }
    }?)
}
