//! What can go wrong for a person at a terminal. Each text says what to do.

use kube::client::UpgradeConnectionError;
use outrigger_text::error_chain;

/// Why nothing could be shown or done.
#[derive(Debug, thiserror::Error)]
pub enum PluginError {
    /// There is no usable kubeconfig.
    #[error(
        "the kubeconfig cannot be used: see `kubectl config view`, or name another with --kubeconfig and --context"
    )]
    Kubeconfig(#[source] Box<kube::config::KubeconfigError>),
    /// There is neither a kubeconfig nor a service account.
    #[error("no API server is known: set KUBECONFIG, or name a file with --kubeconfig")]
    NoConfig(#[source] Box<kube::config::InferConfigError>),
    /// The client cannot be made from the configuration.
    #[error("the kubeconfig names an API server or credentials that cannot be used")]
    Client(#[source] Box<kube::Error>),
    /// A migration has not started or has failed.
    #[error("{0}")]
    NotMigrated(String),
    /// An adoption was refused, or has failed.
    #[error("{0}")]
    NotAdopted(String),
    /// There is no such RaftCluster.
    #[error("there is no RaftCluster {namespace}/{name}: see `kubectl get raftclusters -A`")]
    NoCluster {
        /// Its namespace.
        namespace: String,
        /// Its name.
        name: String,
    },
    /// The cluster has no single pod to go to.
    #[error(
        "RaftCluster {0} has no spec.singleton, so all its pods run the application: use kubectl with one of them"
    )]
    NoSingleton(String),
    /// No pod leads the election.
    #[error("the program of {0} runs in no pod: `kubectl outrigger status {0}` says why")]
    NoProgram(String),
    /// There is no log to follow.
    #[error(
        "no pod of {name} has started a container {container:?}: check the name, or see `kubectl outrigger status {name}`"
    )]
    NoLog {
        /// The cluster.
        name: String,
        /// The container.
        container: String,
    },
    /// kubectl cannot be started.
    #[error("cannot run kubectl: put it on the PATH")]
    Kubectl(#[source] std::io::Error),
    /// A rolling update has stalled, or has taken too long.
    #[error("the rollout of {name} has not finished: {why}")]
    NotRolledOut {
        /// The cluster.
        name: String,
        /// What it waits for.
        why: String,
    },
    /// The template to return to is unknown.
    #[error(
        "that spec.template is not recorded: see `kubectl outrigger rollout history {0}`, or apply the earlier manifest"
    )]
    NoRevision(String),
    /// The named pod does not belong to the cluster.
    #[error("--to {given}: no pod of that name belongs to the cluster; its pods are {}", if pods.is_empty() { "none yet".to_owned() } else { pods.join(", ") })]
    NoPod {
        /// What was given.
        given: String,
        /// The cluster's pods.
        pods: Vec<String>,
    },
    /// Some members could not be scrubbed, or still have damage.
    #[error("the scrub did not succeed on {}; the reasons are above", pods.join(", "))]
    NotScrubbed {
        /// Their pods.
        pods: Vec<String>,
    },
    /// No pod can run a command.
    #[error(
        "{}: the cluster's running voters are {}",
        given.as_ref().map_or_else(|| "no member can be asked".to_owned(), |pod| format!("--pod {pod} cannot be asked")),
        if running.is_empty() { "none".to_owned() } else { running.join(", ") }
    )]
    NoRunningPod {
        /// The value of `--pod`.
        given: Option<String>,
        /// The voters' pods that run.
        running: Vec<String>,
    },
    /// The cluster says nowhere where its backups go.
    #[error(
        "RaftCluster {name} has no backup destination: set its spec.backup.to (docs/operating/backup-restore.md)"
    )]
    NoStore {
        /// The cluster.
        name: String,
    },
    /// A base is wanted without continuous backup.
    #[error(
        "RaftCluster {name} has no archive to take a base for: set its spec.backup.continuous, or omit --base"
    )]
    NoArchive {
        /// The cluster.
        name: String,
    },
    /// A backup has no file.
    #[error("the backup {name} failed: {said}")]
    BackupFailed {
        /// The RaftBackup.
        name: String,
        /// Why.
        said: String,
    },
    /// A recovery did not replace the cluster.
    #[error(transparent)]
    Recovery(#[from] super::recover_refusal::Refusal),
    /// The flags of an upload cannot be stored in the spec.
    #[error("{0}")]
    UploadExclusions(outrigger_resources::backup::ExclusionConflict),
    /// A running member's volume is in use.
    #[error(
        "{pod} has a pod, and its volume is in use: stop the members first, with `kubectl patch rcl {cluster} -n {namespace} --type merge -p '{{\"spec\":{{\"hibernated\":true}}}}'`"
    )]
    StillRuns {
        /// The pod.
        pod: String,
        /// The cluster.
        cluster: String,
        /// Its namespace.
        namespace: String,
    },
    /// A member has no claim.
    #[error("there is no PVC {claim}: `kubectl get pvc` lists those that are left")]
    NoClaim {
        /// The claim.
        claim: String,
    },
    /// The cluster waits for no file.
    #[error(
        "RaftCluster {name} is not waiting for an upload: {}",
        if *exists {
            "it has its data already, or is being bootstrapped, and existing data is never overwritten; upload into a RaftCluster of another name, or \
             delete this one and its sidecars' PVCs first (docs/operating/disaster-recovery.md)"
        } else {
            "its spec has no bootstrap.restoreFrom.upload: true"
        }
    )]
    NoUpload {
        /// The cluster.
        name: String,
        /// Whether it has data.
        exists: bool,
    },
    /// The StatefulSet's template cannot be read.
    #[error("the template of the cluster's StatefulSet cannot be read")]
    Template(#[source] serde_json::Error),
    /// A pod has the name that an export needs.
    #[error("the pod {pod} already exists: `kubectl delete pod {pod}` if it is not in use")]
    InTheWay {
        /// The pod.
        pod: String,
    },
    /// A pod does not start.
    #[error(
        "{pod} did not start within {seconds} s: `kubectl describe pod {pod}` says why; delete it before the next try"
    )]
    NotStarted {
        /// The pod.
        pod: String,
        /// How long it was given.
        seconds: u64,
    },
    /// A file on this machine cannot be read or written.
    #[error("{path:?} cannot be {done}")]
    File {
        /// The file.
        path: std::path::PathBuf,
        /// What was tried: `read` or `written`.
        done: &'static str,
        /// The I/O error.
        #[source]
        source: std::io::Error,
    },
    /// A pattern for credentials does not compile.
    #[error("no report was written, because secrets cannot be removed from it; please report this bug")]
    Redaction(#[source] regex::Error),
    /// The API server refused or did not answer.
    #[error("{what}: {said}")]
    Api {
        /// What was being done.
        what: String,
        /// The API server's words.
        said: String,
    },
    /// There is no right to run a command in a pod.
    #[error("{said} (running a command in {pod} needs the RBAC permissions get and create on pods/exec)")]
    Exec {
        /// The pod.
        pod: String,
        /// The API server's words.
        said: String,
    },
    /// A command in a pod could not be run: its container is not up, or its node does not answer.
    #[error("no command could be run in {pod}: {said}")]
    NotRunning {
        /// The pod.
        pod: String,
        /// The API server's words.
        said: String,
    },
    /// The connection to a command in a pod broke.
    #[error("the connection to the command in {pod} broke")]
    Broken {
        /// The pod.
        pod: String,
        /// The I/O error.
        #[source]
        source: std::io::Error,
    },
    /// A command in a pod took too long.
    #[error("{pod} did not respond within {seconds} s")]
    Late {
        /// The pod.
        pod: String,
        /// How long it was given.
        seconds: u64,
    },
    /// The member refused, or could not.
    #[error("{pod} says: {said}")]
    Refused {
        /// The pod.
        pod: String,
        /// Its words.
        said: String,
    },
    /// The member's answer cannot be read.
    #[error(
        "{pod} sent a response that this version of the plugin cannot parse; use the plugin of the operator's version"
    )]
    Unreadable {
        /// The pod.
        pod: String,
        /// The parser's error.
        #[source]
        source: serde_json::Error,
    },
}

