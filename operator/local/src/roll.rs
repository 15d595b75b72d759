//! `outrigger-local roll`: restarts the application one replica at a time.
//!
//! The caller drives the roll, so Ctrl-C ends it and leaves a process beside every member.

use std::io::Write;
use std::time::Duration;

use outrigger_resources::cluster::ids::{ClusterName, Pool};
use outrigger_resources::crd::{ApplicationState, MemberRole, VersionRange};
use outrigger_resources::output;
use tokio::time::{Instant, sleep};

use crate::args::{Roll, Target};
use crate::control::{Request, Response};
use crate::errors::LocalError;
use crate::speak::speak;
use crate::view::{AppView, View};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long a replica must stay live. A process may connect first, and then fail in the rest of its startup.
const MIN_LIVE: Duration = Duration::from_secs(1);

/// Rolls all replicas, and prints a line for each.
pub(crate) async fn roll(how: &Roll, out: &mut dyn Write) -> Result<(), LocalError> {
    let mut rolled = Vec::new();
    let mut view = status(&how.target).await?;
    if view.members.is_empty() {
        return Err(not_running(&how.target));
    }
    while let Some(pod) = next(&view, &rolled) {
        send(&how.target, &Request::RestartApp { pod: pod.clone(), command: how.app.clone() }).await?;
        view = until_live(how, &pod, &Replica::of(&view, &pod)).await?;
        // A closed output does not stop the roll.
        output::line(out, &format!("{pod} is live")).ok();
        rolled.push(pod);
    }
    Ok(())
}

/// Failing replicas go first, so that a second bad build takes no further replica down. The leader's goes last.
fn next(view: &View, rolled: &[String]) -> Option<String> {
    let leads = |pod: &str| view.status_of(pod).is_some_and(|member| member.role == MemberRole::Leader);
    let arbiter = ClusterName(view.name.clone()).pod(Pool::Arbiter.pod(0));
    let left = view
        .members
        .iter()
        .rev()
        .map(|member| &member.name)
        .filter(|pod| **pod != arbiter)
        .filter(|pod| !rolled.contains(pod));
    left.min_by_key(|pod| (Replica::of(view, pod).is_live(), leads(pod))).cloned()
}

/// Waits for the replica that has replaced `old`, and returns the last view.
async fn until_live(how: &Roll, pod: &str, old: &Replica) -> Result<View, LocalError> {
    let (started, mut live_since) = (Instant::now(), None);
    let problem = loop {
        let view = status(&how.target).await?;
        let new = Replica::of(&view, pod);
        if let Some(problem) = new.problem_since(old) {
            break problem;
        }
        // A replica counts as live while it replays a few commands, and may still crash on one.
        let has_replayed = new.is_live() && new.app.position >= old.app.last_command;
        live_since = has_replayed.then(|| live_since.unwrap_or_else(Instant::now));
        if live_since.is_some_and(|since| since.elapsed() >= MIN_LIVE) {
            return Ok(view);
        }
        if !has_replayed && started.elapsed().as_secs() >= how.within {
            break format!("is not live after {} s (--within): it {}", how.within, new.describe());
        }
        sleep(POLL_INTERVAL).await;
    };
    let log = how.target.layout().log(&format!("{pod}-app"));
    Err(LocalError::RollStopped { pod: pod.to_owned(), problem, log })
}

/// What a view shows of one replica.
struct Replica {
    /// `None` while its member does not respond.
    state: Option<ApplicationState>,
    supported: Option<VersionRange>,
    app: AppView,
}

impl Replica {
    fn of(view: &View, pod: &str) -> Self {
        let (status, member) = (view.status_of(pod), view.members.iter().find(|member| member.name == pod));
        Self {
            state: status.and_then(|status| status.application),
            supported: status.and_then(|status| status.supported_versions),
            app: member.and_then(|member| member.app.clone()).unwrap_or_default(),
        }
    }

    fn is_live(&self) -> bool {
        matches!(self.state, Some(ApplicationState::Live | ApplicationState::NotSaved))
    }

    /// Why this replica has failed. The member may still report the refusal or the crash of `old`, so only a different one counts.
    fn problem_since(&self, old: &Self) -> Option<String> {
        let is_refused = self.state == Some(ApplicationState::UnsupportedVersion)
            && (self.state != old.state || self.supported != old.supported);
        let crashes = self.state == Some(ApplicationState::Crashing) && old.is_live();
        let exit = self.app.last_exit.as_ref().map(|exit| format!("exited: {exit}"));
        let changed = (old.app.changed_result.is_empty() && !self.app.changed_result.is_empty())
            .then(|| format!("is incompatible: {}", self.app.changed_result));
        (is_refused || crashes).then(|| self.describe()).or(exit).or(changed)
    }

    fn describe(&self) -> String {
        let state = match self.state {
            None => "has no running member",
            Some(ApplicationState::Live | ApplicationState::NotSaved | ApplicationState::CatchingUp) => {
                "is catching up"
            }
            Some(ApplicationState::Absent) => "is not connected",
            Some(ApplicationState::Hung) => "hangs",
            Some(ApplicationState::Crashing) => "crashes",
            Some(ApplicationState::UnsupportedVersion) => "is refused",
        };
        if self.app.failure.is_empty() { state.to_owned() } else { format!("{state}: {}", self.app.failure) }
    }
}

async fn status(target: &Target) -> Result<View, LocalError> {
    let Response::Status { view } = send(target, &Request::Status).await? else {
        return Err(not_running(target));
    };
    Ok(*view)
}

async fn send(target: &Target, request: &Request) -> Result<Response, LocalError> {
    match speak(&target.name, &target.layout(), request).await? {
        Response::Refused { text, misasked } => Err(LocalError::Refused { text, misasked }),
        Response::Ending => Err(not_running(target)),
        response @ (Response::Done { .. } | Response::Status { .. }) => Ok(response),
    }
}

fn not_running(target: &Target) -> LocalError {
    let text = format!("no member of {0} is running: see `outrigger-local status {0}`", target.name);
    LocalError::Refused { text, misasked: false }
}
