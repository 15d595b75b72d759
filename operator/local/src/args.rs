//! The command line of `outrigger-local`.

use std::path::PathBuf;

use clap::{Args as ClapArgs, Parser, Subcommand, ValueEnum};
use outrigger_resources::cluster::ids::{PodId, Pool};
use outrigger_resources::completion::Shell;

use crate::layout::{DEFAULT_PARENT, Layout};
use crate::loopback::Loopback;
use crate::setup::Options;

const EXAMPLES: &str = "\
Examples:
  outrigger-local up -f examples/orders.yaml           three members on 127.0.1.1 to .3
  outrigger-local up -f orders.yaml --loopback 127.0.2.0/24   on these addresses
  outrigger-local up -f orders.yaml --restore-from backup.db   a new cluster begins with a snapshot
  outrigger-local up -f examples/counter/counter.yaml --app ./counter   an application beside each member
  outrigger-local roll counter --app ./counter-v2      update it, one replica at a time
  outrigger-local scale orders --replicas 5            as kubectl scale would
  outrigger-local status orders -o json
  outrigger-local logs orders --follow                 the logs of all members
  outrigger-local wipe orders 2                        orders-2 loses its volume
  eval \"$(outrigger-local env orders)\"                 then `outrigger status`, `etcdctl get …` reach it
  outrigger-local exec orders -- etcdctl member list   the same for one command
  outrigger-local stop orders                          the data stays

Data is kept in .outrigger/NAME; DNS answers on the range's .254, port 5353. An edit of the manifest is followed
while it runs.";

const UP_EXITS: &str = "\
Exit codes: 0 stopped as asked, 1 failed, 2 the manifest or the command line is wrong.";

const EXITS: &str = "\
Exit codes: 0 done, 1 failed or no such run, 2 what was asked for is wrong.";

const EXEC_EXITS: &str = "\
Exit codes: the command's own. If it cannot be run:
  1 failed or no such run, 2 what was asked for is wrong.";