impl PluginError {
    /// Why a command in a pod could not be begun.
    pub(super) fn of_exec(pod: &str, error: &kube::Error) -> Self {
        let (pod, said) = (pod.to_owned(), words(error));
        // A refused upgrade of the connection has a status code and no text.
        let code = if let kube::Error::UpgradeConnection(UpgradeConnectionError::ProtocolSwitch(code)) = error
        {
            Some(code.as_u16())
        } else if let kube::Error::Api(status) = error {
            Some(status.code)
        } else {
            None
        };
        if code == Some(403) { Self::Exec { pod, said } } else { Self::NotRunning { pod, said } }
    }
}

/// The API server's message alone: kube's own text has it twice, with the whole answer in between.
pub(super) fn words(error: &kube::Error) -> String {
    if let kube::Error::Api(status) = error
        && !status.message.is_empty()
    {
        return status.message.clone();
    }
    error_chain(error)
}

#[cfg(test)]
mod tests {
    use kube::core::Status;

    use super::*;

    #[test]
    fn an_api_servers_words_are_said_once() {
        let forbidden = "pods \"orders-0\" is forbidden: User \"anna\" cannot get resource \"pods/exec\"";
        let error = kube::Error::Api(Box::new(Status::failure(forbidden, "Forbidden").with_code(403)));
        let shown = PluginError::of_exec("orders-0", &error);
        let wanted = format!(
            "{forbidden} (running a command in orders-0 needs the RBAC permissions get and create on pods/exec)"
        );
        assert_eq!(error_chain(&shown), wanted);
        let absent =
            kube::Error::Api(Box::new(Status::failure("container not found", "NotFound").with_code(404)));
        let shown = error_chain(&PluginError::of_exec("orders-0", &absent));
        assert_eq!(
            shown, "no command could be run in orders-0: container not found",
            "rights have nothing to do with it"
        );
        // An answer without a message is still reported.
        let silent = words(&kube::Error::Api(Box::new(Status::failure("", "Forbidden").with_code(403))));
        assert!(silent.contains("403"), "{silent}");
    }
}
