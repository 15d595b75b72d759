//! The Jobs of backups and restores, and the backup schedule.

pub(crate) mod backup_schedule;
pub(crate) mod job_start;
pub(crate) mod jobs;
pub(crate) mod restores;
pub(crate) mod verification;
