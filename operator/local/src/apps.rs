//! `--app`: the application beside each member, as the containers of a pod are beside the sidecar.

use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;

use outrigger_resources::admin_client::Callee;
use outrigger_resources::cluster::facts::{Answer, Report};
use outrigger_resources::cluster::ids::PodId;
use outrigger_resources::cluster::status::Findings;
use outrigger_resources::crd::conditions::{self, Reason, Verdict};
use outrigger_resources::crd::{ApplicationState, RaftClusterStatus};
use outrigger_resources::members::ask;
use tokio::time::{sleep, timeout};

use crate::control::Response;
use crate::loopback::{APP_PORT, PEER_PORT};
use crate::manifest::Manifest;
use crate::member::{Launch, Supervised};
use crate::runner::Runner;
use crate::setup::Ground;
use crate::view::AppView;

/// How long a member may take to notice that its replica's process has ended.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const DISCONNECT_POLL: Duration = Duration::from_millis(20);

/// Ends the command, and what it has started, when standard input closes: the system closes it however the run ends.
const WITH_LIFELINE: &str =
    r#"exec 3<&0 </dev/null; (cat <&3 >/dev/null; kill -KILL 0) & exec 3<&-; exec /bin/sh -c "$1""#;

impl Ground {
    /// How the application beside one member is started.
    #[must_use]
    pub fn app(&self, manifest: &Manifest, ordinal: PodId, command: &str) -> Launch {
        let pod = manifest.wanted.name.pod(ordinal);
        let volume = self.layout.app(&pod);
        let member = self.loopback.member(ordinal);
        let environment: [(&'static str, OsString); 4] = [
            ("OUTRIGGER_APP", format!("{member}:{APP_PORT}").into()),
            ("POD_NAME", pod.clone().into()),
            ("POD_IP", member.to_string().into()),
            ("DATA_DIR", volume.clone().into()),
        ];
        Launch {
            address: member,
            program: "/bin/sh".into(),
            arguments: ["-c", WITH_LIFELINE, "sh", command].map(OsString::from).to_vec(),
            environment: environment.to_vec(),
            log: self.layout.log(&format!("{pod}-app")),
            pod,
            volume,
        }
    }
}

impl Runner {
    /// Starts the applications that do not run yet.
    pub(crate) fn follow_apps(&mut self) {
        let Some(command) = &self.options.app else { return };
        for ordinal in self.members.keys().filter(|pod| !pod.is_arbiter()) {
            self.apps.entry(*ordinal).or_insert_with(|| {
                let launch = self.ground.app(&self.manifest, *ordinal, command);
                Supervised::start(launch, None, Arc::clone(&self.changed))
            });
        }
    }

    /// Replaces one application process. A replica that is live afterwards belongs to the new process.
    pub(crate) async fn restart_app(&mut self, pod: &str, command: Option<String>) -> Response {
        let ordinal = self.manifest.wanted.name.pod_id(pod);
        let Some((ordinal, app)) = ordinal.and_then(|ordinal| self.apps.remove_entry(&ordinal)) else {
            return Response::misasked(format!(
                "{pod} runs no application: start the cluster with `up --app COMMAND`"
            ));
        };
        app.stop().await;
        let address = self.ground.loopback.socket(ordinal, PEER_PORT).to_string();
        let disconnected = async {
            while let Answer::Report(report) =
                ask(Callee { pod: pod.to_owned(), address: address.clone() }, &self.clients).await
                && report.has_live_replica()
            {
                sleep(DISCONNECT_POLL).await;
            }
        };
        if timeout(DISCONNECT_TIMEOUT, disconnected).await.is_err() {
            return Response::refused(format!(
                "the replica of {pod} is still connected after its --app process has ended: stop the process that runs it"
            ));
        }
        self.options.app = command.or(self.options.app.take());
        self.follow_apps();
        Response::Done { text: format!("the application of {pod} is restarted") }
    }

    /// Describes a member's application process, if it has one.
    pub(crate) fn app_view(&self, ordinal: PodId, report: Option<&Report>) -> Option<AppView> {
        let machine = report.and_then(|report| report.application.as_ref());
        Some(AppView {
            last_exit: self.apps.get(&ordinal)?.last_exit(),
            position: machine.map_or(0, |machine| machine.position),
            last_command: machine.map_or(0, |machine| machine.last_command),
            changed_result: machine.map(|machine| machine.changed_result.clone()).unwrap_or_default(),
            failure: report.map(|report| report.application_failure.clone()).unwrap_or_default(),
        })
    }

    /// Finds `AppNotReady` for applications that exit, the phase `Degraded` if all do, and words the remedies without kubectl.
    pub(crate) fn find_apps(&self, findings: &mut Findings, status: &RaftClusterStatus) {
        let name = &self.manifest.wanted.name;
        for verb in ["show", "skip", "clear-divergence"] {
            let local = format!("outrigger-local exec {name} -- outrigger app {verb}");
            findings.reword(format!("kubectl outrigger app {verb} {name}"), local);
        }
        let is_down = |pod: &str| {
            let state =
                status.members.iter().find(|member| member.name == pod).and_then(|member| member.application);
            matches!(
                state,
                None | Some(
                    ApplicationState::Absent
                        | ApplicationState::Crashing
                        | ApplicationState::UnsupportedVersion
                )
            )
        };
        let exits =
            self.apps.iter().filter_map(|(ordinal, app)| Some((name.pod(*ordinal), app.last_exit()?)));
        let (pods, exits): (Vec<String>, Vec<String>) = exits.filter(|(pod, _)| is_down(pod)).unzip();
        let Some((pod, exit)) = pods.first().zip(exits.first()) else {
            return findings.set(conditions::APP_NOT_READY, None);
        };
        if pods.len() == self.apps.len() {
            findings.degrade_phase();
        }
        let log = self.ground.layout.log(&format!("{pod}-app"));
        let message =
            format!("the application of {} exits; {pod}: {exit}; see {}", pods.join(", "), log.display());
        findings.set(conditions::APP_NOT_READY, Some(Verdict::yes(Reason::Exited, message)));
    }
}
