//! What the command line can say.

pub(super) mod adopt;
pub(super) mod app;
pub(super) mod archive;
pub(super) mod backup;
pub(super) mod client;
pub(super) mod elect;
pub(super) mod endpoints;
pub(super) mod files;
pub(super) mod migrate;
pub(super) mod store;

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use outrigger_server::config::RunArgs;
use outrigger_shell::offline::Assumption;

use self::app::AppVerb;
use self::backup::BackupVerb;
use self::endpoints::{ASKING, EndpointArgs};
use crate::output::Format;

/// The consensus sidecar, and the CLI for a running one.
#[derive(Debug, Parser)]
#[command(name = "outrigger", version, max_term_width = 120)]
#[command(after_help = "Exit codes: 0 done, 1 failed, 2 bad usage.")]
pub struct Cli {
    /// Whom to ask.
    #[command(flatten)]
    pub(super) endpoints: EndpointArgs,

    /// Output format
    #[arg(short = 'o', long = "output", value_name = "FORMAT", global = true, help_heading = ASKING, default_value = "table")]
    pub(super) format: Format,

    #[command(subcommand)]
    pub(super) verb: Verb,
}

#[derive(Debug, Subcommand)]
pub(super) enum Verb {
    /// Run a member until it is told to stop
    #[command(after_help = "Precedence: flags, then environment variables, then the file, then defaults.")]
    Run(RunArgs),
    /// Create the peer port's certificates for a cluster without Kubernetes
    ///
    /// Writes the CA to DIR/ca, a directory for each member's --peer-tls-dir to DIR/NAME, and one for the --tls-dir of admin commands to DIR/admin.
    /// All expire ten years after the CA was created. Existing directories are kept, so run it again to add a member.
    Certs {
        /// The directory; it is created if it is missing
        dir: PathBuf,
        /// The --name of each member
        #[arg(value_name = "NAME", required = true)]
        members: Vec<String>,
    },
    /// Copy a running etcd into members with empty disks, and compare the two. Never writes to etcd
    ///
    /// Run it on the host of one member, as that member's user. --endpoints and the flags for TLS and authentication are etcd's.
    /// Run it again to check that etcd was not written since.
    Migrate(migrate::MigrateArgs),
    /// Run a program only while this process leads an election
    ///
    /// The program gets a fencing token in OUTRIGGER_FENCING_TOKEN. If the leadership is lost, it is stopped until this process leads again.
    /// Signals are forwarded to it. When it exits, this command resigns and exits with the same code.
    Elect(Box<elect::ElectArgs>),
    #[command(subcommand, hide = true)]
    ElectHook(elect::HookVerb),
    #[command(subcommand, hide = true)]
    AdoptHook(adopt::AdoptVerb),
    /// Print a shell completion script
    #[command(after_help = "Example: source <(outrigger completion bash)")]
    Completion {
        /// The shell
        shell: clap_complete::Shell,
    },
    #[command(flatten)]
    Ask(AskVerb),
}

/// What is asked of a running member, or of its files.
#[derive(Debug, Subcommand)]
pub(super) enum AskVerb {
    /// Show the member's and its cluster's state
    Status,
    /// Read keys
    #[command(after_help = GET_HELP)]
    Get(GetArgs),
    /// Watch keys and print their events, until Ctrl-C
    #[command(after_help = WATCH_HELP)]
    Watch(WatchArgs),
    /// Write a key
    Put(PutArgs),
    /// Delete keys
    Del(DelArgs),
    /// Run a transaction: compare, then apply the success or the failure operations atomically
    #[command(after_long_help = TXN_HELP)]
    Txn(TxnArgs),
    /// Compact the history below a revision
    Compaction {
        /// Oldest revision to keep
        revision: i64,
    },
    /// Leases, whose keys are deleted when they expire: grant, revoke, keep-alive, timetolive, list
    #[command(subcommand, after_help = LEASE_HELP)]
    Lease(LeaseVerb),
    /// Alarms, which restrict writes: list, disarm
    #[command(subcommand)]
    Alarm(AlarmVerb),
    /// Members: list, remove, transfer
    #[command(subcommand)]
    Member(MemberVerb),
    /// Small JSON values about the cluster, replicated with its membership: list, get, put, delete
    #[command(subcommand)]
    Metadata(MetadataVerb),
    /// The application's state machine: show or skip a command, save its state, raise its version
    #[command(subcommand)]
    App(AppVerb),
    /// Snapshots, in etcd's format: save, status, export
    #[command(subcommand)]
    Snapshot(SnapshotVerb),
    /// Put back the keys that `outrigger backup extract` has written
    ///
    /// Each key is a request of its own, and gets a new revision. No key is deleted, and one whose lease has ended is skipped.
    Import(archive::ImportArgs),
    /// The files of a program that runs under `elect --files`: status, export, import
    #[command(subcommand)]
    Files(files::FilesVerb),
    /// Backups and the log archive, in an object store or a folder
    #[command(subcommand, arg = client::without_key_flag())]
    Backup(Box<BackupVerb>),
    /// Transfer leadership and stop campaigning until restart, but keep serving: for a pod's preStop hook
    Drain,
    /// Verify the member's WAL, snapshot and values on its disk, and repair what is damaged
    Scrub {
        /// Wait for the scrub and its repairs, print the result, and fail if damage or lost keys remain
        #[arg(long)]
        wait: bool,
    },
    /// Values that the member can neither read nor repair: list, confirm
    #[command(subcommand)]
    Lost(LostVerb),
    /// Inspect the WAL offline: dump
    #[command(subcommand)]
    Wal(WalVerb),
    /// Data directories that a recovery has replaced: list, delete
    #[command(subcommand)]
    Retired(RetiredVerb),
}

