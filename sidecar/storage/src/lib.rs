//! The write-ahead log, the snapshots and the identity of an Outrigger member on disk.
//!
//! The code is synchronous and uses the disk through [`fs::FileSystem`], so that a simulated disk runs the same code as
//! production. Start with [`segment`] and [`record`] for the log's format, [`writer`] and the recovery (see
//! [`Wal::open`]) for its rules, and [`identity`] for the data directory.

mod codec;
mod compaction;
pub mod dump;
pub mod fail_point;
pub mod fs;
pub mod identity;
mod index;
pub mod reader;
pub mod record;
mod recovery;
pub mod segment;
pub mod snapshot_store;
mod spare;
mod state;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod wal;
pub mod writer;

pub use compaction::{LogUsage, Preparation, Released};
pub use reader::{LogReader, ReadError};
pub use recovery::report::{OpenError, OpenReport, TornTail};
pub use state::Contradiction;
pub use wal::{Opened, Wal, WalOptions};
pub use writer::{Appended, WriteError, Writer};