/// Runs a RaftCluster's manifest as processes on this machine, without Kubernetes.
#[derive(Parser, Debug)]
#[command(name = "outrigger-local", version, after_help = EXAMPLES)]
pub struct Args {
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// What to do: start a run, or ask something of one.
#[derive(Subcommand, Debug)]
pub enum Command {
    /// Run a manifest until Ctrl-C or `stop`.
    #[command(after_help = UP_EXITS)]
    Up(Up),
    /// Change the number of replicas, as `kubectl scale` would: it applies until the manifest's replicas are edited.
    #[command(after_help = EXITS)]
    Scale {
        /// Which run.
        #[command(flatten)]
        target: Target,
        /// 1, 3, 5, 7 or 9; with spec.arbiter, also 2, 4, 6 or 8.
        #[arg(long, allow_negative_numbers = true)]
        replicas: i32,
    },
    /// Restart the application one replica at a time, the leader's last. Stops at a replica that does not become live.
    #[command(after_help = EXITS)]
    Roll(Roll),
    /// Show the cluster's status.
    #[command(after_help = EXITS)]
    Status {
        /// Which run.
        #[command(flatten)]
        target: Target,
        /// The output format.
        #[arg(short, long, value_enum, default_value_t = Form::Table)]
        output: Form,
    },
    /// List running and stopped clusters.
    #[command(after_help = EXITS)]
    List {
        /// A cluster's data directory, or a directory of them.
        #[arg(long, env = "OUTRIGGER_LOCAL_DATA_DIR", value_name = "DIR", default_value = DEFAULT_PARENT)]
        data_dir: PathBuf,
        /// The output format.
        #[arg(short, long, value_enum, default_value_t = Form::Table)]
        output: Form,
    },
    /// Print the logs of a running or stopped cluster.
    #[command(after_help = EXITS)]
    Logs(Logs),
    /// Print the variables with which `etcdctl` and `outrigger` reach the run, for a shell: eval "$(outrigger-local env NAME)".
    #[command(after_help = EXITS)]
    Env {
        /// Which run.
        #[command(flatten)]
        target: Target,
    },
    /// Run a command with those variables.
    #[command(after_help = EXEC_EXITS)]
    Exec {
        /// Which run.
        #[command(flatten)]
        target: Target,
        /// The command and its arguments.
        #[arg(last = true, required = true, value_name = "COMMAND")]
        command: Vec<String>,
    },
    /// Stop the members and the run, and wait for it to exit; the data stays.
    #[command(after_help = EXITS)]
    Stop {
        /// Which run.
        #[command(flatten)]
        target: Target,
    },
    /// Stop the run if it is up, then retain or delete the volumes according to spec.deletionPolicy.
    #[command(after_help = EXITS)]
    Delete {
        /// Which run.
        #[command(flatten)]
        target: Target,
    },
    /// Take a member's volume away: it is killed, its data is moved aside, and it starts on an empty volume.
    #[command(after_help = EXITS)]
    Wipe {
        /// Which run.
        #[command(flatten)]
        target: Target,
        /// Which member: 2 for orders-2, or `arbiter`.
        #[arg(value_parser = ordinal)]
        ordinal: PodId,
        /// Even if the remaining members are not a quorum: writes then fail until the data is put back.
        #[arg(long)]
        force: bool,
    },
    /// Print a shell completion script.
    #[command(after_help = EXITS)]
    Completion {
        /// The shell.
        shell: Shell,
    },
}

/// How to roll the application.
#[derive(ClapArgs, Debug)]
pub struct Roll {
    /// Which run.
    #[command(flatten)]
    pub target: Target,
    /// The new command, which runs with the directory and the environment of `up` [default: the last one given to `up` or `roll`].
    #[arg(long, value_name = "COMMAND", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub app: Option<String>,
    /// Seconds that each replica may take to become live.
    #[arg(long, default_value_t = 60, value_name = "SECONDS", value_parser = outrigger_text::at_least::<u64, 1>)]
    pub within: u64,
}

/// Which logs to print.
#[derive(ClapArgs, Debug)]
pub struct Logs {
    /// Which cluster.
    #[command(flatten)]
    pub target: Target,
    /// Which member: 2 for orders-2, or `arbiter` [default: all, with the member's name before each line].
    #[arg(value_parser = ordinal)]
    pub ordinal: Option<PodId>,
    /// Print the output of the `up --app` command instead of the sidecar's.
    #[arg(long)]
    pub app: bool,
    /// Print the log of outrigger-local itself.
    #[arg(long, conflicts_with_all = ["ordinal", "app"])]
    pub runner: bool,
    /// Keep printing new lines, until Ctrl-C.
    #[arg(short, long)]
    pub follow: bool,
    /// Start with this many lines from the end of each log [default: all].
    #[arg(long, value_name = "LINES")]
    pub tail: Option<usize>,
}

fn ordinal(text: &str) -> Result<PodId, String> {
    if matches!(text, "arbiter" | "arbiter-0") {
        return Ok(Pool::Arbiter.pod(0));
    }
    text.parse()
        .map(PodId::main)
        .map_err(|_| "write the member's number alone: 2 for orders-2; or `arbiter`".to_owned())
}

/// How to run a manifest.
#[derive(ClapArgs, Debug)]
#[command(mut_group("ExclusionArgs", |group| group.requires("restore_from")))]
pub struct Up {
    /// The manifest: one RaftCluster. `-` is standard input, which is kept as manifest.yaml with the data and followed there.
    #[arg(short = 'f', long = "filename", value_name = "FILE")]
    pub filename: PathBuf,
    /// Where the data is kept, across runs [default: .outrigger/NAME].
    #[arg(long, env = "OUTRIGGER_LOCAL_DATA_DIR", value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// The loopback addresses to take: member N gets the range's address N+1, DNS gets .254. Locked for the run [default: 127.0.1.0/24,
    /// or the next range that is free].
    #[arg(long, env = "OUTRIGGER_LOCAL_LOOPBACK", value_name = "RANGE")]
    pub loopback: Option<Loopback>,
    /// The DNS server's port, UDP and TCP.
    #[arg(long, env = "OUTRIGGER_LOCAL_DNS_PORT", default_value_t = 5353, value_name = "PORT")]
    pub dns_port: u16,
    /// Start no DNS server: what members do while DNS is down.
    #[arg(long)]
    pub no_dns: bool,
    /// The headless service's name [default: NAME-peers]. Another one changes every member's address and no member's name.
    #[arg(long, value_name = "NAME")]
    pub service: Option<String>,
    /// The sidecar's program [default: outrigger, beside this program].
    #[arg(long, env = "OUTRIGGER_LOCAL_SIDECAR", value_name = "PATH")]
    pub sidecar: Option<PathBuf>,
    /// Restore this snapshot, which may be etcd's, into a new cluster; an existing cluster is unchanged.
    #[arg(long, value_name = "SNAPSHOT")]
    pub restore_from: Option<PathBuf>,
    /// The keys of that snapshot to exclude.
    #[command(flatten)]
    pub exclusions: outrigger_resources::backup::ExclusionArgs,
    /// The application: this command runs beside each member, with OUTRIGGER_APP, POD_NAME, POD_IP and DATA_DIR, and its output goes to
    /// logs/NAME-N-app.log. It is started again when it ends, after up to 10 s if it does so often. The manifest needs `application: {}` below `spec`.
    #[arg(long, value_name = "COMMAND")]
    pub app: Option<String>,
    /// Stop again as soon as the cluster matches the manifest; exit 1 on a timeout (--within).
    #[arg(long)]
    pub once: bool,
    /// Seconds that --once waits.
    #[arg(long, default_value_t = 60, requires = "once", value_name = "SECONDS")]
    pub within: u64,
    /// Print a block when something changed instead of redrawing the screen. Always so when the output is no terminal.
    #[arg(long)]
    pub plain: bool,
}

/// Which run is spoken to.
#[derive(ClapArgs, Debug)]
pub struct Target {
    /// The RaftCluster's name.
    pub name: String,
    /// The run's data directory [default: .outrigger/NAME].
    #[arg(long, env = "OUTRIGGER_LOCAL_DATA_DIR", value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
}

impl Target {
    /// The run's files.
    #[must_use]
    pub fn layout(&self) -> Layout {
        Layout::new(self.data_dir.clone().unwrap_or_else(|| Layout::default_root(&self.name)))
    }
}

/// The output format.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Human-readable text.
    Table,
    /// For programs.
    Json,
}

