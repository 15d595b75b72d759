//! `backup fetch`: from the store to a local file.

use outrigger_settings::job::Saved;

use super::Pending;
use super::files::Files;
use super::options::Source;
use super::restore::Wanted;

/// Writes a backup, or a point of the archive, to a local file.
pub fn fetch<'a>(files: &'a Files, from: Source<'a>, wanted: Wanted<'a>) -> Pending<'a, Saved> {
    Box::pin(async move {
        let restored = match from {
            Source::Key(key) => wanted.file(files, key).await?,
            Source::Latest(folder) => wanted.latest(files, files.find(folder).await?).await?,
        };
        Ok(restored.report())
    })
}
