//! The contract of backup and restore Jobs: the `outrigger backup` command that the operator builds, and the report that it reads.
//!
//! A Job runs the cluster's sidecar image, which may be older than the operator. An image rejects an unknown [`Flag`], and ignores an unknown
//! [`Variable`]. So a new option is a flag if ignoring it would restore other data or write plaintext, and otherwise a variable.

mod report;

use std::fmt::Display;

use self::Verb::{Archive, Fetch, Save, Stage, Verify};
pub use self::report::{Report, Saved, Verified};

/// A subcommand of `outrigger backup`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// Stores a backup.
    Save,
    /// Uploads the log.
    Archive,
    /// Restores into a local file.
    Fetch,
    /// Restores to a member.
    Stage,
    /// Restores every listed point into a scratch directory.
    Verify,
}

impl Verb {
    /// Its name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Save => "save",
            Archive => "archive",
            Fetch => "fetch",
            Stage => "stage",
            Verify => "verify",
        }
    }

    /// Whether it leaves the store unchanged.
    #[must_use]
    pub const fn is_read_only(self) -> bool {
        matches!(self, Fetch | Stage | Verify)
    }
}

/// An option on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flag {
    /// Without its dashes.
    pub name: &'static str,
    /// The subcommands that accept it.
    pub verbs: &'static [Verb],
}

/// An option in the environment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Variable {
    /// With its prefix.
    pub name: &'static str,
    /// The subcommands that read it.
    pub verbs: &'static [Verb],
}

const EVERY: &[Verb] = &[Save, Archive, Fetch, Stage, Verify];

/// Defines a constant for each row, `NAME: name, verbs;`, and the list of all.
macro_rules! options {
    ($kind:ident; $($constant:ident: $name:literal, $verbs:expr;)*) => {
        impl $kind {
            $(
                #[doc = concat!("`", $name, "`.")]
                pub const $constant: Self = Self { name: $name, verbs: $verbs };
            )*
            /// All of them. A test of the command line checks each one.
            pub const ALL: &'static [Self] = &[$(Self::$constant),*];
        }
    };
}

options! { Flag;
    FOLDER: "folder", EVERY;
    FOLDER_PATH: "folder-path", EVERY;
    S3_ENDPOINT: "s3-endpoint", EVERY;
    S3_REGION: "s3-region", EVERY;
    S3_BUCKET: "s3-bucket", EVERY;
    S3_PATH_STYLE: "s3-path-style", EVERY;
    S3_PREFIX: "s3-prefix", EVERY;
    S3_CA_FILE: "s3-ca-file", EVERY;
    S3_ALLOW_PLAINTEXT: "s3-allow-plaintext", EVERY;
    AZURE_ACCOUNT: "azure-account", EVERY;
    AZURE_CONTAINER: "azure-container", EVERY;
    AZURE_ENDPOINT: "azure-endpoint", EVERY;
    GCS_BUCKET: "gcs-bucket", EVERY;
    GCS_ENDPOINT: "gcs-endpoint", EVERY;
    GCS_WORKLOAD_IDENTITY: "gcs-workload-identity", EVERY;
    TLS_DIR: "tls-dir", EVERY;
    WORK_DIR: "work-dir", &[Save, Archive, Stage, Verify];
    REPORT: "report", &[Save, Stage, Verify];
    MEMBERS: "members", &[Save, Archive];
    ENCRYPT_TO: "encrypt-to", &[Save, Archive];
    NAME: "name", &[Save];
    LABEL: "label", &[Save];
    STALE: "stale", &[Save];
    SCHEDULED: "scheduled", &[Save];
    KEEP_LAST: "keep-last", &[Save];
    KEEP_DAYS: "keep-days", &[Save];
    BASE: "base", &[Save];
    WINDOW_DAYS: "window-days", &[Save];
    LATEST: "latest", &[Fetch, Stage, Verify];
    KEY: "key", &[Fetch, Stage];
    TO_TIME: "to-time", &[Fetch, Stage];
    TO_REVISION: "to-revision", &[Fetch, Stage];
    BEFORE_COMMAND: "before-command", &[Fetch, Stage];
    ALLOW_PARTIAL: "allow-partial", &[Fetch, Stage];
    USERS: "users", &[Fetch, Stage];
    MEMBER: "member", &[Stage];
    MEMBER_ID: "member-id", &[Stage];
    SOURCE: "source", &[Stage];
    QUOTA_BYTES: "quota-bytes", &[Stage];
    SHA256: "sha256", &[Stage];
}