impl Up {
    /// The options of a run; `terminal` says whether the output is a terminal.
    #[must_use]
    pub fn options(self, terminal: bool) -> Options {
        Options {
            manifest: self.filename,
            data_dir: self.data_dir,
            loopback: self.loopback,
            dns_port: self.dns_port,
            dns: !self.no_dns,
            service: self.service,
            sidecar: self.sidecar,
            restore_from: self.restore_from,
            exclusions: self.exclusions,
            app: self.app,
            once_within_seconds: self.once.then_some(self.within),
            plain: self.plain || !terminal,
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    fn parse(line: &str) -> Result<Args, clap::Error> {
        Args::try_parse_from(line.split_whitespace())
    }

    #[test]
    fn the_command_line_is_consistent() {
        Args::command().debug_assert();
    }

    #[test]
    fn every_line_of_the_examples_parses() {
        for line in EXAMPLES.lines().filter(|line| line.starts_with("  outrigger-local")) {
            let command = line.trim().split("   ").next().unwrap();
            assert!(parse(command).is_ok(), "{command}: {}", parse(command).unwrap_err());
        }
    }

    #[test]
    fn a_run_needs_a_manifest() {
        assert!(parse("outrigger-local up").is_err());
        assert!(parse("outrigger-local up -f x").is_ok());
    }

    #[test]
    fn a_negative_number_of_replicas_reaches_the_rule_that_refuses_it() {
        assert!(parse("outrigger-local scale orders --replicas -1").is_ok());
    }

    #[test]
    fn every_command_says_its_exit_codes() {
        for mut command in Args::command().get_subcommands().filter(|one| one.get_name() != "help").cloned() {
            let help = command.render_help().to_string();
            assert!(help.contains("Exit codes: ") && help.contains(" 2 "), "{help}");
        }
    }

    #[test]
    fn a_bad_range_is_refused_with_the_fix() {
        let error = parse("outrigger-local up -f x --loopback 10.0.0.0/24").unwrap_err();
        assert!(error.to_string().contains("127.0.2.0/24"), "{error}");
    }
}
