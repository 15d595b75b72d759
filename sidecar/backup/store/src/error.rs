//! Why a store does not do what it is asked for, and what a person does about it.

use std::io;
use std::path::PathBuf;

/// Why a store cannot be used, or refuses.
///
/// The texts name the flag and, where an operator runs this, the field of the RaftCluster. They have the store's error codes, never its answers'
/// text or a credential.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The endpoint is no URL of a server.
    #[error("--s3-endpoint {given:?} (s3.endpoint) cannot be used: {problem}")]
    Endpoint {
        /// As it was given.
        given: String,
        /// What is wrong.
        problem: &'static str,
    },
    /// The file with authorities cannot be read.
    #[error("--s3-ca-file {path:?} (s3.caConfigMap) cannot be used: {problem}")]
    Authorities {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        problem: String,
    },
    /// The settings contradict each other.
    #[error("the settings of the store cannot be used: {0}")]
    Settings(String),
    /// A key leads out of the store, or has empty parts.
    #[error(
        "{0:?} is not a valid object key: write FOLDER/FILE, without a slash at an end, empty parts or dots alone"
    )]
    Key(String),
    /// Nobody answers.
    #[error(
        "cannot reach the store {endpoint}: {problem}; check --s3-endpoint (s3.endpoint) and the NetworkPolicies"
    )]
    Unreachable {
        /// The store's URL.
        endpoint: String,
        /// What the system said.
        problem: String,
    },
    /// The server's certificate is not trusted.
    #[error("the certificate of {endpoint} is not trusted: {problem}; {fix}")]
    Certificate {
        /// The store's URL.
        endpoint: String,
        /// What TLS said.
        problem: String,
        /// What to do about it.
        fix: &'static str,
    },
    /// No byte moved for too long.
    #[error(
        "the store {endpoint} stalled: no data was transferred for {seconds} s; try again, or check the store and the network to it"
    )]
    Stalled {
        /// The store's URL.
        endpoint: String,
        /// How long it was waited for.
        seconds: u64,
    },
    /// The credentials are wrong.
    #[error(
        "the store does not accept the credentials ({code}): correct AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (s3.credentialsSecret), or the service account's role"
    )]
    Credentials {
        /// The store's word.
        code: String,
    },
    /// STS or the Pod Identity Agent issued no credentials.
    #[error("cannot get credentials from {service}: {problem}; {fix}")]
    Role {
        /// The service and its host.
        service: String,
        /// Its error code, or the connection error.
        problem: String,
        /// What to do about it.
        fix: &'static str,
        /// Whether a retry may succeed.
        is_temporary: bool,
    },
    /// The credentials are right and not enough.
    #[error(
        "the credentials may not do this in the bucket {bucket:?} ({code}): allow them to list it, and to get, put and delete objects"
    )]
    Forbidden {
        /// The bucket.
        bucket: String,
        /// The store's word.
        code: String,
    },
    /// There is no such bucket.
    #[error("there is no bucket {bucket:?} at {endpoint}: create it, or correct --s3-bucket (s3.bucket)")]
    NoBucket {
        /// The bucket.
        bucket: String,
        /// The store's URL.
        endpoint: String,
    },
    /// The clocks differ too much.
    #[error(
        "the clocks of this machine and of the store differ by more than the store accepts ({code}): correct the one that is wrong"
    )]
    Clock {
        /// The store's word.
        code: String,
    },
    /// The bucket is in another region.
    #[error("the bucket is not in the region {region:?} ({code}): correct --s3-region (s3.region)")]
    Region {
        /// The region as it was given.
        region: String,
        /// The store's word.
        code: String,
    },
    /// The store cannot do it now.
    #[error("the store {endpoint} is temporarily unavailable ({code}): try again later")]
    Busy {
        /// The store's URL.
        endpoint: String,
        /// The store's word.
        code: String,
    },
    /// Another refusal.
    #[error("the store {endpoint} refuses the request ({code})")]
    Refused {
        /// The store's URL.
        endpoint: String,
        /// The store's word.
        code: String,
    },
    /// The answer is none of S3's.
    #[error("{endpoint} does not respond like an S3 server: check --s3-endpoint (s3.endpoint)")]
    Answer {
        /// The store's URL.
        endpoint: String,
    },
    /// A request to Azure Blob Storage or Google Cloud Storage failed.
    #[error("{store}: {problem}; {fix}")]
    Cloud {
        /// The container or bucket, and its endpoint.
        store: String,
        /// The store's error code, or the connection error.
        problem: String,
        /// What to do about it.
        fix: String,
        /// Whether a retry may succeed.
        is_temporary: bool,
    },
    /// There is no such file.
    #[error("there is no file {0:?} in the store: `outrigger backup list` shows those that are there")]
    Missing(String),
    /// There is one with this key already.
    #[error("there is a file {0:?} in the store already, and backups are never overwritten")]
    Exists(String),
    /// The store has refused an upload as if the key existed, but it does not.
    #[error(
        "the store refuses the upload of {0:?} (precondition failed), but has no such file: check the bucket's policies, such as required encryption"
    )]
    Precondition(String),
    /// The local file cannot be read.
    #[error("{path:?} cannot be read")]
    Local {
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// What was read could not be kept.
    #[error("what the store sent could not be kept")]
    Kept(#[source] io::Error),
    /// The folder's disk is full.
    #[error("the folder {path:?} is full: delete old backups, or expand its PVC")]
    Full {
        /// The folder.
        path: PathBuf,
    },
    /// There is a symbolic link where a folder or file should be.
    #[error("{path:?} leads through a symbolic link, and none is followed: put the folder itself there")]
    Link {
        /// The path.
        path: PathBuf,
    },
    /// The folder cannot be used.
    #[error(
        "{path:?} cannot be {done}: check --folder and --folder-path, and that this user may write there"
    )]
    Folder {
        /// The path.
        path: PathBuf,
        /// What was tried.
        done: &'static str,
        /// The cause.
        #[source]
        source: io::Error,
    },
}

impl StoreError {
    /// Whether the same may succeed later without a person's doing.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Unreachable { .. } | Self::Stalled { .. } | Self::Busy { .. } => true,
            Self::Role { is_temporary, .. } | Self::Cloud { is_temporary, .. } => *is_temporary,
            Self::Endpoint { .. }
            | Self::Authorities { .. }
            | Self::Settings(_)
            | Self::Key(_)
            | Self::Certificate { .. }
            | Self::Credentials { .. }
            | Self::Forbidden { .. }
            | Self::NoBucket { .. }
            | Self::Clock { .. }
            | Self::Region { .. }
            | Self::Refused { .. }
            | Self::Answer { .. }
            | Self::Missing(_)
            | Self::Exists(_)
            | Self::Precondition(_)
            | Self::Local { .. }
            | Self::Kept(_)
            | Self::Full { .. }
            | Self::Link { .. }
            | Self::Folder { .. } => false,
        }
    }
}
