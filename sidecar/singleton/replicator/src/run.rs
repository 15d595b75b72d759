//! What the wrapper and the directory's thread share about one run.

use std::sync::Arc;

use outrigger_capture::Monitor;
use outrigger_files::Fence;
use tokio::sync::{oneshot, watch};

/// How far a session is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The program must not start yet.
    Preparing,
    /// The directory has the stored files.
    Serving,
    /// Another candidate or an import has the files, or must have them. No output passes.
    Superseded,
    /// This host cannot serve the files, for a reason that is in the log. No output passes.
    Failed,
}

/// The thread's side of a [`Session`](crate::Session). Dropping it tells the session that nothing touches the directory for it.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) fence: Fence,
    pub(crate) monitor: Arc<Monitor>,
    pub(crate) stage: watch::Sender<Stage>,
    /// No change is stored before this.
    pub(crate) program_starts: oneshot::Receiver<()>,
    pub(crate) aborted: oneshot::Receiver<()>,
}
