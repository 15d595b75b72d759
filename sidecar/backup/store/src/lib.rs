//! Where backups are kept: S3, Azure Blob Storage, Google Cloud Storage, or a folder such as a mounted PVC.
//!
//! A store has whole files by their keys. A file that is there is never written again, and one that could not be written whole is not there. This crate
//! reads the names and records that say which data a file has, but never the data.

pub mod archive;
mod archive_name;
mod bucket;
pub mod catalog;
mod cloud;
mod config;
mod connection;
mod credentials;
mod dial;
pub mod encryption;
mod error;
mod folder;
pub mod history;
mod legacy;
pub mod name;
pub mod plan;
mod proxy;
pub mod record;
pub mod retention;
mod retry;
mod role;
mod s3;
pub mod succession;
#[cfg(test)]
mod tests;
mod trouble;
mod upload;
mod upload_headers;
mod url;

use std::io;
use std::path::Path;
use std::sync::Arc;

use bucket::Bucket;
pub use cloud::{Cloud, Provider};
pub use config::StoreConfig;
pub use credentials::Credentials;
pub use error::StoreError;
use folder::Folder;
pub use proxy::Proxies;
pub use retry::ConnectRetry;
pub use s3::S3;

/// A file in a store.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stored {
    /// Its path, with slashes, from the store's root.
    pub key: String,
    /// Its length.
    pub bytes: u64,
    /// When it was written, in seconds since 1970, by the store's clock.
    pub modified: i64,
}

/// A store of files.
#[derive(Debug)]
pub struct Store(Kind);

#[derive(Debug)]
enum Kind {
    Bucket(Bucket),
    Folder(Arc<Folder>),
}

impl Store {
    /// A bucket of S3; nothing is asked yet.
    ///
    /// # Errors
    /// When the settings cannot be used.
    pub fn bucket(settings: &S3, credentials: Credentials) -> Result<Self, StoreError> {
        Ok(Self(Kind::Bucket(Bucket::new(settings, credentials)?)))
    }

    /// A container of Azure or a bucket of GCS, with credentials from these environment variables. Sends no request.
    ///
    /// # Errors
    /// When the settings are invalid, or there are no credentials.
    pub fn cloud(settings: &Cloud, variable: impl Fn(&str) -> Option<String>) -> Result<Self, StoreError> {
        Ok(Self(Kind::Bucket(settings.open(&variable)?)))
    }

    /// A folder, which must be there.
    ///
    /// # Errors
    /// When it cannot be opened.
    pub fn folder(path: &Path) -> Result<Self, StoreError> {
        Ok(Self(Kind::Folder(Arc::new(Folder::open(path)?))))
    }

    /// Copies a local file into the store, whole or not at all.
    ///
    /// # Errors
    /// [`StoreError::Exists`] if there is one with this key (in a bucket: one with other content); else as [`StoreError`] says.
    pub async fn put(&self, key: &str, from: &Path) -> Result<(), StoreError> {
        match &self.0 {
            Kind::Bucket(bucket) => bucket.put(key, from).await,
            Kind::Folder(folder) => {
                // The archiver goes on reading while the file is synced.
                let (folder, key, path) = (Arc::clone(folder), key.to_owned(), from.to_owned());
                let put = tokio::task::spawn_blocking(move || folder.put(&key, &path)).await;
                put.map_err(|error| StoreError::Local { path: from.to_owned(), source: error.into() })?
            }
        }
    }

    /// Reads a whole file, piece by piece.
    ///
    /// # Errors
    /// [`StoreError::Missing`] if there is none; [`StoreError::Kept`] with the error of `take`.
    pub async fn read(
        &self,
        key: &str,
        mut take: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> Result<(), StoreError> {
        match &self.0 {
            Kind::Bucket(bucket) => bucket.read(key, &mut take).await,
            Kind::Folder(folder) => folder.read(key, &mut take),
        }
    }

    /// All files in a folder and below it; none if it is not there.
    ///
    /// # Errors
    /// As [`StoreError`] says.
    pub async fn list(&self, folder: &str) -> Result<Vec<Stored>, StoreError> {
        let mut found = Vec::new();
        self.each(folder, "", |file| found.push(file)).await?;
        Ok(found)
    }

    /// As [`Store::list`], for the keys that sort after `after`, in any order, and without holding the listing in memory.
    ///
    /// # Errors
    /// As [`StoreError`] says.
    pub async fn each(
        &self,
        folder: &str,
        after: &str,
        mut visit: impl FnMut(Stored),
    ) -> Result<(), StoreError> {
        // Not every server honors the offset.
        let mut visit = |file: Stored| {
            if file.key.as_str() > after {
                visit(file);
            }
        };
        match &self.0 {
            Kind::Bucket(bucket) => bucket.each(folder, after, visit).await,
            Kind::Folder(store) => store.each(folder, &mut visit),
        }
    }

    /// Checks that the store itself responds that there is no such file.
    ///
    /// An empty listing is weaker evidence: any XML or HTML page parses as one.
    ///
    /// # Errors
    /// There is such a file, or the response is anything else.
    pub async fn ensure_missing(&self, key: &str) -> Result<(), StoreError> {
        match &self.0 {
            Kind::Bucket(bucket) => bucket.ensure_missing(key).await,
            Kind::Folder(folder) => match folder.read(key, &mut |_| Ok(())) {
                Err(StoreError::Missing(_)) => Ok(()),
                read => read.and(Err(StoreError::Exists(key.to_owned()))),
            },
        }
    }

    /// Deletes a file.
    ///
    /// # Errors
    /// As [`StoreError`] says; a bucket does not tell whether there was one.
    pub async fn delete(&self, key: &str) -> Result<(), StoreError> {
        match &self.0 {
            Kind::Bucket(bucket) => bucket.delete(key).await,
            Kind::Folder(folder) => folder.delete(key),
        }
    }
}

/// Splits a key into its parts.
///
/// # Errors
/// [`StoreError::Key`] if a part is empty or leads elsewhere.
fn parts(key: &str) -> Result<Vec<&str>, StoreError> {
    let parts: Vec<&str> = key.split('/').collect();
    let is_odd = |part: &&str| part.is_empty() || *part == "." || *part == ".." || part.contains('\0');
    if parts.iter().any(is_odd) { Err(StoreError::Key(key.to_owned())) } else { Ok(parts) }
}
