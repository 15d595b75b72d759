//! The command line of `kubectl outrigger`.

use std::path::PathBuf;

use clap::{Args as ClapArgs, Parser, Subcommand, ValueEnum};
use outrigger_resources::backup::ExclusionArgs;
use outrigger_resources::crd::restore::RestoreUsers;

pub(super) use super::shared_args::Place;
use super::shared_args::name;

const EXAMPLES: &str = "\
Examples:
  kubectl outrigger status orders -n shop             everything on one screen
  kubectl outrigger status orders -n shop --watch     again whenever something changes
  kubectl outrigger status orders -o json             for programs
  kubectl outrigger check -f orders.yaml              validate a manifest, without a cluster
  kubectl outrigger adopt deployment/notes            make a running program highly available
  kubectl outrigger convert -f deployment.yaml        print a RaftCluster for a Deployment or StatefulSet
  kubectl outrigger exec -it notes -- sh              a shell beside a singleton's program
  kubectl outrigger logs notes -f                     its log, across failovers
  kubectl outrigger rollout status notes              wait for a rolling update
  kubectl outrigger report orders                     save status, Events and logs for a bug report
  kubectl outrigger transfer orders --to orders-1     move the leadership
  kubectl outrigger backup orders --wait              make a backup now
  kubectl outrigger app show orders                   print the command that crashes the application
  kubectl outrigger app raise-version orders 2        end the application's rollback period
  kubectl outrigger quorum orders                     diagnose a lost quorum
  kubectl outrigger recover orders                    replace a cluster whose quorum is lost permanently
  kubectl outrigger recover orders --from-backup b1   roll it back to a backup
  kubectl outrigger export orders orders-2 -o o.db    save what a stopped member's volume has
  kubectl outrigger upload orders -f o.db             restore a snapshot, also etcd's, into a new RaftCluster
  kubectl outrigger migrate orders --endpoints etcd:2379
                                                      copy a running etcd into a new RaftCluster

Exit codes: 0 done, 1 failed, 2 the command line is wrong.";

/// Inspect RaftClusters, transfer leadership, back them up, and recover from a lost quorum.
#[derive(Parser, Debug)]
#[command(name = "kubectl outrigger", bin_name = "kubectl outrigger", version, max_term_width = 120, after_help = EXAMPLES)]
pub struct Args {
    /// Which cluster of Kubernetes.
    #[command(flatten)]
    pub(super) place: Place,
    /// What to do.
    #[command(subcommand)]
    pub(super) action: Action,
}

/// A command, which may not need Kubernetes.
#[derive(Subcommand, Debug)]
pub(super) enum Action {
    #[command(flatten)]
    Cluster(Verb),
    /// Validate RaftCluster manifests as the API server and the operator would. Needs no cluster.
    Check(super::check::Check),
    /// Print a RaftCluster for a Deployment or a StatefulSet. Needs no cluster, and changes nothing.
    Convert(super::convert::Convert),
    /// Print the script that kubectl's shell completion runs: save it as an executable kubectl_complete-outrigger on the PATH.
    Completion,
    /// Print the candidates for the last word.
    #[command(name = "__complete", hide = true)]
    Complete {
        /// The words after `kubectl outrigger`.
        #[arg(last = true)]
        words: Vec<String>,
    },
}

