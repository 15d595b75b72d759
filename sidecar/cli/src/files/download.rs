//! Passes stored keys through the loader into a directory.

use std::hash::{BuildHasher as _, RandomState};

use outrigger_files::{Head, Item, Keys, Loaded, Loader};
use outrigger_files_io::{DirectoryError, Restore};

use super::FilesError;

/// Prepares the directory, once it is known that files are stored. `None` only verifies them.
pub(super) type Open<'a> = Box<dyn FnOnce(&Head) -> Result<Option<Restore>, DirectoryError> + 'a>;

pub(super) struct Download<'a> {
    loader: Loader,
    open: Option<Open<'a>>,
    restore: Option<Restore>,
}

impl<'a> Download<'a> {
    pub(super) fn new(keys: Keys, open: Open<'a>) -> Self {
        // JSON tools round larger numbers.
        let origin = RandomState::new().hash_one(()) >> 11;
        Self { loader: Loader::new(keys, origin), open: Some(open), restore: None }
    }

    pub(super) fn push(&mut self, key: &[u8], value: Vec<u8>) -> Result<(), FilesError> {
        let item = self.loader.push(key, value)?;
        if let Some(head) = self.loader.head()
            && let Some(open) = self.open.take()
        {
            self.restore = open(head)?;
        }
        self.write(item)
    }

    pub(super) fn finish(mut self) -> Result<Loaded, FilesError> {
        let item = self.loader.settle()?;
        self.write(item)?;
        let loaded = self.loader.finish()?;
        self.restore.map(|restore| restore.finish(&loaded)).transpose()?;
        Ok(loaded)
    }

    fn write(&mut self, item: Option<Item>) -> Result<(), FilesError> {
        Ok(self.restore.as_mut().zip(item).map_or(Ok(()), |(restore, item)| restore.write(item))?)
    }
}
