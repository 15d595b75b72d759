//! The parts of a member around its node: founding, joining and recovery, inputs and outputs, snapshot files, the
//! disk's reserve, the admission of peers, and dialling them; the way from the applier to the watches and their streams.
//!
//! The code is synchronous and uses storage's `FileSystem`, so that the simulator runs the same code as production.

pub mod admission;
pub mod app;
pub mod apply_loop;
pub mod archive;
pub mod callers;
pub mod change_queue;
pub mod cluster_time;
pub mod digest_pace;
pub mod fault;
pub mod founding;
pub mod joining;
pub mod node_loop;
pub mod offline;
pub mod peer_link;
pub mod publishing;
pub mod recovery;
pub mod repair;
pub mod reserve;
pub mod restored_values;
pub mod retired;
pub mod save_pace;
pub mod scrub;
pub mod snapshot_pace;
pub mod snapshots;
pub mod value_garbage;
pub mod wal_values;
pub mod watch_loop;