/// What to do.
#[derive(Subcommand, Debug)]
pub(super) enum Verb {
    /// Show the leader, each member's health, the fault tolerance, and any problems.
    Status(Status),
    /// Replace a running Deployment, or a StatefulSet with one replica, by a singleton with its files. Shows the plan, and asks.
    Adopt(Box<super::adopt::Adopt>),
    /// Run a command beside a singleton's program. With files, it exits with the command's code once its changes are stored, and otherwise with 1.
    Exec(super::program::Exec),
    /// Print the log of a singleton's program.
    Logs(super::program::Logs),
    /// Wait for a rolling update, start one, or return to an earlier spec.template.
    Rollout(super::rollout::Rollout),
    /// Save status, objects, Events and logs to a zip file, without keys or Secrets. Changes nothing.
    Report(Report),
    /// Transfer leadership to a member: runs `outrigger member transfer` in its pod.
    Transfer {
        /// The RaftCluster.
        #[arg(value_parser = name)]
        name: String,
        /// The pod that becomes the leader.
        #[arg(long, value_name = "POD")]
        to: String,
    },
    /// Verify and repair the files of all members: runs `outrigger scrub` in each pod.
    Scrub {
        /// The RaftCluster.
        #[arg(value_parser = name)]
        name: String,
        /// Wait for the scrubs and their repairs, print the results, and fail if damage or lost keys remain.
        #[arg(long)]
        wait: bool,
    },
    /// Create a RaftBackup: all keys go where the cluster's spec.backup.to says.
    Backup(Backup),
    /// Manage the commands, the saved state and the version of the application's state machine: runs `outrigger app` in a pod.
    App(App),
    /// Show what each voter has, and what to do when too few of them respond. Changes nothing.
    Quorum {
        /// The RaftCluster.
        #[arg(value_parser = name)]
        name: String,
    },
    /// Replace a cluster under the same name, after a permanent quorum loss or from a backup. Shows what may be lost, and asks.
    Recover(Recover),
    /// Save what a stopped member's volume has as a snapshot file, also without a quorum.
    Export(Export),
    /// Upload the snapshot that a new RaftCluster waits for (spec.bootstrap.restoreFrom.upload); etcd snapshots work too.
    Upload(Upload),
    /// Copy a running etcd into a new RaftCluster (spec.bootstrap.restoreFrom.upload), and compare the two. Never writes to etcd. Run it again to check that etcd was not written since.
    Migrate(Box<Migrate>),
}

/// `kubectl outrigger app`.
#[derive(ClapArgs, Debug)]
pub(super) struct App {
    /// The voter to ask [default: the leader].
    #[arg(long, global = true, value_name = "POD")]
    pub(super) pod: Option<String>,
    /// What to do.
    #[command(subcommand)]
    pub(super) verb: AppVerb,
}

/// What `kubectl outrigger app` does.
#[derive(Subcommand, Debug)]
pub(super) enum AppVerb {
    /// Print a command of the application.
    Show {
        /// The RaftCluster.
        #[arg(value_parser = name)]
        name: String,
        /// The command's number [default: the one that the pod's replica is stuck on].
        #[arg(value_parser = outrigger_text::at_least::<u64, 1>)]
        number: Option<u64>,
        /// Also write the bytes that `apply` receives to this new file on this machine.
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
    },
    /// Skip a command permanently, if every member confirms that its replica has not applied it.
    Skip {
        /// The RaftCluster.
        #[arg(value_parser = name)]
        name: String,
        /// The command's number.
        #[arg(value_parser = outrigger_text::at_least::<u64, 1>)]
        number: u64,
        /// How long to wait for all members to confirm; CrashLoopBackOff delays a restart by up to 300 s.
        #[arg(long = "wait-seconds", default_value_t = 360, value_name = "SECONDS")]
        wait: u32,
    },
    /// Make the pod's replica save its state now, and print the result or the error.
    Save {
        /// The RaftCluster.
        #[arg(value_parser = name)]
        name: String,
        /// How long to wait for the save.
        #[arg(long = "wait-seconds", default_value_t = 300, value_name = "SECONDS")]
        wait: u32,
    },
    /// Show the application's version, and what the next rise waits for.
    Version {
        /// The RaftCluster.
        #[arg(value_parser = name)]
        name: String,
        /// The output format.
        #[arg(short, long, value_enum, default_value_t = Form::Table)]
        output: Form,
    },
    /// Raise the application's version now. Builds that do not support it are refused from then on.
    RaiseVersion {
        /// The RaftCluster.
        #[arg(value_parser = name)]
        name: String,
        /// The new version.
        #[arg(value_name = "VERSION")]
        to: u32,
        /// Do not wait for absent replicas; they are refused if they return with an older build.
        #[arg(long)]
        force: bool,
    },
    /// Clear the report that a replay changed an acknowledged result. Repairs no data.
    ClearDivergence {
        /// The RaftCluster.
        #[arg(value_parser = name)]
        name: String,
    },
}

