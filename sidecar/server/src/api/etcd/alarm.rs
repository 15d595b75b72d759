//! `Maintenance.Alarm`: raising and clearing go through the log, listing is a linearizable read.

use std::collections::BTreeSet;

use outrigger_core::auth::Auth;
use outrigger_core::mvcc::{AlarmKind, KvOp, KvRefusal, SetAlarm};
use outrigger_proto::etcdserverpb as pb;
use pb::alarm_request::AlarmAction;

use super::caller::Caller;
use super::context::{ClientContext, header};
use super::errors::ClientError;
use crate::api::alarms::{raised, shortages};
use crate::handle::inbox::NodeHandle;

/// The revision of an answer, and its alarms.
type Listed = (i64, Vec<pb::AlarmMember>);

pub(super) async fn answer(
    context: &ClientContext,
    caller: &Caller,
    request: pb::AlarmRequest,
) -> Result<pb::AlarmResponse, ClientError> {
    let action = AlarmAction::try_from(request.action)
        .map_err(|_| ClientError::UnknownEnum { field: "action", value: request.action })?;
    let node = context.serving()?;
    let (revision, alarms) = match action {
        AlarmAction::Get => list(context, &node, caller, request.alarm).await?,
        AlarmAction::Activate => set(context, &node, caller, &request, true).await?,
        AlarmAction::Deactivate => set(context, &node, caller, &request, false).await?,
    };
    Ok(pb::AlarmResponse { header: Some(header(&node.status(), revision)), alarms })
}

const fn wire(kind: AlarmKind) -> pb::AlarmType {
    match kind {
        AlarmKind::NoSpace => pb::AlarmType::Nospace,
        AlarmKind::Corrupt => pb::AlarmType::Corrupt,
    }
}

/// The alarms of a type, or all for `NONE`, one for each member and type; as in etcd, the request's member does not matter.
async fn list(
    context: &ClientContext,
    node: &NodeHandle,
    caller: &Caller,
    wanted: i32,
) -> Result<Listed, ClientError> {
    let published =
        context.authorized_view(node, caller, false, |view, who| view.auth().check_user(who)).await?;
    let known = shortages(&node.status()).into_iter().chain(raised(&published.kv));
    let alarms: BTreeSet<(i32, u64)> =
        known.map(|alarm| (wire(alarm.cause.kind()).into(), alarm.member.0)).collect();
    let is_wanted = |alarm: i32| wanted == i32::from(pb::AlarmType::None) || wanted == alarm;
    let shown = alarms.into_iter().filter(|(alarm, _)| is_wanted(*alarm));
    let shown = shown.map(|(alarm, member_id)| pb::AlarmMember { member_id, alarm });
    Ok((published.kv.revision().0, shown.collect()))
}

/// Answers the alarm that stands now or was cleared; nothing if there was none to clear.
async fn set(
    context: &ClientContext,
    node: &NodeHandle,
    caller: &Caller,
    request: &pb::AlarmRequest,
    is_raised: bool,
) -> Result<Listed, ClientError> {
    context.authorize(node, caller, Auth::check_admin).await?;
    let pb::AlarmRequest { action: _, member_id, alarm } = *request;
    let kind = match pb::AlarmType::try_from(alarm) {
        Ok(pb::AlarmType::Nospace) => AlarmKind::NoSpace,
        Ok(pb::AlarmType::Corrupt) => AlarmKind::Corrupt,
        // As in etcd, this changes nothing.
        Ok(pb::AlarmType::None) => return Ok((node.summary().unwrap_or_default().revision.0, Vec::new())),
        Err(_) => return Err(ClientError::UnknownEnum { field: "alarm", value: alarm }),
    };
    let change = SetAlarm { kind: kind as i32, member: member_id, is_raised };
    let answer = context.propose(node, caller, KvOp::SetAlarm(change)).await?;
    match answer.result {
        Ok(_) => Ok((answer.revision, vec![pb::AlarmMember { member_id, alarm }])),
        Err(KvRefusal::AlarmNotFound) => Ok((answer.revision, Vec::new())),
        Err(refusal) => Err(refusal.into()),
    }
}

