//! The arguments of `outrigger adopt-hook`. Only `kubectl outrigger adopt` passes them.

use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub(crate) enum AdoptVerb {
    /// Join standard input and output to this pod's member
    Connect,
    /// Store what has changed in the directory, through standard input and output
    Copy {
        #[command(flatten)]
        of: AdoptArgs,
        /// The program has stopped, and may start in the cluster afterwards
        #[arg(long)]
        last: bool,
    },
    /// Stop the program in the cluster, and write its files to the directory
    GiveBack(AdoptArgs),
}

#[derive(Debug, Args)]
pub(crate) struct AdoptArgs {
    /// The old program's directory
    pub(crate) root: PathBuf,
    /// A directory for temporary files
    #[arg(long)]
    pub(crate) scratch: PathBuf,
    /// The mark of the RaftCluster
    #[arg(long)]
    pub(crate) owner: String,
    /// The patterns of spec.singleton.files.ignore
    #[arg(long)]
    pub(crate) ignore: Vec<String>,
}