impl AppVerb {
    /// The RaftCluster.
    pub(super) fn name(&self) -> &str {
        let (Self::Show { name, .. }
        | Self::Skip { name, .. }
        | Self::Save { name, .. }
        | Self::Version { name, .. }
        | Self::RaiseVersion { name, .. }
        | Self::ClearDivergence { name }) = self;
        name
    }
}

/// `kubectl outrigger backup`.
#[derive(ClapArgs, Debug)]
pub(super) struct Backup {
    /// The RaftCluster.
    #[arg(value_parser = name)]
    pub(super) name: String,
    /// The RaftBackup's name [default: the cluster's, with the time].
    #[arg(long = "name", value_name = "BACKUP")]
    pub(super) backup: Option<String>,
    /// Wait for the backup to finish; fails if the backup does.
    #[arg(long)]
    pub(super) wait: bool,
    /// Back up one member's data without a quorum; it may lack the latest writes.
    #[arg(long)]
    pub(super) stale: bool,
    /// Also store a base for the archive of spec.backup.continuous.
    #[arg(long, conflicts_with = "stale")]
    pub(super) base: bool,
}

/// `kubectl outrigger recover`.
#[derive(ClapArgs, Clone, Debug, Default)]
pub(super) struct Recover {
    /// The RaftCluster.
    #[arg(value_parser = name)]
    pub(super) name: String,
    /// Start from this RaftBackup, or from the file with this key in spec.backup.to, even if there is a quorum. The file is verified first.
    #[arg(long, value_name = "BACKUP", conflicts_with = "point")]
    pub(super) from_backup: Option<String>,
    /// Start from the archive as of this time, such as 2026-11-29T12:00:00Z. The replay is verified first.
    #[arg(long, value_name = "TIME", group = "point")]
    pub(super) to_time: Option<k8s_openapi::jiff::Timestamp>,
    /// Start from the archive up to and including this revision.
    #[arg(long, value_name = "N", group = "point", value_parser = clap::value_parser!(i64).range(1..))]
    pub(super) to_revision: Option<i64>,
    /// Start from the archive up to just before this command of the state machine, as `outrigger backup log` numbers it.
    #[arg(long, value_name = "N", group = "point", conflicts_with = "allow_partial", value_parser = clap::value_parser!(i64).range(1..))]
    pub(super) before_command: Option<i64>,
    /// Start from the end of the archive, or from the last backup if that is newer.
    #[arg(long, group = "point")]
    pub(super) to_end: bool,
    /// If the archive does not reach that point, use the last reachable one.
    #[arg(long, requires = "point")]
    pub(super) allow_partial: bool,
    /// Which users, roles and passwords the new cluster has. Required if they have changed since the backup or the point.
    #[arg(long, value_name = "WHICH")]
    pub(super) users: Option<RestoreUsers>,
    /// Pods whose volumes are permanently gone, although their PVCs exist.
    #[arg(long, value_name = "POD,...", value_delimiter = ',')]
    pub(super) lost: Vec<String>,
    /// Keys to exclude.
    #[command(flatten)]
    pub(super) exclusions: ExclusionArgs,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    pub(super) yes: bool,
    /// Show what would be restored and lost, and stop nothing. A Job verifies the backup or the point.
    #[arg(long, conflicts_with = "cancel")]
    pub(super) dry_run: bool,
    /// Stop the recovery in progress, or undo one whose status was lost, and start the old cluster again.
    #[arg(long, conflicts_with_all = ["from_backup", "point", "users", "lost", "exclude_leased_keys", "exclude_prefix", "keep_all_keys"])]
    pub(super) cancel: bool,
}

