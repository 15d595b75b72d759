//! The phases without a node: an empty disk asks to join a cluster, and may be told to found one.
//!
//! Only a command or a person's `--found` makes this disk a founder. DNS never does, because its answer may be
//! incomplete.

use std::sync::Arc;

use outrigger_core::roster::Route;
use outrigger_core::types::{ClusterId, MemberId};
use outrigger_proto::id::draw;
use outrigger_proto::v1::Phase as WirePhase;
use outrigger_shell::founding;
use outrigger_shell::joining::{self, Candidates};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::new_member::{Bootstrapped, NewMember};
use super::seeds::Seed;
use super::{Commands, Lifecycle, LifecycleError, Next, by_hand, seeds};
use crate::api::refusals::is_tombstoned;
use crate::handle::lifecycle_commands::{Beginning, Founding, LifecycleCommand, LifecycleRefusal};
use crate::handle::process_state::Phase;
use crate::net::discovery::DiscoveryError;

/// The result of asking all seeds once.
#[derive(Debug)]
enum Round {
    /// A cluster let this member in.
    Joined { cluster: ClusterId, members: Vec<Route> },
    /// The cluster admitted this member and removed it again, but the answers were lost: the member needs another id.
    Tombstoned,
    /// `--found` was given, and enough empty disks answer.
    Found(Founding),
    /// Nothing yet.
    Wait { phase: Phase, waiting_for: String },
}

impl Lifecycle {
    /// Waits until this disk belongs to a cluster.
    pub(super) async fn empty(&self, commands: &mut Commands) -> Result<Next, LifecycleError> {
        let own = self.own_route()?;
        self.reclaim_removed(super::data_dir_care::KEPT_ASIDE).await?;
        self.inspect_previous().await?;
        self.stand(Phase::Empty, "discovering peers".to_string());
        let (stop, began) = (self.stop.clone(), Instant::now());
        loop {
            let round = tokio::select! {
                () = stop.cancelled() => return Ok(Next::Stop),
                command = commands.recv() => {
                    let Some(command) = command else { return Ok(Next::Stop) };
                    if self.obey(command, &own).await? {
                        return Ok(Next::Again);
                    }
                    continue;
                }
                round = look_round(self, &own) => round,
            };
            match round {
                Round::Joined { cluster, members } => {
                    self.join(cluster, &own, members).await?;
                    return Ok(Next::Again);
                }
                Round::Tombstoned => {
                    self.dir().begin_anew(MemberId(draw()))?;
                    tracing::warn!(
                        old = format!("{:016x}", own.id.0),
                        "this member was admitted and removed before it finished joining: taking a new id"
                    );
                    return Ok(Next::Again);
                }
                Round::Found(founding) => match self.found(founding, &own, None).await? {
                    Ok(()) => return Ok(Next::Again),
                    Err(refusal) => self.stand(Phase::Empty, format!("waiting for bootstrap: {refusal}")),
                },
                Round::Wait { phase, waiting_for } => self.stand(phase, waiting_for),
            }
            let pause = tokio::time::sleep(joining::pause_after(began.elapsed()));
            tokio::select! {
                () = stop.cancelled() => return Ok(Next::Stop),
                command = commands.recv() => {
                    let Some(command) = command else { return Ok(Next::Stop) };
                    if self.obey(command, &own).await? {
                        return Ok(Next::Again);
                    }
                }
                () = pause => {}
            }
        }
    }

    /// Carries out a command, and returns whether this disk belongs to a cluster now.
    async fn obey(&self, command: LifecycleCommand, own: &Route) -> Result<bool, LifecycleError> {
        match command {
            LifecycleCommand::Found { founding, beginning, reply } => {
                if let Err(refusal) = founding::check(&founding, own, &self.identity().abandoned) {
                    answer(reply, Err(refusal.into()));
                    return Ok(false);
                }
                let founded = self.found(founding, own, beginning).await?;
                let is_founded = founded.is_ok();
                answer(reply, founded);
                Ok(is_founded)
            }
            LifecycleCommand::Draft { member, bytes, reply } => {
                answer(reply, self.draft(member, bytes).await);
                Ok(false)
            }
            LifecycleCommand::Stage { member, received, reply } => {
                answer(reply, self.keep_staged(member, received).await);
                Ok(false)
            }
            LifecycleCommand::StagePrevious { member, source, reply } => {
                answer(reply, self.stage_previous(member, source).await);
                Ok(false)
            }
            LifecycleCommand::Abandon { cluster, reply } => {
                answer(reply, self.abandon(cluster));
                Ok(false)
            }
            LifecycleCommand::Snapshot { reply } => {
                let waiting_for = self.standing.borrow().waiting_for.clone();
                answer(reply, Err(LifecycleRefusal::NoNode { waiting_for }));
                Ok(false)
            }
        }
    }

