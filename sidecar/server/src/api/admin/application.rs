//! `Admin.ShowCommand` and `Admin.SaveApplication`.

use std::sync::Arc;

use outrigger_core::app_log::AppLog;
use outrigger_core::status::NodeStatus;
use outrigger_core::types::MemberId;
use outrigger_proto::v1;
use outrigger_proto::v1::admin_client::AdminClient;
use outrigger_proto::v1::application_status::State;
use outrigger_text::error_chain;
use outrigger_tls::Expected;
use tonic::Status;
use tonic::transport::Channel;

use super::AdminContext;
use crate::api::consensus::Replica;
use crate::runtime::transport::dial::Dialer;

/// What the admin service needs for the application's state machine.
#[derive(Clone, Debug, Default)]
pub struct ApplicationAdmin {
    /// Shared with the application's port.
    pub replica: Arc<Replica>,
    /// Reaches the other members; `None` in a process that runs no node.
    dialer: Option<Dialer>,
}

#[tonic::async_trait]
impl crate::api::consensus::Peers for ApplicationAdmin {
    async fn admin(&self, status: &NodeStatus, member: MemberId) -> Result<AdminClient<Channel>, String> {
        self.dial(status, member).await
    }
}

impl ApplicationAdmin {
    /// For a member that reaches the others through `dialer`.
    #[must_use]
    pub fn new(dialer: Dialer) -> Self {
        Self { replica: Arc::default(), dialer: Some(dialer) }
    }

    /// Connects to another member's admin service.
    pub(super) async fn dial(
        &self,
        status: &NodeStatus,
        member: MemberId,
    ) -> Result<AdminClient<Channel>, String> {
        let known = status.members.iter().find(|known| known.route.id == member);
        let (known, dialer) = known.zip(self.dialer.as_ref()).ok_or("its address is unknown")?;
        let dialled = dialer.dial(&known.route.address, Expected::Member(&known.route.name)).await;
        dialled.map(|(channel, _)| AdminClient::new(channel)).map_err(|error| error_chain(&error))
    }
}

pub(super) fn status(context: &AdminContext, log: &AppLog) -> Result<v1::ApplicationStatus, Status> {
    context.metrics.application().status(log).ok_or_else(|| {
        Status::failed_precondition(
            "this member has no state machine: it needs --listen-app (spec.application)",
        )
    })
}

/// A retained command; for number 0, the one that this member's replica is stuck on.
pub(super) fn show(context: &AdminContext, number: u64) -> Result<v1::ShowCommandResponse, Status> {
    let log = context.node()?.app_log().borrow().clone();
    let number = if number == 0 { stuck_on(&status(context, &log)?)? } else { number };
    let Some(command) = log.command(number) else {
        let (first, last) = (log.before().number + 1, log.last().number);
        let retained = if first > last { "none".to_owned() } else { format!("{first} to {last}") };
        return Err(Status::not_found(format!("this member has no command {number}: it retains {retained}")));
    };
    Ok(v1::ShowCommandResponse {
        number,
        command: command.command.clone(),
        time_millis: command.stamp.time_millis,
        skipped: command.skipped,
        copies: log.copies(number),
        raises_to: log.versions().raised_by(number),
    })
}

fn stuck_on(status: &v1::ApplicationStatus) -> Result<u64, Status> {
    if matches!(status.state(), State::Crashing | State::Hung)
        && (1..=status.last_command).contains(&status.next)
    {
        return Ok(status.next);
    }
    Err(Status::failed_precondition(format!(
        "this member's replica is not stuck on a command: pass a number (it has applied {} of {})",
        status.position, status.last_command
    )))
}

/// Makes this member's replica save a state with every acknowledged command.
pub(super) async fn save(context: &AdminContext) -> Result<v1::SaveApplicationResponse, Status> {
    let node = context.node()?;
    node.read_barrier().await.map_err(|refusal| context.refused(&refusal))?;
    let log = node.app_log().borrow().clone();
    let status = status(context, &log)?;
    if matches!(status.state(), State::Absent | State::Crashing | State::UnsupportedVersion | State::Hung) {
        return Err(Status::failed_precondition(format!(
            "this member's replica cannot save: {}",
            status.message
        )));
    }
    context.metrics.application().divergence().check_save().map_err(Status::failed_precondition)?;
    context.application.replica.demand.save(log.last().number).await
}
