//! A pod's *scratch directories* are its `/tmp` and the program's other emptyDirs. A new pod would have only what its image and its init
//! containers have put there, so what a run has added is removed together with the ignored files.

use std::collections::HashSet;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use outrigger_settings::files::Ignore;

use super::owner::in_own;
use super::sweep::{Choice, sweep};
use super::{Directory, create_draft, mark, publish_draft};
use crate::error::DirectoryError;
use crate::scope::Scope;

/// The paths that were there before the runs, each followed by a zero byte. It exists only while a run may have added others.
const BEFORE_RUNS: &str = "scratch";

impl Directory {
    /// Precedes a run. Records what the scratch directories have, unless that is recorded already.
    ///
    /// # Errors
    /// If the record cannot be written.
    pub fn note_scratch(&self, directories: &[PathBuf]) -> Result<(), DirectoryError> {
        let (root, record) = (&self.scope.root, mark(&self.scope.root, BEFORE_RUNS));
        if directories.is_empty() || Self::status_of(&record).is_ok() {
            return Ok(());
        }
        let mut paths = Vec::new();
        sweep_all(directories, &mut |path, _| {
            paths.extend(path.as_os_str().as_encoded_bytes().iter().chain(&[0]));
            false
        })?;
        let written = create_draft(root, BEFORE_RUNS, 0o600).and_then(|mut file| file.write_all(&paths));
        written.and_then(|()| publish_draft(root, BEFORE_RUNS)).map_err(DirectoryError::io(&record))
    }

    /// Removes what the runs have added since then.
    ///
    /// # Errors
    /// If some of it stays.
    pub fn clear_scratch(&self, directories: &[PathBuf]) -> Result<(), DirectoryError> {
        let record = mark(&self.scope.root, BEFORE_RUNS);
        let paths = match Self::on_file(&record, |path| fs::read(path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            read => read.map_err(DirectoryError::io(&record))?,
        };
        let paths: HashSet<&[u8]> = paths.split(|byte| *byte == 0).collect();
        sweep_all(directories, &mut |path, _| !paths.contains(path.as_os_str().as_encoded_bytes()))?;
        in_own(&self.scope.root, |own| fs::remove_file(own.join(BEFORE_RUNS)))
            .map_err(DirectoryError::io(&record))
    }
}

/// The choice gets absolute paths.
fn sweep_all(directories: &[PathBuf], is_chosen: Choice<'_>) -> Result<(), DirectoryError> {
    // An image may lack /tmp, or have a link there that leads to a persistent volume.
    let is_real = |path: &&PathBuf| path.is_dir() && path.canonicalize().is_ok_and(|real| real == **path);
    for directory in directories.iter().filter(is_real) {
        let scope = Scope::new(directory, Ignore::default()).map_err(DirectoryError::io(directory))?;
        sweep(&scope, &mut |path: &Path, is_directory| is_chosen(&directory.join(path), is_directory))?;
    }
    Ok(())
}
