//! The flags that say how to connect to a member.

use std::path::PathBuf;

use clap::Args;
use outrigger_connect::Options;
use outrigger_settings::parse;

use super::client::ClientArgs;
use crate::error::CliError;

/// The help's heading for the options that every command but `run` uses.
pub(super) const ASKING: &str = "Asking a member";

#[derive(Clone, Debug, Args)]
pub(crate) struct EndpointArgs {
    /// The member's client port, for keys: HOST:PORT, with or without http:// or https:// [default: port 2379 of --admin-endpoint's host, or of 127.0.0.1].
    /// As with etcdctl's --endpoints, a comma-separated list uses the first member that responds. For `migrate`: the etcd to copy
    #[arg(long, value_name = "HOST:PORT", global = true, help_heading = ASKING, env = "OUTRIGGER_ENDPOINT")]
    #[arg(visible_alias = "endpoints", value_delimiter = ',')]
    pub(crate) endpoint: Vec<String>,

    /// Endpoint for members, status, metadata and snapshots: the member's admin port, or unix:PATH of its admin socket
    /// [default: port 2380 of --endpoint's host; without --endpoint the socket in $OUTRIGGER_DATA_DIR if there is one, else port
    /// 2380 of 127.0.0.1]
    #[arg(long, value_name = "HOST:PORT|unix:PATH", global = true, help_heading = ASKING, env = "OUTRIGGER_ADMIN_ENDPOINT")]
    pub(crate) admin_endpoint: Option<String>,

    /// Directory of the client certificate for the admin port: NAME.crt, NAME.key and ca.crt; without it the connection is
    /// plaintext
    #[arg(long, value_name = "DIR", global = true, help_heading = ASKING, env = "OUTRIGGER_PEER_TLS_DIR")]
    pub(crate) tls_dir: Option<PathBuf>,

    /// With --tls-dir: the base name of the files
    #[arg(long, value_name = "NAME", global = true, help_heading = ASKING, env = "OUTRIGGER_PEER_TLS_NAME")]
    #[arg(default_value = "tls")]
    pub(crate) tls_name: String,

    /// How long to wait for a response, such as 500ms or 10s
    #[arg(long, value_name = "DURATION", global = true, help_heading = ASKING, default_value = "10s")]
    pub(crate) timeout: String,

    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

impl EndpointArgs {
    pub(crate) fn options(self) -> Result<Options, CliError> {
        let Self { endpoint, admin_endpoint, tls_dir, tls_name, timeout, client } = self;
        let timeout = parse::duration(&timeout).map_err(|found| {
            CliError::Usage(format!("--timeout {timeout:?}: {}; {}", found.problem, found.fix))
        })?;
        Ok(Options { endpoint, admin_endpoint, tls_dir, tls_name, timeout, client: client.into() })
    }
}
