//! The command line of `outrigger-operator`.

use std::net::SocketAddr;
use std::num::NonZeroU16;

use clap::{ArgAction, Args as ClapArgs, Parser, Subcommand, ValueEnum};
use outrigger_resources::certificates::Lifetimes;
use outrigger_resources::completion::Shell;
use outrigger_resources::crd::AccessScope;

use k8s_openapi::jiff::SignedDuration;

/// The Kubernetes operator for RaftClusters.
#[derive(Parser, Debug)]
#[command(name = "outrigger-operator", version)]
pub struct Args {
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// What to do.
#[derive(Subcommand, Debug)]
pub enum Command {
    /// Manage the RaftClusters of a Kubernetes cluster.
    Run(Box<Operate>),
    /// Print a shell completion script.
    Completion {
        /// The shell.
        shell: Shell,
    },
}

/// `outrigger-operator run`.
#[derive(ClapArgs, Debug)]
pub struct Operate {
    /// A namespace to watch; comma-separated or repeated for several [default: all].
    #[arg(
        long = "namespace",
        env = "OUTRIGGER_NAMESPACE",
        value_delimiter = ',',
        value_parser = clap::builder::NonEmptyStringValueParser::new(),
        value_name = "NAMESPACE"
    )]
    pub namespaces: Vec<String>,
    /// The format of the log on standard error. RUST_LOG sets the level, for example outrigger_operator=debug.
    #[arg(long, env = "OUTRIGGER_LOG_FORMAT", value_enum, default_value_t = LogFormat::Json)]
    pub log_format: LogFormat,
    /// The sidecar's image where a RaftCluster names none.
    #[arg(long, env = "OUTRIGGER_SIDECAR_IMAGE", value_name = "IMAGE")]
    pub sidecar_image: String,
    /// The DNS domain of the Kubernetes cluster.
    #[arg(long, env = "OUTRIGGER_CLUSTER_DOMAIN", default_value = "cluster.local", value_name = "DOMAIN")]
    pub cluster_domain: String,
    /// The namespace that the operator runs in: its pods may reach the members' peer port.
    #[arg(
        long,
        env = "OUTRIGGER_OPERATOR_NAMESPACE",
        default_value = "outrigger-system",
        value_name = "NAMESPACE"
    )]
    pub operator_namespace: String,
    /// Let the platform choose the users and groups that members run as: OpenShift refuses pods that name ids outside their namespace's range.
    #[arg(long, env = "OUTRIGGER_NO_USER_IDS")]
    pub no_user_ids: bool,
    /// Create no NetworkPolicies, for a network plugin that does not support port ranges and would close the applications' ports. The peer port
    /// has mutual TLS either way.
    #[arg(long, env = "OUTRIGGER_NO_NETWORK_POLICIES")]
    pub no_network_policies: bool,
    /// The scope of a cluster that has spec.auth, and neither spec.access nor an application: Namespace or Pod.
    #[arg(long, env = "OUTRIGGER_DEFAULT_ACCESS", default_value = "Namespace", value_parser = default_access, value_name = "SCOPE")]
    pub default_access: AccessScope,
    /// The lifetime of a member's certificate; it is renewed after two thirds of it.
    #[arg(long, env = "OUTRIGGER_CERTIFICATE_LIFETIME", default_value = "2160h", value_parser = seconds, value_name = "DURATION")]
    pub certificate_lifetime: i64,
    /// The lifetime of a cluster's CA; it is rotated after two thirds of it.
    #[arg(long, env = "OUTRIGGER_AUTHORITY_LIFETIME", default_value = "87600h", value_parser = seconds, value_name = "DURATION")]
    pub authority_lifetime: i64,
    /// How long a new CA is trusted before it signs, and an old one after: longer than any kubelet takes to bring a changed
    /// Secret into a pod.
    #[arg(long, env = "OUTRIGGER_AUTHORITY_OVERLAP", default_value = "1h", value_parser = seconds, value_name = "DURATION")]
    pub authority_overlap: i64,
    /// How many clusters restart outdated pods at once, one pod each: after an upgrade of the operator, all of them have some. A rolling update
    /// without progress for ten minutes is no longer counted.
    #[arg(long, env = "OUTRIGGER_ROLLS_AT_ONCE", default_value = "5", value_name = "NUMBER")]
    pub rolls_at_once: NonZeroU16,
    /// Where /livez, /readyz and /metrics are served: over IPv6 and IPv4 by default.
    #[arg(long, env = "OUTRIGGER_HTTP_LISTEN", default_value = "[::]:8080", value_name = "ADDRESS")]
    pub http_listen: SocketAddr,
    /// Whether to use leader election among operator replicas, with a Lease in the operator's namespace.
    #[arg(long, env = "OUTRIGGER_LEADER_ELECTION", default_value_t = true, action = ArgAction::Set, value_name = "BOOL")]
    pub leader_election: bool,
    /// The Lease's name.
    #[arg(long, env = "OUTRIGGER_LEASE_NAME", default_value = "outrigger-operator", value_name = "NAME")]
    pub lease_name: String,
    /// This replica's identity in the Lease and in Events: the pod's name [default: the host's name].
    #[arg(long, env = "OUTRIGGER_POD_NAME", value_name = "NAME")]
    pub pod_name: Option<String>,
}

impl Operate {
    /// The certificate lifetimes, checked against each other.
    ///
    /// # Errors
    /// A certificate could expire before its successor is trusted everywhere; the text says what to change.
    pub fn lifetimes(&self) -> Result<Lifetimes, String> {
        let (authority, leaf, overlap) =
            (self.authority_lifetime, self.certificate_lifetime, self.authority_overlap);
        // Certificates are renewed when a third of their lifetime is left: that third must be longer than the overlap.
        if overlap * 3 >= leaf {
            return Err(format!(
                "--certificate-lifetime ({leaf} s) must be more than three times --authority-overlap ({overlap} s), or certificates \
                 would expire before new ones are trusted"
            ));
        }
        if leaf * 3 >= authority {
            return Err(format!(
                "--authority-lifetime ({authority} s) must be more than three times --certificate-lifetime ({leaf} s), or the CA \
                 would expire before the certificates that it signed"
            ));
        }
        Ok(Lifetimes { authority, leaf, overlap })
    }
}

fn default_access(text: &str) -> Result<AccessScope, String> {
    AccessScope::default_named(text).ok_or_else(|| {
        "must be Namespace or Pod: to open a cluster to everyone, set its spec.access.scope to Open"
            .to_owned()
    })
}

/// A duration in whole seconds, at least one.
fn seconds(text: &str) -> Result<i64, String> {
    let wrong = || format!("{text:?} is not a duration: write hours, minutes or seconds, as 2160h or 90m");
    let duration: SignedDuration = text.parse().map_err(|_| wrong())?;
    if duration.as_secs() < 1 || duration.as_secs() > 100 * 8766 * 3600 {
        return Err(format!("{text:?} must be from 1s to 876600h"));
    }
    Ok(duration.as_secs())
}

/// In which form a log is written.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// One JSON object per line.
    Json,
    /// Human-readable text.
    Text,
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
    fn namespaces_are_given_one_by_one_or_in_a_list() {
        for given in ["--namespace=a --namespace=b", "--namespace a,b"] {
            let line = format!("outrigger-operator run --sidecar-image=x {given}");
            let Command::Run(how) = parse(&line).unwrap().command else { panic!("{given}") };
            assert_eq!(how.namespaces, ["a", "b"], "{given}");
        }
        // An empty name would mean all namespaces.
        assert!(parse("outrigger-operator run --sidecar-image=x --namespace=").is_err());
    }
}
