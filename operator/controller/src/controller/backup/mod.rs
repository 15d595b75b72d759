//! The Jobs of backups and restores, their schedules, and the archiver.

mod archiver;
pub(crate) mod backup_schedule;
mod dry_run;
pub(crate) mod job_start;
pub(crate) mod jobs;
pub(crate) mod placement;
pub(crate) mod restores;
mod subject;
pub(crate) mod verification;
mod verify_schedule;

pub(crate) use subject::Subject;
