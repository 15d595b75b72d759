//! `backup extract`: the keys of a range as of a point of the archive.

use std::io;
use std::ops::ControlFlow;

use outrigger_backup::archive::Point;
use outrigger_core::mvcc::{KeyRange, KeyValue, Range};
use outrigger_etcd_file::Verified;

use super::Pending;
use super::error::RestoreError;
use super::files::{Files, unusable};
use super::options::RestorePoint;
use super::restore::Wanted;
use super::select::{State, select};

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

/// Restores a point of `folder` as [`crate::fetch()`] would, and passes the keys of a range to `take`.
pub fn extract<'a>(
    files: &'a Files,
    folder: &'a str,
    point: RestorePoint<'a>,
    range: KeyRange,
    take: &'a mut dyn FnMut(Extracted) -> io::Result<()>,
) -> Pending<'a, Summary> {
    Box::pin(async move {
        let (store, scratch) = files.scratch_store()?;
        let to = scratch.path().join("backup.db");
        let wanted = Wanted::unchecked(point, &to);
        let state = select(files, &mut files.find(folder).await?, wanted).await?.state;
        let view = match &state {
            State::Replayed(replayed, _) => replayed.replay.state().view(),
            State::Backup(backup) => {
                Verified::open(backup.draft.path(), Some(1), u64::MAX, scratch.path())?
                    .load(store.with_scratch_for_import().new_values().store)?
                    .view
            }
        };
        let lookup = view.lookup(Range { range, ..Range::default() });
        let mut keys = lookup
            .map_err(|error| unusable(folder, error))?
            .select()
            .map_err(|error| unusable(folder, error))?;
        let summary = Summary { count: keys.count(), point: state.point() };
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
