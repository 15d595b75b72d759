//! The arguments of `outrigger files`, and those of `outrigger elect` that concern the files.

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use outrigger_gate::Route;
use outrigger_settings::files::{
    HOSTNAME_VARIABLE, OWNER_VARIABLE, SCRATCH_VARIABLE, SHARED_VOLUME_VARIABLE, TRIAL_VARIABLE,
};
use outrigger_settings::singleton::ELECTION;

use super::archive::{PointArgs, SourceArgs};

/// What `outrigger elect` stores.
#[derive(Clone, Debug, Args)]
pub(crate) struct StoredArgs {
    /// Store this directory in the cluster, and hold all that the program sends until its earlier changes are stored. Each run begins with the stored files
    #[arg(long, value_name = "DIR")]
    pub(crate) files: Option<PathBuf>,
    /// Relay TCP from the first address to the program at the second, so that the program goes on while its responses wait. The first IP defaults to all, and the second to the one that the client connected to. Repeatable
    #[arg(long, value_name = "[IP:]PORT:[IP:]PORT", requires = "files", value_parser = Route::parse)]
    pub(crate) gate: Vec<Route>,
    /// Run the program without the system call filter, where the kernel has none. Only the gate's responses wait, and changed files are read in full
    #[arg(long, requires = "gate")]
    pub(crate) gate_only: bool,
    /// Make the program's processes dumpable again when they change their user. They are then as fast as any other, but the other processes of that user can read their memory
    #[arg(long, requires = "files", conflicts_with = "gate_only")]
    pub(crate) keep_dumpable: bool,
    /// Another container can write to a persistent volume of the program, so the program's syncs wait
    #[arg(long, hide = true, env = SHARED_VOLUME_VARIABLE)]
    pub(crate) shared_volume: bool,
    /// Clients reach this port without the gate, so the program must not run without the filter. Repeatable
    #[arg(long, hide = true, value_name = "PORT", requires = "files", conflicts_with = "gate_only")]
    pub(crate) direct_port: Vec<u16>,
    /// Do not store the paths that match this pattern of .gitignore. Repeatable
    #[arg(long, value_name = "PATTERN", requires = "files")]
    pub(crate) ignore: Vec<String>,
    /// Let this pattern of --ignore drop files that are stored already. Repeatable
    #[arg(long, value_name = "PATTERN", requires = "ignore")]
    pub(crate) confirm_ignore: Vec<String>,
    /// Run the program here even if a stored path has the name of the host on which it has run last
    #[arg(long, requires = "files")]
    pub(crate) any_hostname: bool,
    /// The host name that the pod should have
    #[arg(long, hide = true, env = HOSTNAME_VARIABLE)]
    pub(crate) wanted_hostname: Option<String>,
    /// The pod's directories that lose what a run has added once another candidate has led
    #[arg(long, hide = true, env = SCRATCH_VARIABLE, value_delimiter = ':')]
    pub(crate) scratch: Vec<PathBuf>,
    /// Where to keep the files that a restore or an import replaces [default: outrigger in $XDG_STATE_HOME, or in ~/.local/state]
    #[arg(long, value_name = "DIR", requires = "files")]
    pub(crate) set_aside: Option<PathBuf>,
    /// If no files are stored, wait for `outrigger files import` instead of starting with none
    #[arg(long, requires = "files")]
    pub(crate) wait_for_import: bool,
    /// The mark of the pod's RaftCluster
    #[arg(long, hide = true, env = OWNER_VARIABLE)]
    pub(crate) files_owner: Option<String>,
    /// Names the program's version, so that the revision before an upgrade is recorded
    #[arg(long, hide = true, requires = "files")]
    pub(crate) program_version: Option<String>,
    /// For how long a new version must stay up before its changes are stored without any output
    #[arg(long, hide = true, env = TRIAL_VARIABLE, default_value_t = 10)]
    pub(crate) trial_seconds: u32,
}

#[derive(Debug, Subcommand)]
pub(crate) enum FilesVerb {
    /// Show the size of the stored files, and their last change
    Status(ElectionArg),
    /// Write the stored files as ordinary files. The program may keep running
    Export {
        #[command(flatten)]
        to: ExportArgs,
        /// As they were at this revision, unless it is compacted; 0 for the latest
        #[arg(long, value_name = "REVISION", default_value_t = 0, value_parser = outrigger_text::at_least::<i64, 0>)]
        rev: i64,
    },
    /// Store the files of a program that is stopped
    Import(ImportArgs),
    /// Let a RaftCluster start on the files that a deleted one, or an earlier use of spec.singleton.files, has left
    Accept(ElectionArg),
    /// Delete the stored files. A running program is stopped, and every candidate keeps its directory
    Remove {
        #[command(flatten)]
        of: ElectionArg,
        /// Confirm the deletion
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct ElectionArg {
    /// The name that was given to `outrigger elect`. The default is that of a RaftCluster's singleton
    #[arg(long, value_name = "NAME", default_value = ELECTION, value_parser = NonEmptyStringValueParser::new())]
    pub(crate) election: String,
    /// The mark of the pod's RaftCluster
    #[arg(long, hide = true, env = OWNER_VARIABLE)]
    pub(crate) files_owner: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct ExportArgs {
    /// A new or empty directory, or - for a tar archive on standard output
    #[arg(value_name = "DIR")]
    pub(crate) destination: PathBuf,
    #[command(flatten)]
    pub(crate) of: ElectionArg,
}

#[derive(Debug, Args)]
pub(crate) struct ImportArgs {
    /// A directory, a tar archive of its contents (also with gzip), or - for such an archive on standard input
    pub(crate) source: PathBuf,
    #[command(flatten)]
    pub(crate) of: ElectionArg,
    /// Replace the stored files. A running program is stopped, and starts again with the new ones
    #[arg(long)]
    pub(crate) replace: bool,
    /// Leave out the paths that match this pattern of .gitignore. Repeatable
    #[arg(long, value_name = "PATTERN")]
    pub(crate) ignore: Vec<String>,
    /// The program's directory within the source, or . for all of it. An archive of one folder needs this
    #[arg(long, value_name = "PATH")]
    pub(crate) root: Option<PathBuf>,
    /// Import SQLite databases even if they are cut off or damaged, or have the WAL of another one
    #[arg(long)]
    pub(crate) allow_damaged: bool,
    /// Import symbolic links that are absolute or lead out of the directory. What they point to is not imported
    #[arg(long)]
    pub(crate) allow_outside_links: bool,
}

#[derive(Debug, Args)]
pub(crate) struct ExtractFilesArgs {
    #[command(flatten)]
    pub(crate) to: ExportArgs,
    #[command(flatten)]
    pub(crate) source: SourceArgs,
    #[command(flatten)]
    pub(crate) point: PointArgs,
}
