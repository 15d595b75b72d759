//! Where backups are, and the keys that encrypt them.

use std::path::PathBuf;

use clap::Args;

/// The help's heading for the options that say where backups are.
const STORE: &str = "Backup store: S3, Azure, GCS or a folder";

#[derive(Clone, Debug, Args)]
#[command(after_help = CREDENTIALS)]
pub(crate) struct StoreArgs {
    /// The S3 endpoint, such as https://s3.eu.example [default: the AWS endpoint of the region]
    #[arg(long, value_name = "URL", help_heading = STORE, env = "OUTRIGGER_S3_ENDPOINT")]
    pub(crate) s3_endpoint: Option<String>,
    /// The region of the bucket
    #[arg(long, value_name = "REGION", help_heading = STORE, env = "OUTRIGGER_S3_REGION", default_value = "us-east-1")]
    pub(crate) s3_region: String,
    /// The bucket, or `s3://BUCKET/PREFIX`
    #[arg(long, value_name = "BUCKET", help_heading = STORE, env = "OUTRIGGER_S3_BUCKET")]
    pub(crate) s3_bucket: Option<String>,
    /// Prefix of all object keys
    #[arg(long, value_name = "PREFIX", help_heading = STORE, env = "OUTRIGGER_S3_PREFIX", default_value = "")]
    pub(crate) s3_prefix: String,
    /// Use path-style URLs, which most servers other than AWS require
    #[arg(long, help_heading = STORE, env = "OUTRIGGER_S3_PATH_STYLE")]
    pub(crate) s3_path_style: bool,
    /// CA certificates to trust in addition to the public ones, in PEM
    #[arg(long, value_name = "FILE", help_heading = STORE, env = "OUTRIGGER_S3_CA_FILE")]
    pub(crate) s3_ca_file: Option<PathBuf>,
    /// Allow http://: anyone on the network path can read every key
    #[arg(long, help_heading = STORE, env = "OUTRIGGER_S3_ALLOW_PLAINTEXT")]
    pub(crate) s3_allow_plaintext: bool,
    /// Abort an attempt after this long without traffic to or from the server
    #[arg(long, value_name = "DURATION", help_heading = STORE, env = "OUTRIGGER_S3_TIMEOUT", default_value = "60s")]
    pub(crate) s3_timeout: String,
    /// Use this container of Azure Blob Storage
    #[arg(long, value_name = "NAME", help_heading = STORE, env = "OUTRIGGER_AZURE_CONTAINER")]
    #[arg(requires = "azure_account", conflicts_with_all = ["s3_bucket", "gcs_bucket", "folder"])]
    pub(crate) azure_container: Option<String>,
    /// Its storage account
    #[arg(long, value_name = "NAME", help_heading = STORE, env = "OUTRIGGER_AZURE_ACCOUNT")]
    pub(crate) azure_account: Option<String>,
    /// The account's URL [default: `https://ACCOUNT.blob.core.windows.net`]
    #[arg(long, value_name = "URL", help_heading = STORE, env = "OUTRIGGER_AZURE_ENDPOINT")]
    pub(crate) azure_endpoint: Option<String>,
    /// Use this bucket of Google Cloud Storage, or `gs://BUCKET/PREFIX`
    #[arg(long, value_name = "BUCKET", help_heading = STORE, env = "OUTRIGGER_GCS_BUCKET")]
    #[arg(conflicts_with_all = ["s3_bucket", "folder"])]
    pub(crate) gcs_bucket: Option<String>,
    /// Its endpoint [default: `https://storage.googleapis.com`]
    #[arg(long, value_name = "URL", help_heading = STORE, env = "OUTRIGGER_GCS_ENDPOINT")]
    pub(crate) gcs_endpoint: Option<String>,
    /// Get tokens for GCS from the metadata server instead of a key
    #[arg(long, help_heading = STORE, env = "OUTRIGGER_GCS_WORKLOAD_IDENTITY")]
    pub(crate) gcs_workload_identity: bool,
    /// A directory, such as a mounted Secret, whose files replace the credential variables of the same names. The archiver rereads it
    #[arg(long, value_name = "DIR", help_heading = STORE, env = "OUTRIGGER_CREDENTIALS_DIR")]
    pub(crate) credentials_dir: Option<PathBuf>,
    /// How long to retry connecting to the store and the members; a new pod may have to wait for its NetworkPolicy
    /// [default: 45s for save and stage, otherwise 0s]
    #[arg(long, value_name = "DURATION", help_heading = STORE, env = "OUTRIGGER_CONNECT_RETRY")]
    pub(crate) connect_retry: Option<String>,
    /// Use a folder, such as a mounted PVC, instead of a bucket
    #[arg(long, value_name = "DIR", help_heading = STORE, env = "OUTRIGGER_FOLDER", conflicts_with = "s3_bucket")]
    pub(crate) folder: Option<PathBuf>,
    /// With --folder: the path of all files in it; symbolic links are not followed
    #[arg(long, value_name = "PATH", help_heading = STORE, env = "OUTRIGGER_FOLDER_PATH", default_value = "")]
    pub(crate) folder_path: String,
}

const CREDENTIALS: &str = "\
S3 credentials come from the first of these sets of environment variables: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and optionally AWS_SESSION_TOKEN;
AWS_WEB_IDENTITY_TOKEN_FILE, AWS_ROLE_ARN and optionally AWS_ENDPOINT_URL_STS; AWS_CONTAINER_CREDENTIALS_FULL_URI and
AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE (EKS Pod Identity). Azure uses AZURE_STORAGE_ACCOUNT_KEY, or else AZURE_FEDERATED_TOKEN_FILE,
AZURE_CLIENT_ID and AZURE_TENANT_ID. GCS uses the JSON key in GOOGLE_SERVICE_ACCOUNT_KEY, or in the file GOOGLE_APPLICATION_CREDENTIALS.
HTTPS_PROXY, HTTP_PROXY and NO_PROXY apply to the store, STS and Microsoft Entra ID.";

#[derive(Debug, Args)]
pub(crate) struct EncryptArgs {
    /// Encrypt each file to these age public keys; any one of their private keys decrypts it. `none` stores plaintext beside encrypted files
    #[arg(long, value_name = "age1…", env = "OUTRIGGER_ENCRYPT_TO", value_delimiter = ',')]
    pub(crate) encrypt_to: Vec<String>,
}

impl EncryptArgs {
    /// Whether the user has asked for plaintext, and not only left the keys out.
    pub(crate) fn is_none(&self) -> bool {
        self.encrypt_to == ["none"]
    }
}

#[derive(Debug, Args)]
pub(crate) struct IdentityArgs {
    /// A file with the age private keys of encrypted backups, or - for standard input
    #[arg(long, value_name = "FILE", env = "OUTRIGGER_IDENTITY")]
    pub(crate) identity: Option<PathBuf>,
}