    /// Bootstraps a cluster on this disk; the inner error is the caller's.
    async fn found(
        &self,
        founding: Founding,
        own: &Route,
        beginning: Option<Beginning>,
    ) -> Result<Result<(), LifecycleRefusal>, LifecycleError> {
        let source = match self.source(beginning) {
            Ok(source) => source,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let founded = self.new_member(own).found(founding, source).await?;
        // It was whole when it was staged: the next one may be again.
        if matches!(founded, Err(LifecycleRefusal::Founding(_) | LifecycleRefusal::Snapshot(_)))
            && let Err(error) = self.keep_staged(own.id, None).await
        {
            tracing::warn!(%error, "a damaged snapshot stays staged");
        }
        Ok(founded.map(|Bootstrapped { excluded_keys }| {
            self.standing.send_modify(|last| last.excluded_keys = excluded_keys);
        }))
    }

    async fn join(&self, cluster: ClusterId, own: &Route, members: Vec<Route>) -> Result<(), LifecycleError> {
        self.new_member(own).join(cluster, members).await?;
        if let Some((file, _)) = &self.config.restore {
            tracing::warn!(file = %file.display(), "there is a cluster already: it is joined, and the snapshot of --restore-from is not used");
        }
        tracing::info!(cluster = format!("{:016x}", cluster.0), "joined as a learner");
        Ok(())
    }

    fn new_member(&self, own: &Route) -> NewMember {
        NewMember {
            fs: Arc::clone(&self.fs),
            dir: Arc::clone(&self.dir),
            own: own.clone(),
            segment_size_bytes: self.config.wal_segment_bytes,
            quota_bytes: self.config.quota_bytes,
            value_options: self.value_options(),
            retired: self.config.retirement.retired.clone(),
        }
    }
}

/// Asks all seeds for their status, and the members among them to admit this one.
async fn look_round(life: &Lifecycle, own: &Route) -> Round {
    // Stale DNS records may still lead to members of a retired cluster.
    let abandoned = [life.identity().abandoned, life.config.retirement.retired.clone()].concat();
    let (seeds, asked) = match seeds::ask(&life.discovery, &life.dialer).await {
        Ok(answered) => answered,
        // The founder of a cluster of one member has nobody to ask.
        Err(DiscoveryError::NotConfigured) if life.config.found == Some(1) => (Vec::new(), Vec::new()),
        Err(error) => {
            let waiting_for = format!("waiting for bootstrap or for a seed to join through: {error}");
            return Round::Wait { phase: Phase::Empty, waiting_for };
        }
    };
    let others = seeds.iter().filter(|seed| seed.member != own.id);
    let cluster_of = |seed: &&Seed| (seed.phase == WirePhase::Member).then_some(seed.cluster);
    match joining::candidates(others, cluster_of, &abandoned) {
        Candidates::None => {}
        Candidates::Members(_, members) => return ask_to_join(life, &members, own, &abandoned).await,
        Candidates::Clusters([(cluster, seed), (other, of_other)]) => {
            let waiting_for = format!(
                "the seeds belong to different clusters ({} to {:016x}, {} to {:016x}): give each its own DNS name or --peers",
                seed.name, cluster.0, of_other.name, other.0
            );
            return Round::Wait { phase: Phase::Empty, waiting_for };
        }
    }
    let waiting_for = match life.config.found {
        Some(wanted) => match by_hand::found(
            wanted,
            own,
            &seeds,
            &by_hand::silent(&asked, &seeds, own, life.config.listen_peer),
        ) {
            Ok((roster, seeds)) => {
                let cluster = ClusterId(draw());
                return Round::Found(Founding { cluster, member: own.id, roster, seeds });
            }
            Err(reason) => format!("waiting to bootstrap: {reason}"),
        },
        None => format!(
            "waiting for bootstrap: {} of {} seeds respond, none is a member",
            seeds.len(),
            asked.len()
        ),
    };
    Round::Wait { phase: Phase::Empty, waiting_for }
}

/// Asks one member after the other to admit this one; any of them forwards the request to the leader.
///
/// If all refuse, the last refusal is shown.
async fn ask_to_join(life: &Lifecycle, members: &[&Seed], own: &Route, abandoned: &[ClusterId]) -> Round {
    let mut refusal = String::new();
    for seed in members {
        match seeds::join(&life.dialer, seed, own, abandoned).await {
            Ok(members) => return Round::Joined { cluster: seed.cluster, members },
            Err(status) if is_tombstoned(&status, own.id) => return Round::Tombstoned,
            Err(status) => refusal = format!("{} says: {}", seed.name, status.message()),
        }
    }
    Round::Wait { phase: Phase::Joining, waiting_for: format!("waiting to be admitted: {refusal}") }
}

/// Answers a command, whose caller may be gone.
pub(super) fn answer<T>(
    reply: oneshot::Sender<Result<T, LifecycleRefusal>>,
    outcome: Result<T, LifecycleRefusal>,
) {
    drop(reply.send(outcome));
}
