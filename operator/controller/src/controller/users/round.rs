//! One walk over all users of a cluster.
//!
//! A round starts when one of its inputs changes, and periodically. It can span several reconciles of the cluster, so that many users do
//! not delay a repair.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use outrigger_resources::admin_client::auth::AuthStatus;
use outrigger_resources::cluster::security::{AuthGoal, PodAuth};
use outrigger_resources::crd::conditions::{Reason, Verdict};
use outrigger_resources::crd::user::RaftUser;
use outrigger_resources::users::local::{self, LocalAccess, MARKER_ROLE};
use outrigger_resources::users::plan::Change;
use outrigger_resources::users::secret::Server;
use outrigger_resources::users::tasks::{Task, tasks, tasks_with_owners};
use tokio::time::{Instant, timeout};

use super::sync::{self, Outcome};
use super::{AuthRequest, failed};
use crate::controller::objects::errors::{Doing as _, PassError};

/// How long one reconcile of the cluster works on users.
const TIME_SLICE: Duration = Duration::from_secs(5);
/// Secrets are not watched. This is how long a changed one or a due renewal goes unnoticed.
const RESYNC: Duration = Duration::from_secs(60);
/// The wait after a round that left something undone.
const RETRY: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Round {
    inputs: Inputs,
    tasks: VecDeque<Task>,
    /// The first error.
    failure: Option<Verdict>,
    /// When the next round starts, if the inputs stay the same.
    due: Option<Instant>,
    /// `None` until it is checked.
    pub(super) local_access: Option<LocalAccess>,
}

/// Everything that a round depends on, except Secrets and time.
#[derive(Debug, PartialEq, Eq)]
struct Inputs {
    /// The RaftCluster's UID.
    cluster: Option<String>,
    /// It changes with a recovery, whose data can have other users at the same auth revision.
    cluster_id: Option<String>,
    generation: Option<i64>,
    /// The resource versions of its RaftUsers.
    users: Vec<String>,
    auth: Option<AuthStatus>,
    goal: AuthGoal,
    pods: PodAuth,
    /// Why etcd cannot be changed.
    obstacle: Option<Verdict>,
    server: Server,
}

impl Round {
    /// Continues the round, or starts one if it is due. Returns why the users do not match their RaftUsers yet.
    pub(super) async fn advance(
        memory: &mut Option<Self>,
        request: &AuthRequest<'_>,
        auth: Option<AuthStatus>,
    ) -> Option<Verdict> {
        let inputs = Inputs {
            cluster: request.cluster.uid(),
            cluster_id: request.cluster.status.as_ref().and_then(|status| status.cluster_id.clone()),
            generation: request.cluster.metadata.generation,
            users: request.index.versions(&request.wanted.namespace, &request.wanted.name.0),
            auth,
            goal: request.goal,
            pods: request.pods.clone(),
            obstacle: request.writable().err(),
            server: request.server(),
        };
        let round = match memory.take().filter(|round| !round.is_outdated(&inputs)) {
            Some(round) => round,
            None => Self::start(request, inputs).await,
        };
        let round = memory.insert(round);
        // A task that is cut off runs again from its start, and keeps what it has changed.
        let is_done = timeout(TIME_SLICE, round.work(request)).await.is_ok();
        let unfinished =
            (!is_done).then(|| Verdict::no(Reason::SyncingUsers, "users and roles are being created"));
        round.inputs.obstacle.clone().or_else(|| round.failure.clone()).or(unfinished)
    }

    fn is_outdated(&self, inputs: &Inputs) -> bool {
        if self.tasks.is_empty() {
            return self.inputs != *inputs || self.due.is_some_and(|due| due <= Instant::now());
        }
        // The round's own changes alter the other inputs, so restarting for them would starve its last tasks.
        (&self.inputs.cluster, self.inputs.generation, &self.inputs.obstacle)
            != (&inputs.cluster, inputs.generation, &inputs.obstacle)
    }

    async fn start(request: &AuthRequest<'_>, inputs: Inputs) -> Self {
        let mut round = Self { inputs, tasks: VecDeque::new(), failure: None, due: None, local_access: None };
        if let Err(error) = round.list_tasks(request).await {
            round.fail(request, &error);
        }
        round
    }

