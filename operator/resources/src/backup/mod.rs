//! Backups of RaftClusters, as decided: when the schedule's next one is due, and what the newest ones say.
//!
//! Pure: `controller/backups` and `controller/jobs` read and write the objects.

pub mod archive;
mod exclusions;
mod measure;
mod review;
mod slot;
mod source;

pub use self::exclusions::{ExclusionArgs, ExclusionConflict, missing_choice};
pub use self::measure::measure;
pub use self::review::{Review, review};
pub use self::slot::{Admission, SCHEDULED_LABEL, admission, base_name, first_backup, is_scheduled, slot};
pub use self::source::{File, Source, Stored, UPLOADED, home, own_folder, source, staged_for};