impl AskVerb {
    /// Whether it matters which member gets the command.
    pub(super) const fn needs_one_member(&self) -> bool {
        matches!(
            self,
            Self::Drain
                | Self::Scrub { .. }
                | Self::Lost(_)
                | Self::App(_)
                | Self::Snapshot(SnapshotVerb::Save { .. } | SnapshotVerb::Stage(_))
        )
    }

    pub(super) const fn uses_client_port(&self) -> bool {
        matches!(
            self,
            Self::Get(_)
                | Self::Watch(_)
                | Self::Put(_)
                | Self::Import(_)
                | Self::Files(_)
                | Self::Del(_)
                | Self::Txn(_)
                | Self::Compaction { .. }
                | Self::Lease(_)
                | Self::Alarm(_)
        )
    }
}

#[derive(Clone, Debug, Subcommand)]
pub(super) enum LeaseVerb {
    /// Grant a lease, and print its id
    Grant {
        /// TTL in seconds
        #[arg(value_parser = clap::value_parser!(i64).range(1..=9_000_000_000))]
        seconds: i64,
        /// The id in hexadecimal; random if omitted
        #[arg(long, allow_hyphen_values = true)]
        id: Option<String>,
    },
    /// Revoke a lease, and delete its keys
    Revoke {
        /// The lease's id
        #[arg(allow_hyphen_values = true)]
        id: String,
    },
    /// Keep renewing a lease, until Ctrl-C
    KeepAlive {
        /// The lease's id
        #[arg(allow_hyphen_values = true)]
        id: String,
        /// Renew once and exit
        #[arg(long)]
        once: bool,
    },
    /// Show a lease's remaining TTL
    Timetolive {
        /// The lease's id
        #[arg(allow_hyphen_values = true)]
        id: String,
        /// Also list the attached keys, one per line
        #[arg(long)]
        keys: bool,
    },
    /// List the ids of all leases
    List,
}

#[derive(Clone, Copy, Debug, Subcommand)]
pub(super) enum AlarmVerb {
    /// List the active alarms and their members
    List,
    /// Disarm the alarms that clients raised; a NOSPACE alarm for lack of space clears automatically once there is space
    Disarm,
}

