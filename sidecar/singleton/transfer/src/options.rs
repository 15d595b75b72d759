//! What an import is asked to do.

use std::path::PathBuf;

use outrigger_settings::files::Ignore;

/// What is imported, and where. Errors name each option by its flag.
#[derive(Debug)]
pub struct ImportOptions {
    /// The election whose files these become.
    pub election: String,
    /// The mark of the pod's RaftCluster.
    pub owner: Option<String>,
    /// A directory, a tar archive, or `-` for an archive on standard input.
    pub source: PathBuf,
    /// The program's directory within the source.
    pub root: Option<PathBuf>,
    /// The paths to leave out.
    pub ignore: Ignore,
    /// Stored files are replaced.
    pub replace: bool,
    /// SQLite databases are not checked.
    pub allow_damaged: bool,
    /// Symbolic links may lead out of the program's directory.
    pub allow_outside_links: bool,
    /// Shows the progress.
    pub note: fn(&str),
}
