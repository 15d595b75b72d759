//! `--app`: the application beside each member, as the containers of a pod are beside the sidecar.

use std::ffi::OsString;
use std::sync::Arc;

use outrigger_operator::cluster::ids::Ordinal;
use outrigger_operator::cluster::status::Context;
use outrigger_operator::crd::conditions::{self, Verdict};
use outrigger_operator::crd::{ApplicationState, Phase, RaftClusterStatus};

use crate::loopback::APP_PORT;
use crate::manifest::Manifest;
use crate::member::{Launch, Supervised};
use crate::runner::Runner;
use crate::setup::Ground;

/// Ends the command, and what it has started, when standard input closes: the system closes it however the run ends.
const WITH_LIFELINE: &str =
    r#"exec 3<&0 </dev/null; (cat <&3 >/dev/null; kill -KILL 0) & exec 3<&-; exec /bin/sh -c "$1""#;

impl Ground {
    /// How the application beside one member is started.
    #[must_use]
    pub fn app(&self, manifest: &Manifest, ordinal: Ordinal, command: &str) -> Launch {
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
        for ordinal in self.members.keys() {
            self.apps.entry(*ordinal).or_insert_with(|| {
                let launch = self.ground.app(&self.manifest, *ordinal, command);
                Supervised::start(launch, None, Arc::clone(&self.changed))
            });
        }
    }

    /// Sets `AppNotReady` for applications that exit, the phase `Degraded` if all do, and words the remedy for a crashing command without kubectl.
    pub(crate) fn note_apps(&self, status: &mut RaftClusterStatus, context: Context<'_>) {
        let name = &self.manifest.wanted.name;
        for condition in
            status.conditions.iter_mut().filter(|found| found.type_ == conditions::STATE_MACHINE_NOT_READY)
        {
            for verb in ["show", "skip"] {
                let local = format!("outrigger-local exec {name} -- outrigger app {verb}");
                condition.message =
                    condition.message.replace(&format!("kubectl outrigger app {verb} {name}"), &local);
            }
        }
        let is_down = |pod: &str| {
            let state =
                status.members.iter().find(|member| member.name == pod).and_then(|member| member.application);
            matches!(state, None | Some(ApplicationState::Absent | ApplicationState::Crashing))
        };
        let exits =
            self.apps.iter().filter_map(|(ordinal, app)| Some((name.pod(*ordinal), app.last_exit()?)));
        let (pods, exits): (Vec<String>, Vec<String>) = exits.filter(|(pod, _)| is_down(pod)).unzip();
        let Some((pod, exit)) = pods.first().zip(exits.first()) else {
            return conditions::remove(&mut status.conditions, conditions::APP_NOT_READY);
        };
        if pods.len() == self.apps.len() && status.phase == Some(Phase::Healthy) {
            status.phase = Some(Phase::Degraded);
        }
        let log = self.ground.layout.log(&format!("{pod}-app"));
        let message =
            format!("the application of {} exits; {pod}: {exit}; see {}", pods.join(", "), log.display());
        let verdict = Verdict::yes("Exited", message);
        conditions::upsert(
            &mut status.conditions,
            conditions::APP_NOT_READY,
            verdict,
            context.generation,
            context.now,
        );
    }
}
