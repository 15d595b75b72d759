//! The tasks and threads of a running member: the driver, the WAL, the applier, snapshots and the transport to peers.

pub mod app_hold;
pub mod app_limit;
pub mod app_replay;
pub mod app_replica;
pub mod apply_task;
pub mod compactor;
pub mod disk;
pub mod driver;
pub mod healer;
pub mod log_thread;
pub mod memory_meter;
pub mod scrub;
pub mod snapshots;
pub mod space;
pub mod transport;
pub mod volume;
