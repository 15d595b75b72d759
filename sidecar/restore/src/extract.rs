//! `backup extract`: the keys of a range as of a point of the archive.

use std::io;
use std::ops::ControlFlow;

use outrigger_backup::archive::{Catalog, Point};
use outrigger_core::mvcc::{KeyRange, KeyValue, Range};

use super::Pending;
use super::error::RestoreError;
use super::files::{Files, unusable};
use super::options::RestorePoint;
use super::restore::{archive_end, archive_point};

/// The size and the point of an extract.
#[derive(Clone, Copy, Debug)]
pub struct Summary {
    /// The number of keys.
    pub count: i64,
    /// The point that the replay reached.
    pub point: Point,
}

/// An item of an extract.
#[derive(Debug)]
pub enum Extracted {
    /// The first item.
    Summary(Summary),
    /// Each later item.
    Key(KeyValue),
}

/// Replays the archive in `folder` up to a point, and passes the keys of a range to `take`.
pub fn extract<'a>(
    files: &'a Files,
    folder: &'a str,
    point: RestorePoint<'a>,
    range: KeyRange,
    take: &'a mut dyn FnMut(Extracted) -> io::Result<()>,
) -> Pending<'a, Summary> {
    Box::pin(async move {
        let catalog = Catalog::read(&files.store, folder).await?;
        let replayed = match point.target {
            Some(target) => archive_point(files, folder, &catalog, target, point.cluster_ids).await?.0,
            None => archive_end(files, folder, &catalog).await?.0,
        };
        replayed.accept(files, point.allow_partial)?;
        let lookup = replayed.replay.state().view().lookup(Range { range, ..Range::default() });
        let mut keys = lookup
            .map_err(|error| unusable(folder, error))?
            .select()
            .map_err(|error| unusable(folder, error))?;
        let summary = Summary { count: keys.count(), point: replayed.point };
        take(Extracted::Summary(summary)).map_err(RestoreError::Output)?;
        let mut written = Ok(());
        let read = keys.read_next(|pair| {
            written = take(Extracted::Key(pair.to_key_value()?));
            Ok(if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        });
        read.map_err(|error| unusable(folder, error))?;
        written.map_err(RestoreError::Output)?;
        Ok(summary)
    })
}
