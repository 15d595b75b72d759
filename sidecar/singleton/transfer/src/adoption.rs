//! The steps of `kubectl outrigger adopt` that run beside the old program.

use std::path::Path;

use outrigger_capture::swap_within;
use outrigger_replicator::Store;
use outrigger_settings::files::Ignore;
use outrigger_settings::singleton::ELECTION;
use rustix::fs::Access;

use crate::error::TransferError;
use crate::tunnel::Tunnel;

/// An adoption through a [`Tunnel`].
pub type Adoption<'a> = outrigger_replicator::Adoption<'a, Tunnel>;

/// Prepares one step. `owner` is the mark of the RaftCluster.
///
/// # Errors
/// If the files could not be given back. That must be known before the old program is stopped.
pub fn adoption<'a>(
    root: &'a Path,
    ignore: Ignore,
    scratch: &'a Path,
    owner: &str,
) -> Result<Adoption<'a>, TransferError> {
    if !root.is_dir() || rustix::fs::access(root, Access::WRITE_OK).is_err() {
        return Err(TransferError::NoWayBack);
    }
    swap_within(scratch);
    let mut store = Store::new(Tunnel::new(), ELECTION);
    store.owner = Some(owner.to_owned());
    Ok(Adoption { store, root, ignore, scratch })
}
