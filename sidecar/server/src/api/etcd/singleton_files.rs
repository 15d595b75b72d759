//! Keeps ordinary clients from destroying a singleton's stored files. While none are stored, every delete works as in etcd.

use outrigger_core::mvcc::{Answer, Command, FILES_RANGE, KvOp};

use super::access::may_read;
use super::context::ClientContext;
use super::errors::ClientError;
use crate::handle::inbox::NodeHandle;

impl ClientContext {
    /// Proposes a command whose deletes overlap the keys of stored files, unless there are any.
    pub(super) async fn submit_unless_files_exist(
        &self,
        node: &NodeHandle,
        mut command: Command,
    ) -> Result<Answer, ClientError> {
        let local = self.view(node, true).await?;
        let may_compare = may_read(local.kv.auth(), command.principal.as_ref(), &FILES_RANGE).is_ok();
        let looks_empty = !local.kv.has_files();
        drop(local);
        // This member may not have applied the first file yet, or the removal of the last one.
        if !(looks_empty && may_compare) {
            let latest = self.view(node, false).await?;
            let is_lost = command.op.as_ref().is_some_and(|op| latest.kv.deletes_lost_record(op));
            if latest.kv.has_files() && !is_lost {
                return Err(ClientError::DeletesFiles);
            }
            drop(latest);
            if is_lost || !may_compare {
                return self.submit_unchecked(node, command).await;
            }
        }
        command.op = command.op.map(KvOp::unless_files_exist);
        let Answer { revision, result } = self.submit_unchecked(node, command).await?;
        let result = match result {
            Ok(guarded) => Ok(guarded.of_guarded().ok_or(ClientError::DeletesFiles)?),
            Err(refusal) => Err(refusal),
        };
        Ok(Answer { revision, result })
    }
}

#[cfg(test)]
mod tests {
    use outrigger_core::applier::Output;
    use outrigger_core::mvcc::{KeySpace, Put};
    use outrigger_core::state_machine::StateMachine as _;
    use outrigger_core::types::{Index, Term};
    use outrigger_proto::etcdserverpb as pb;
    use outrigger_proto::v3lockpb::UnlockRequest;
    use outrigger_proto::v3lockpb::lock_client::LockClient;
    use pb::kv_client::KvClient;
    use pb::request_op::Request;
    use tonic::{Code, Status};

    use super::super::tests::serve;
    use super::*;
    use crate::api::testing;
    use crate::handle::inbox::Input;

    const HEAD: &str = "outrigger.dev/files/_/head";

    fn put(key: &'static str) -> pb::PutRequest {
        pb::PutRequest { key: key.into(), ..Default::default() }
    }

    fn delete(key: &'static str, end: &'static str) -> pb::DeleteRangeRequest {
        pb::DeleteRangeRequest { key: key.into(), range_end: end.into(), prev_kv: true }
    }

    fn if_head_is(revision: i64, request: Request) -> pb::TxnRequest {
        let compare = pb::Compare {
            key: HEAD.into(),
            target: pb::compare::CompareTarget::Mod.into(),
            target_union: Some(pb::compare::TargetUnion::ModRevision(revision)),
            ..Default::default()
        };
        let success = vec![pb::RequestOp { request: Some(request) }];
        pb::TxnRequest { compare: vec![compare], success, failure: Vec::new() }
    }

    fn assert_refused(status: &Status) {
        assert_eq!(status.code(), Code::FailedPrecondition, "{status}");
        assert!(status.message().contains("`outrigger files remove`"), "{status}");
    }

    #[tokio::test]
    async fn all_keys_can_be_deleted_only_while_no_files_are_stored() {
        let channel = serve(testing::applying(testing::leader_status()), 1024).await.channel;
        let mut kv = KvClient::new(channel.clone());
        kv.put(put("a")).await.unwrap();
        let deleted = kv.delete_range(delete("\0", "\0")).await.unwrap().into_inner();
        assert_eq!((deleted.deleted, deleted.prev_kvs.len(), deleted.header.unwrap().revision), (1, 1, 3));
        let everything = || Request::RequestDeleteRange(delete("\0", "\0"));
        let failed = kv.txn(if_head_is(9, everything())).await.unwrap().into_inner();
        assert!(!failed.succeeded && failed.responses.is_empty(), "{failed:?}");
        assert_refused(&kv.put(put(HEAD)).await.unwrap_err());

        kv.txn(if_head_is(0, Request::RequestPut(put(HEAD)))).await.unwrap();
        kv.put(put("a")).await.unwrap();
        assert_refused(&kv.delete_range(delete("\0", "\0")).await.unwrap_err());
        assert_refused(&kv.txn(if_head_is(4, everything())).await.unwrap_err());
        let unlocked = LockClient::new(channel).unlock(UnlockRequest { key: HEAD.into() }).await;
        assert_refused(&unlocked.unwrap_err());
        assert_eq!(kv.delete_range(delete("\0", "outrigger.dev/files/")).await.unwrap().get_ref().deleted, 1);

        let removal = delete("outrigger.dev/files/_/", "outrigger.dev/files/_0");
        assert!(
            kv.txn(if_head_is(4, Request::RequestDeleteRange(removal))).await.unwrap().get_ref().succeeded
        );
        assert_eq!(kv.delete_range(delete("\0", "\0")).await.unwrap().get_ref().deleted, 0);
    }

    #[tokio::test]
    async fn a_delete_that_the_first_file_overtakes_is_refused() {
        let mut store = KeySpace::default();
        store.apply_command(&Command::new(KvOp::Put(Put { key: HEAD.into(), ..Put::default() })));
        // The published view stays empty.
        let member = testing::scripted(testing::leader_status(), move |input| {
            let Input::Propose { command, caller } = input else { panic!("not asked for") };
            let answer = store.apply((Index(101), Term(7)), &command);
            assert!(store.view().has_files());
            caller.send(Ok(Output::Kv(answer))).unwrap();
        });
        let mut kv = KvClient::new(serve(member, 1024).await.channel);
        assert_refused(&kv.delete_range(delete("\0", "\0")).await.unwrap_err());
    }
}