options! { Variable;
    CONNECT_RETRY: "OUTRIGGER_CONNECT_RETRY", EVERY;
    SITE: "OUTRIGGER_SITE", &[Save, Archive];
    KUBERNETES_ID: "OUTRIGGER_KUBERNETES_ID", &[Save, Archive];
    KEEP_SINCE: "OUTRIGGER_KEEP_SINCE", &[Save];
    RESTORED: "OUTRIGGER_RESTORED", &[Save];
    TAKE_OVER: "OUTRIGGER_TAKE_OVER", &[Save];
    PRUNE_REPLACED_CLUSTERS: "OUTRIGGER_PRUNE_REPLACED_CLUSTERS", &[Save];
    CLUSTER: "OUTRIGGER_CLUSTER", &[Archive];
    WORK_DIR: "OUTRIGGER_WORK_DIR", &[Archive];
    CREDENTIALS_DIR: "OUTRIGGER_CREDENTIALS_DIR", &[Archive];
    IDENTITY: "OUTRIGGER_IDENTITY", &[Fetch, Stage, Verify];
    CLUSTER_IDS: "OUTRIGGER_CLUSTER_IDS", &[Fetch, Stage];
    REQUIRE_CURRENT: "OUTRIGGER_REQUIRE_CURRENT", &[Fetch, Stage];
    REPLACES: "OUTRIGGER_REPLACES", &[Fetch, Stage];
    RUNNING_MEMBERS: "OUTRIGGER_RUNNING_MEMBERS", &[Fetch];
    REPORT: "OUTRIGGER_REPORT", &[Fetch];
    QUOTA_BYTES: "OUTRIGGER_QUOTA_BYTES", &[Fetch];
    SHA256: "OUTRIGGER_SHA256", &[Fetch];
    ALLOW_NONE: "OUTRIGGER_ALLOW_NONE", &[Stage];
    DISCARD_CLUSTER_IDS: "OUTRIGGER_DISCARD_CLUSTER_IDS", &[Stage];
    OWN_FOLDER: "OUTRIGGER_OWN_FOLDER", &[Stage];
}

/// The arguments and the environment of a Job's container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The subcommand.
    pub verb: Verb,
    /// What follows the subcommand.
    pub arguments: Vec<String>,
    /// Names and values.
    pub variables: Vec<(String, String)>,
}

impl Command {
    /// A command without options.
    #[must_use]
    pub const fn new(verb: Verb) -> Self {
        Self { verb, arguments: Vec::new(), variables: Vec::new() }
    }

    /// Adds `--flag=value`.
    pub fn flag(&mut self, flag: Flag, value: impl Display) {
        self.arguments.push(format!("--{}={value}", flag.name));
    }

    /// Adds the flag once for each value.
    pub fn flags(&mut self, flag: Flag, values: impl IntoIterator<Item: Display>) {
        values.into_iter().for_each(|value| self.flag(flag, value));
    }

    /// Adds `--flag` if it is on.
    pub fn switch(&mut self, flag: Flag, is_on: bool) {
        self.arguments.extend(is_on.then(|| format!("--{}", flag.name)));
    }

    /// Sets the variable if there is a value.
    pub fn variable(&mut self, variable: Variable, value: Option<impl Display>) {
        self.variables.extend(value.map(|value| (variable.name.to_owned(), value.to_string())));
    }

    /// Whether the flag was added.
    #[must_use]
    pub fn has(&self, flag: Flag) -> bool {
        self.arguments.iter().any(|it| it.trim_start_matches('-').split('=').next() == Some(flag.name))
    }

    /// The container's `args`.
    #[must_use]
    pub fn line(&self) -> Vec<&str> {
        ["backup", self.verb.name()].into_iter().chain(self.arguments.iter().map(String::as_str)).collect()
    }
}