    async fn list_tasks(&mut self, request: &AuthRequest<'_>) -> Result<(), PassError> {
        let local = request.local_user();
        let (mut roles, mut owners) = (Vec::new(), BTreeMap::new());
        match request.api() {
            Some(api) => {
                roles = api.roles().await?;
                owners = api.owners(&roles).await?;
            }
            None if self.inputs.users.is_empty() => return Ok(()),
            None => {}
        }
        let is_unused = self.inputs.users.is_empty() && tasks(Vec::new(), &roles, local).is_empty();
        if !is_unused || request.goal == AuthGoal::Enable {
            self.tasks = tasks_with_owners(list_users(request).await?, &roles, &owners, local).into();
        }
        if let Some(local) = local.name {
            let declares =
                |task: &Task| matches!(task, Task::Declared { existing, .. } if existing.contains(local));
            self.tasks.push_back(Task::CheckLocalUser { has_raft_user: self.tasks.iter().any(declares) });
        }
        self.mark_local_user(request, &roles).await
    }

    /// Records in etcd whether the application relies on a local user, and notices if the spec has lost it.
    async fn mark_local_user(
        &mut self,
        request: &AuthRequest<'_>,
        roles: &[String],
    ) -> Result<(), PassError> {
        let Some(api) = request.api() else { return Ok(()) };
        let is_enabled = self.inputs.auth.is_some_and(|auth| auth.enabled);
        let is_relied_on = local::is_relied_on(request.cluster.spec.auth.as_ref(), is_enabled, roles);
        if request.local_user().name.is_none() {
            self.local_access =
                Some(if is_relied_on { LocalAccess::NoSpec } else { LocalAccess::AsDeclared });
        }
        let role = MARKER_ROLE.to_owned();
        if request.writes && is_relied_on != roles.contains(&role) {
            api.apply(if is_relied_on { Change::RoleAdd { role } } else { Change::RoleDelete { role } })
                .await?;
        }
        Ok(())
    }

    async fn work(&mut self, request: &AuthRequest<'_>) {
        while let Some(task) = self.tasks.front() {
            let is_enabled = self.inputs.auth.is_some_and(|auth| auth.enabled);
            let outcome = sync::run(request, task, is_enabled).await;
            self.tasks.pop_front();
            match outcome {
                Ok(Outcome::Done) => self.repeat_within(RESYNC),
                Ok(Outcome::Checked(access)) => self.local_access = Some(access),
                Ok(Outcome::Retry) => self.repeat_within(RETRY),
                Ok(Outcome::InvalidLocalUser) => {
                    self.repeat_within(RESYNC);
                    let message = "the RaftUser of spec.auth.localUser is invalid: see its status";
                    self.failure.get_or_insert(Verdict::no(Reason::InvalidUser, message));
                }
                Err(error) => self.fail(request, &error),
            }
        }
    }

    fn fail(&mut self, request: &AuthRequest<'_>, error: &PassError) {
        self.repeat_within(RETRY);
        if self.failure.is_none() {
            let (verdict, wanted) = (failed(error), request.wanted);
            tracing::warn!(namespace = wanted.namespace, name = %wanted.name, error = verdict.message, "cannot reconcile users");
            self.failure = Some(verdict);
        }
    }

    fn repeat_within(&mut self, wait: Duration) {
        let due = Instant::now() + wait;
        self.due = Some(self.due.map_or(due, |earlier| earlier.min(due)));
    }
}

/// Reads the RaftUsers from the API server, because a stale cache must not delete a user.
async fn list_users(request: &AuthRequest<'_>) -> Result<Vec<RaftUser>, PassError> {
    let namespace = &request.wanted.namespace;
    let api: Api<RaftUser> = Api::namespaced(request.client.clone(), namespace);
    let mut users = match api.list(&ListParams::default()).await {
        // The CRD is not installed.
        Err(kube::Error::Api(status)) if status.code == 404 => Vec::new(),
        list => list.doing(|| format!("listing the RaftUsers of namespace {namespace}"))?.items,
    };
    users.retain(|user| {
        user.spec.cluster == request.wanted.name.0 && user.metadata.deletion_timestamp.is_none()
    });
    Ok(users)
}
