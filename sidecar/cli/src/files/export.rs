//! `outrigger files export` and `status`, and the directory that `backup extract-files` writes too.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use outrigger_backup::archive::time_text;
use outrigger_files::{Head, Keys};
use outrigger_files_io::Restore;
use serde_json::json;

use super::archive::Scratch;
use super::download::Download;
use super::store::{Store, give_up_after};
use super::{FilesError, archive, failed};
use crate::args::files::ExportArgs;
use crate::connect::Endpoints;
use crate::error::CliError;
use crate::output::{Format, Output, note};

/// A busy cluster can compact the revision while it is read.
const ATTEMPTS: u32 = 5;

/// Files on their way out. They get their name only when they are complete and verified.
pub(crate) struct Export<'a> {
    args: &'a ExportArgs,
    draft: Scratch,
    download: Download<'static>,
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
        let restore = Restore::into_new(draft.path()).map_err(failed)?;
        Ok(Self {
            args,
            draft,
            download: Download::new(Keys::of(&args.of.election), Box::new(|_| Ok(Some(restore)))),
        })
    }

    /// Takes the next key under the election's prefix.
    pub(crate) fn push(&mut self, key: &[u8], value: Vec<u8>) -> Result<(), CliError> {
        self.download.push(key, value).map_err(failed)
    }

    pub(crate) fn finish(self) -> Result<(), CliError> {
        let Self { args, mut draft, download } = self;
        let loaded = download.finish().map_err(failed)?;
        let Head { cut, count, bytes, time, .. } = *loaded.tree.head();
        if cut == 0 {
            return Err(failed(FilesError::NothingStored(args.of.election.clone())));
        }
        let to = &args.destination;
        if to.as_os_str() == "-" {
            archive::pack(draft.path())?;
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
    let mut store = Store::new(endpoints, Keys::of(&args.of.election));
    let mut attempts = 0;
    loop {
        let mut export = Export::new(args)?;
        attempts += 1;
        match store.read(revision, &mut export.download).await {
            Ok(_) => return export.finish(),
            Err(CliError::Refused { code: tonic::Code::OutOfRange, text, .. })
                if revision > 0 && text.contains("compacted") =>
            {
                return Err(CliError::Incomplete(format!(
                    "revision {revision} is compacted: take it from a continuous backup, with `outrigger backup extract-files --to-revision {revision}`"
                )));
            }
            Err(CliError::Refused { code: tonic::Code::OutOfRange, .. })
                if revision == 0 && attempts < ATTEMPTS => {}
            Err(CliError::Refused { code: tonic::Code::OutOfRange, .. }) if revision > 0 => {
                return Err(CliError::Usage(format!(
                    "--rev {revision} is in the future: `outrigger files status` shows the last change"
                )));
            }
            Err(error) if attempts < ATTEMPTS && error.is_temporary() => {}
            Err(error) => return Err(error),
        }
    }
}

pub(super) async fn status(
    endpoints: &Endpoints,
    election: &str,
    output: &mut Output,
) -> Result<(), CliError> {
    let mut store = Store::new(endpoints, Keys::of(election));
    let found = store.get(store.keys.head(), &mut give_up_after(ATTEMPTS)).await?;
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