#[derive(Debug, Subcommand)]
pub(super) enum MemberVerb {
    /// List the members that this member knows
    List,
    /// Remove a member from the desired membership and the Raft configuration
    Remove {
        /// The pod's name, or the id in hexadecimal
        member: String,
    },
    /// Transfer leadership
    Transfer {
        /// The pod's name, or the id in hexadecimal; the best voter if omitted
        to: Option<String>,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum MetadataVerb {
    /// List all keys, one per line
    List,
    /// Print a key's value
    Get {
        /// The key
        key: String,
    },
    /// Write a key
    Put {
        /// The key, at most 256 bytes
        key: String,
        /// The value as JSON (strings need quotes), at most 64 KiB; read from standard input if omitted
        value: Option<String>,
    },
    /// Delete a key
    Delete {
        /// The key
        key: String,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum SnapshotVerb {
    /// Save a snapshot of the member to a file
    ///
    /// The file is in etcd's snapshot format: restore it with `outrigger run --found --restore-from FILE` or `etcdutl snapshot restore FILE`.
    Save {
        /// The file; it is replaced once the snapshot is complete
        file: PathBuf,
    },
    /// Export a snapshot from a stopped member's data directory, to recover from a permanent loss of quorum
    ///
    /// It includes every entry of the member's WAL, even the last ones, which other members may not have. Writes that reached only the lost members are missing.
    Export {
        /// The data directory; no process may use it
        dir: PathBuf,
        /// The file; it is replaced once the snapshot is complete. `-` is standard output
        file: PathBuf,
        /// With `-`: a folder with room for the file
        #[arg(long, value_name = "DIR", default_value = "/tmp")]
        work_dir: PathBuf,
        /// With `-`: wait for a line on standard input first, so that a client that attaches later misses no output. Do not use it as a container's command: the file would go to the log
        #[arg(long)]
        when_asked: bool,
        #[command(flatten)]
        damage: DamageArgs,
    },
    /// Upload a snapshot to a member with an empty disk, to bootstrap a cluster from it
    Stage(StageFileArgs),
    /// Verify an Outrigger or etcd snapshot as a restore would, and summarize its contents
    Status {
        /// The file; gzip and zip are decompressed into TMPDIR
        file: PathBuf,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum LostVerb {
    /// List the lost keys, and those that only an unreachable member may still have
    List,
    /// Declare the values lost that no reachable member has
    ///
    /// A transaction that waits for one is decided by the value's checksum. If it compares the value with < or > and may have been acknowledged, this command fails and changes nothing.
    Confirm,
}

/// What an export does about damaged values.
#[derive(Debug, Args)]
pub(super) struct DamageArgs {
    /// Leave out the keys whose values are damaged, and list them, instead of failing
    #[arg(long)]
    pub(super) skip_damaged: bool,
    /// The result of a transaction's comparison of a damaged value with < or >: true, false, or skip to drop the transaction. Without INDEX, it applies to every such transaction that no other --assume names. A list such as true,false answers several comparisons in order. Repeatable
    #[arg(long, value_name = "[INDEX=]RESULT")]
    pub(super) assume: Vec<Assumption>,
}

#[derive(Debug, Args)]
pub(super) struct StageFileArgs {
    /// The file; `-` is standard input, which requires --bytes and --sha256
    pub(super) file: PathBuf,
    /// With `-`: the file's length
    #[arg(long, value_name = "N", requires = "sha256")]
    pub(super) bytes: Option<u64>,
    /// With `-`: the file's SHA-256
    #[arg(long, value_name = "HEX", requires = "bytes")]
    pub(super) sha256: Option<String>,
    /// The file's source, as shown in the member's status [default: the file's name]
    #[arg(long, value_name = "TEXT")]
    pub(super) source: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(super) enum WalVerb {
    /// Show the contents of a member's WAL
    ///
    /// Read-only, and safe while the member is running. Prints the identity (cluster ID, member ID, boot count), then each segment
    /// with its size and first index, and each frame (one disk write) with its offset, entry indexes and terms, snapshot marks,
    /// hard state and configuration. Damage is classified as a torn write, a torn write that recovery has sealed off, or
    /// corruption. Keys and values are never printed. With `-o json`, the same items form one array.
    Dump {
        /// The data directory
        dir: PathBuf,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum RetiredVerb {
    /// Print their paths
    List(RetiredArgs),
    /// Delete all of them permanently
    Delete(RetiredArgs),
}

#[derive(Debug, Args)]
pub(super) struct RetiredArgs {
    /// The current data directory, which they are next to
    #[arg(value_name = "DIR", env = "OUTRIGGER_DATA_DIR", hide_env_values = true)]
    pub(super) data_dir: PathBuf,
}

/// Which keys.
#[derive(Clone, Debug, Args)]
pub(super) struct KeyArgs {
    /// The key, or the first one of a range
    pub(super) key: String,
    /// The end of the range, exclusive
    #[arg(conflicts_with_all = ["prefix", "from_key"])]
    pub(super) range_end: Option<String>,
    /// All keys with the prefix KEY
    #[arg(long, conflicts_with = "from_key")]
    pub(super) prefix: bool,
    /// All keys greater than or equal to KEY
    #[arg(long)]
    pub(super) from_key: bool,
}

#[derive(Clone, Debug, Args)]
pub(super) struct GetArgs {
    #[command(flatten)]
    pub(super) keys: KeyArgs,
    /// Maximum number of keys; 0 for no limit
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(super) limit: i64,
    /// Read at this revision; 0 for the latest
    #[arg(long, value_name = "REVISION", default_value_t = 0)]
    pub(super) rev: i64,
    /// Serializable read: served locally without the leader, so it may be stale
    #[arg(long)]
    pub(super) serializable: bool,
    /// Print only the keys
    #[arg(long)]
    pub(super) keys_only: bool,
    /// Print only the number of keys
    #[arg(long)]
    pub(super) count_only: bool,
    /// Print only the values
    #[arg(long, conflicts_with = "keys_only")]
    pub(super) print_value_only: bool,
    /// Sort by
    #[arg(long, value_enum, default_value = "key")]
    pub(super) sort_by: SortBy,
    /// Sort in descending order
    #[arg(long)]
    pub(super) descending: bool,
}

#[derive(Debug, Args)]
pub(super) struct WatchArgs {
    #[command(flatten)]
    pub(super) keys: KeyArgs,
    /// Revision to start watching from; 0 for new events only
    #[arg(long, value_name = "REVISION", default_value_t = 0, value_parser = outrigger_text::at_least::<i64, 0>)]
    pub(super) rev: i64,
    /// Also show the previous key-value pair
    #[arg(long)]
    pub(super) prev_kv: bool,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum SortBy {
    Key,
    Version,
    Create,
    Mod,
    Value,
}

#[derive(Debug, Args)]
pub(super) struct PutArgs {
    /// The key
    pub(super) key: String,
    /// The value; read from standard input if omitted
    pub(super) value: Option<String>,
    /// Attach the key to this lease; its id as `lease grant` printed it
    #[arg(long, value_name = "ID")]
    pub(super) lease: Option<String>,
    /// Return the previous key-value pair
    #[arg(long)]
    pub(super) prev_kv: bool,
}

#[derive(Clone, Debug, Args)]
pub(super) struct DelArgs {
    #[command(flatten)]
    pub(super) keys: KeyArgs,
    /// Return the deleted key-value pairs
    #[arg(long)]
    pub(super) prev_kv: bool,
}

#[derive(Debug, Args)]
pub(super) struct TxnArgs {
    /// One line each, with an empty line between sections; read from standard input if omitted
    pub(super) lines: Vec<String>,
}

const GET_HELP: &str = "\
With -o json: {header, kvs, more, count}. Each of kvs has `key` and `value` as strings where they are valid UTF-8, and else
`key_base64` and `value_base64` instead; create_revision, mod_revision and version are numbers, lease is an id as `lease grant` prints it, or null.";

const WATCH_HELP: &str = r#"Prints one line per event: the revision, PUT or DELETE, the key and the value. BEFORE is the previous key-value pair. Non-printable
bytes are escaped as \xNN, and long values are truncated. With -o json, each line is a complete object {revision, type, kv, prev_kv},
whose key-value pairs have the format of `get`.

Examples:
  outrigger watch orders/42                      one key, from now on
  outrigger watch --prefix orders/               all keys with the prefix orders/
  outrigger watch --prefix "" --rev 1            all keys, from revision 1
  outrigger watch orders/ orders/5 --prev-kv     a range, with the previous values
  kubectl exec -it orders-0 -c outrigger-sidecar -- /outrigger watch --prefix orders/

If the connection or the leader is lost, the watch resumes without missing events and reports that on standard error.
Exit codes: 0 after Ctrl-C, 1 if the watch cannot start or continue. If the revision was compacted, the error names the oldest available one."#;

const LEASE_HELP: &str = r#"Example: a key that exists only while its writer is running.
  lease=$(outrigger lease grant 30)
  outrigger put workers/7 ready --lease "$lease"
  outrigger lease keep-alive "$lease" &
A lease that is not renewed within its TTL expires, and its keys are deleted."#;

const TXN_HELP: &str = r#"Three sections, separated by empty lines: the comparisons, the operations if all are true, and the operations otherwise.
  compare:   value("KEY") = "VALUE" | version, create, mod, lease ("KEY") = NUMBER (a lease in hexadecimal); operators = != < >
  operation: put KEY VALUE [--lease=ID] | get KEY [END] [--prefix] [--from-key] [--keys-only]
             | del KEY [END] [--prefix] [--from-key]
Quote words that contain spaces or escapes (\n \t \" \\ \xNN). As arguments:
  outrigger txn 'value("color") = "blue"' '' 'put color red' 'get color' '' 'get color'"#;
