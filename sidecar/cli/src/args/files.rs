//! The arguments of `outrigger files`, and those of `outrigger elect` that concern the files.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use outrigger_settings::singleton::ELECTION;

use super::archive::{PointArgs, SourceArgs};

/// What `outrigger elect` stores.
#[derive(Clone, Debug, Args)]
pub(crate) struct StoredArgs {
    /// Store this directory in the cluster. Each run begins by replacing its contents with the stored files
    #[arg(long, value_name = "DIR", requires = "gate")]
    pub(crate) files: Option<PathBuf>,
    /// Relay TCP from the first address to the program at the second, and hold each response until the files are stored. The first IP defaults to all, and the second to the one that the client connected to. Repeatable
    #[arg(long, value_name = "[IP:]PORT:[IP:]PORT", requires = "files", value_parser = Route::parse)]
    pub(crate) gate: Vec<Route>,
    /// Do not store the paths that match this pattern of .gitignore. Repeatable
    #[arg(long, value_name = "PATTERN", requires = "files")]
    pub(crate) ignore: Vec<String>,
    /// If no files are stored, wait for `outrigger files import` instead of starting with none
    #[arg(long, requires = "files")]
    pub(crate) wait_for_import: bool,
    /// Names the program's version, so that the revision before an upgrade is recorded
    #[arg(long, hide = true, requires = "files")]
    pub(crate) program_version: Option<String>,
}

/// One `--gate`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) outer: Address,
    pub(crate) inner: Address,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    pub(crate) ip: Option<IpAddr>,
    pub(crate) port: u16,
}

impl Address {
    fn parse(text: &str) -> Option<Self> {
        let with_ip = text.parse::<SocketAddr>().ok().map(|it| Self { ip: Some(it.ip()), port: it.port() });
        with_ip.or_else(|| Some(Self { ip: None, port: text.parse().ok()? })).filter(|it| it.port > 0)
    }
}

impl Route {
    fn parse(text: &str) -> Result<Self, String> {
        let split_at = |at: usize| {
            Some(Self {
                outer: Address::parse(text.get(..at)?)?,
                inner: Address::parse(text.get(at + 1..)?)?,
            })
        };
        let route = text.match_indices(':').find_map(|(at, _)| split_at(at));
        let route = route.ok_or("write the clients' port and then the program's, each with an optional IP address, as 80:127.0.0.1:8080")?;
        let is_apart = route
            .outer
            .ip
            .zip(route.inner.ip)
            .is_some_and(|(outer, inner)| outer != inner && !outer.is_unspecified());
        if route.outer.port == route.inner.port && !is_apart {
            return Err("the gate would connect to itself: give the program another port".to_owned());
        }
        Ok(route)
    }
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
}

#[derive(Debug, Args)]
pub(crate) struct ElectionArg {
    /// The name that was given to `outrigger elect`. The default is that of a RaftCluster's singleton
    #[arg(long, value_name = "NAME", default_value = ELECTION, value_parser = NonEmptyStringValueParser::new())]
    pub(crate) election: String,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gate_is_two_ports_with_optional_addresses() {
        let show = |address: Address| format!("{:?} {}", address.ip, address.port);
        for (text, outer, inner) in [
            ("80:8080", "None 80", "None 8080"),
            ("80:127.0.0.1:8080", "None 80", "Some(127.0.0.1) 8080"),
            ("10.0.0.1:80:8080", "Some(10.0.0.1) 80", "None 8080"),
            ("10.0.0.1:80:127.0.0.1:80", "Some(10.0.0.1) 80", "Some(127.0.0.1) 80"),
            ("[::]:80:[::1]:8080", "Some(::) 80", "Some(::1) 8080"),
        ] {
            let route = Route::parse(text).unwrap();
            assert_eq!([show(route.outer), show(route.inner)], [outer, inner]);
        }
        for text in [
            "",
            "80",
            "80:",
            "0:80",
            "80:70000",
            "80:localhost:8080",
            "80:80",
            "80:127.0.0.1:80",
            "0.0.0.0:80:127.0.0.1:80",
        ] {
            assert!(Route::parse(text).is_err(), "{text}");
        }
    }
}