/// `kubectl outrigger export`.
#[derive(ClapArgs, Debug)]
pub(super) struct Export {
    /// The RaftCluster.
    #[arg(value_parser = name)]
    pub(super) name: String,
    /// The member; its pod must not run (spec.hibernated stops all of them).
    #[arg(value_name = "MEMBER")]
    pub(super) member: String,
    /// The file on this machine.
    #[arg(short, long, value_name = "FILE")]
    pub(super) output: PathBuf,
    /// Leave out the keys whose values are damaged, and list them.
    #[arg(long)]
    pub(super) skip_damaged: bool,
    /// The result of a transaction's comparison of a damaged value with < or >: true, false, or skip to drop the transaction. Without INDEX, it applies to every such transaction that no other --assume names. A list such as true,false answers several comparisons in order. Repeatable.
    #[arg(long, value_name = "[INDEX=]RESULT")]
    pub(super) assume: Vec<String>,
}

/// `kubectl outrigger report`.
#[derive(ClapArgs, Debug)]
pub(super) struct Report {
    /// The RaftCluster.
    #[arg(value_parser = name)]
    pub(super) name: String,
    /// The zip file, which must not exist [default: NAME-report-TIME.zip].
    #[arg(short, long, value_name = "FILE")]
    pub(super) output: Option<PathBuf>,
    /// Add the logs of the application's containers. They may contain secrets that cannot be recognized.
    #[arg(long)]
    pub(super) application_logs: bool,
    /// How many lines to read from the end of each log.
    #[arg(long, default_value_t = 10_000, value_name = "LINES")]
    pub(super) tail: u32,
    /// The operator's namespace [default: the one in status.operator, or outrigger-system].
    #[arg(long, value_name = "NAMESPACE")]
    pub(super) operator_namespace: Option<String>,
}

/// `kubectl outrigger status`.
#[derive(ClapArgs, Debug)]
pub(super) struct Status {
    /// The RaftCluster.
    #[arg(value_parser = name)]
    pub(super) name: String,
    /// The output format.
    #[arg(short, long, value_enum, default_value_t = Form::Table)]
    pub(super) output: Form,
    /// Show it again whenever it changes, until Ctrl-C.
    #[arg(short, long)]
    pub(super) watch: bool,
    /// Run nothing in a pod: omits MATCH and CONTACT, and shows LAG as a category. Needs no RBAC permission for pods/exec.
    #[arg(long)]
    pub(super) no_exec: bool,
}

/// `kubectl outrigger upload`.
#[derive(ClapArgs, Debug)]
pub(super) struct Upload {
    /// The RaftCluster.
    #[arg(value_parser = name)]
    pub(super) name: String,
    /// The snapshot on this machine.
    #[arg(short, long, value_name = "FILE")]
    pub(super) file: PathBuf,
    /// Keys to exclude; stored in spec.onRestore.
    #[command(flatten)]
    pub(super) exclusions: ExclusionArgs,
}

