//! The files that a restore or an import has replaced may exist nowhere else, but the program must not serve them.
//!
//! Each is first renamed into `.outrigger`, which takes one call. All of them leave the directory before a program starts.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, symlink,
};
use std::path::{Path, PathBuf};

use super::sweep::opening;
use super::{Directory, for_writing, mark, open};
use crate::error::DirectoryError;
use crate::scope::OWN;

const PREFIX: &str = "replaced-";

impl Directory {
    /// An unused directory for files that must not be removed.
    #[must_use]
    pub fn place_aside(&self) -> Option<PathBuf> {
        let paths = (1..u32::MAX).map(|number| mark(&self.scope.root, &format!("{PREFIX}{number}")));
        paths.into_iter().find(|path| Self::status_of(path).is_err())
    }

    /// Moves each such directory to a new one below `to`, which only this user can enter. Returns those.
    ///
    /// # Errors
    /// If one cannot be moved. It then stays whole.
    pub fn move_replaced(&self, to: &Path) -> Result<Vec<PathBuf>, DirectoryError> {
        let own = self.scope.root.join(OWN);
        let names = children(&own).map_err(DirectoryError::io(&own))?;
        let is_replaced = |path: &PathBuf| {
            path.file_name().is_some_and(|it| it.as_encoded_bytes().starts_with(PREFIX.as_bytes()))
        };
        let leave = |path: PathBuf| {
            self.move_out(&path, to).map_err(|error| DirectoryError::NotSetAside {
                path,
                to: to.to_owned(),
                error,
            })
        };
        names.into_iter().filter(is_replaced).map(leave).collect()
    }

    fn move_out(&self, path: &Path, to: &Path) -> io::Result<PathBuf> {
        let to = std::path::absolute(to)?;
        if to.ancestors().find_map(|it| it.canonicalize().ok()).is_some_and(|it| self.scope.contains(&it)) {
            return Err(io::Error::other("that is within the program's directory too"));
        }
        DirBuilder::new().recursive(true).mode(0o700).create(&to)?;
        let draft = tempfile::Builder::new().prefix(PREFIX).tempdir_in(&to)?;
        let is_renamed = fs::rename(path, draft.path()).is_ok();
        let copied = if is_renamed { Ok(()) } else { copy_contents(path, draft.path()) };
        let kept = copied.map(|()| draft.keep())?;
        fs::set_permissions(&kept, Permissions::from_mode(0o700))?;
        if !is_renamed {
            rustix::fs::syncfs(File::open(&kept)?)?;
            Self::remove_all(path)?;
        }
        Ok(kept)
    }
}

fn children(directory: &Path) -> io::Result<Vec<PathBuf>> {
    Directory::on_file(directory, Path::read_dir)?
        .map(|child| Ok(directory.join(child?.file_name())))
        .collect()
}

/// The copies belong to this process, so they get no set-ID bit. A FIFO or a socket has nothing to keep.
fn copy_contents(directory: &Path, to: &Path) -> io::Result<()> {
    for path in opening(directory, || children(directory))? {
        let (found, copy) = (Directory::status_of(&path)?, to.join(path.file_name().unwrap_or_default()));
        if found.is_dir() {
            fs::create_dir(&copy)?;
            copy_contents(&path, &copy)?;
        } else if found.is_symlink() {
            symlink(Directory::on_name(&path, Path::read_link)?, copy)?;
        } else if found.is_file() {
            let mut file = for_writing().create_new(true).mode(found.mode() & 0o777).open(copy)?;
            io::copy(&mut open(&path)?, &mut file)?;
            file.set_modified(found.modified()?)?;
        }
    }
    Ok(())
}