#[cfg(test)]
mod tests {
    use outrigger_core::status::NodeStatus;
    use pb::AlarmType::{Corrupt, None, Nospace};
    use pb::alarm_request::AlarmAction::{Activate, Deactivate, Get};
    use tonic::{Code, Status};

    use super::*;
    use crate::api::testing;

    /// Asks with `(action, member, alarm)`; gives `(member, alarm)` of every alarm in the answer.
    async fn ask(
        context: &ClientContext,
        (action, member_id, alarm): (AlarmAction, u64, pb::AlarmType),
    ) -> Vec<(u64, pb::AlarmType)> {
        let request = pb::AlarmRequest { action: action.into(), member_id, alarm: alarm.into() };
        let answer = answer(context, &Caller::default(), request).await.unwrap();
        assert_eq!(answer.header.unwrap().revision, 1);
        answer.alarms.iter().map(|alarm| (alarm.member_id, alarm.alarm())).collect()
    }

    fn context(status: NodeStatus) -> ClientContext {
        ClientContext {
            member: testing::applying(status),
            identity: testing::identity(),
            metrics: std::sync::Arc::default(),
            lifecycle: testing::no_lifecycle(),
            max_request_bytes: 1024,
            ..testing::client_context()
        }
    }

    #[tokio::test]
    async fn an_alarm_that_a_client_raised_stands_until_a_client_clears_it() {
        let context = context(testing::leader_status());
        for (request, expected) in [
            ((Get, 0, None), vec![]),
            ((Activate, 1, None), vec![]),
            ((Activate, 9, Nospace), vec![(9, Nospace)]),
            ((Activate, 9, Nospace), vec![(9, Nospace)]),
            ((Activate, 2, Corrupt), vec![(2, Corrupt)]),
            ((Get, 0, None), vec![(9, Nospace), (2, Corrupt)]),
            // The member is no filter.
            ((Get, 9, Corrupt), vec![(2, Corrupt)]),
            ((Deactivate, 0, None), vec![]),
            ((Deactivate, 1, Nospace), vec![]),
            ((Deactivate, 9, Nospace), vec![(9, Nospace)]),
            ((Get, 0, None), vec![(2, Corrupt)]),
        ] {
            assert_eq!(ask(&context, request).await, expected, "{request:?}");
        }
    }

    #[tokio::test]
    async fn a_shortage_is_listed_once_for_each_member_and_not_cleared_by_a_client() {
        let mut status = testing::leader_status();
        (status.shortage.disk, status.shortage.quota) = (true, true);
        status.members[2].progress.as_mut().unwrap().disk_full = true;
        let context = context(status);
        let short = vec![(1, Nospace), (3, Nospace)];
        assert_eq!(ask(&context, (Get, 0, None)).await, short);
        assert_eq!(ask(&context, (Deactivate, 1, Nospace)).await, []);
        // One that a client raises beside it is one alarm with it.
        assert_eq!(ask(&context, (Activate, 1, Nospace)).await, [(1, Nospace)]);
        assert_eq!(ask(&context, (Get, 0, Nospace)).await, short);
        assert_eq!(ask(&context, (Deactivate, 1, Nospace)).await, [(1, Nospace)]);
        assert_eq!(ask(&context, (Get, 0, Nospace)).await, short);
    }

    #[tokio::test]
    async fn numbers_that_the_protocol_does_not_know_are_refused() {
        let context = context(testing::leader_status());
        for (action, alarm, named) in [(9, 1, "action 9"), (1, 7, "alarm 7"), (2, 7, "alarm 7")] {
            let refused =
                answer(&context, &Caller::default(), pb::AlarmRequest { action, member_id: 1, alarm }).await;
            let refused = Status::from(refused.unwrap_err());
            assert_eq!(refused.code(), Code::InvalidArgument);
            assert!(refused.message().contains(named), "{refused}");
        }
    }
}