/// `kubectl outrigger migrate`.
#[derive(ClapArgs)]
pub(super) struct Migrate {
    /// The RaftCluster.
    #[arg(value_parser = name)]
    pub(super) name: String,
    /// etcd's client URLs, as the cluster's pods reach them.
    #[arg(long, value_name = "URL,...", value_delimiter = ',', env = "ETCDCTL_ENDPOINTS")]
    #[arg(required_unless_present = "accept")]
    pub(super) endpoints: Vec<String>,
    /// The CA certificates to verify etcd with, on this machine.
    #[arg(long, value_name = "FILE", env = "ETCDCTL_CACERT")]
    pub(super) cacert: Option<PathBuf>,
    /// The client certificate.
    #[arg(long, value_name = "FILE", env = "ETCDCTL_CERT")]
    pub(super) cert: Option<PathBuf>,
    /// The private key of --cert.
    #[arg(long, value_name = "FILE", env = "ETCDCTL_KEY")]
    pub(super) key: Option<PathBuf>,
    /// Use TLS without verifying etcd's certificate.
    #[arg(long, value_name = "BOOL", env = "ETCDCTL_INSECURE_SKIP_TLS_VERIFY")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(super) insecure_skip_tls_verify: Option<String>,
    /// An etcd user with the role root; without a password, it is read from standard input.
    #[arg(long, value_name = "NAME[:PASSWORD]", env = "ETCDCTL_USER", hide_env_values = true)]
    pub(super) user: Option<String>,
    /// The password of --user, which is then only a name.
    #[arg(
        long,
        value_name = "PASSWORD",
        env = "ETCDCTL_PASSWORD",
        hide_env_values = true,
        allow_hyphen_values = true
    )]
    pub(super) password: Option<String>,
    /// How long to wait for each of etcd's responses.
    #[arg(long, value_name = "DURATION", default_value = "10s")]
    pub(super) timeout: String,
    /// Keep etcd's revisions and history, so that watchers resume. Safe only if etcd's revision never rises again.
    #[arg(long)]
    pub(super) keep_revisions: bool,
    /// No client renews the leases of the keys with this prefix, so do not wait for them to end; '' for all keys. Repeatable.
    #[arg(long, value_name = "PREFIX")]
    pub(super) unheld_prefix: Vec<String>,
    /// Copy although no majority of etcd's members can be reached to compare their data.
    #[arg(long)]
    pub(super) allow_unreachable: bool,
    /// Only check the limits, users and versions. Writers can keep running.
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Copy and compare while etcd's clients still run. The next run then copies only what has changed.
    #[arg(long, conflicts_with_all = ["keep_revisions", "dry_run", "accept"])]
    pub(super) prepare: bool,
    /// Keep the cluster as it is, although its migration is unfinished or has failed a check.
    #[arg(long, conflicts_with_all = ["keep_revisions", "dry_run"])]
    pub(super) accept: bool,
    /// etcd's writers and lease holders are stopped: copy without asking.
    #[arg(short, long)]
    pub(super) yes: bool,
}

impl std::fmt::Debug for Migrate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Migrate").field("name", &self.name).finish_non_exhaustive()
    }
}

/// In which form something is printed.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// Human-readable text.
    Table,
    /// For programs; with --watch, one object a line.
    Json,
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_command_line_is_consistent_and_its_examples_parse() {
        Args::command().debug_assert();
        for line in EXAMPLES.lines().filter(|line| line.starts_with("  kubectl outrigger")) {
            let command = line.trim().split("   ").next().unwrap();
            // kubectl removes its own name from the arguments.
            let parsed = Args::try_parse_from(command.split_whitespace().skip(1));
            assert!(parsed.is_ok(), "{command}: {}", parsed.unwrap_err());
        }
    }

    #[test]
    fn a_cluster_may_be_named_as_kubectl_prints_it() {
        for (given, wanted) in
            [("orders", "orders"), ("rcl/orders", "orders"), ("raftcluster.outrigger.dev/orders", "orders")]
        {
            assert_eq!(name(given).as_deref(), Ok(wanted));
        }
        assert!(name("pod/orders-0").unwrap_err().contains("rcl/NAME"));
    }

    #[test]
    fn where_to_look_may_be_said_before_or_after_the_verb() {
        for line in ["x -n shop status orders", "x status orders -n shop", "x status -n shop orders"] {
            let args = Args::try_parse_from(line.split_whitespace()).unwrap();
            assert_eq!(args.place.namespace.as_deref(), Some("shop"), "{line}");
        }
    }
}
