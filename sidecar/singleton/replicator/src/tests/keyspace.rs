//! A keyspace without history. Its transactions always succeed.

use std::collections::BTreeMap;
use std::sync::Arc;

use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::mvccpb::KeyValue;
use parking_lot::Mutex;
use pb::request_op::Request;

use crate::{Failure, FilesError, Keyspace};

#[derive(Clone, Debug, Default)]
pub(super) struct InMemory(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    revision: i64,
    /// With how often the value was read.
    keys: BTreeMap<Vec<u8>, (KeyValue, u32)>,
    hangs_after_chunk: bool,
}

impl InMemory {
    /// Runs a cut until a transaction with a large value has been applied, and never responds to that one.
    pub(super) async fn until_first_chunk<T>(&self, cut: impl Future<Output = T>) {
        self.0.lock().hangs_after_chunk = true;
        tokio::select! {
            _ = cut => panic!("the cut had no chunk"),
            () = async { while self.0.lock().hangs_after_chunk { tokio::task::yield_now().await } } => {}
        }
    }

    /// The ballast is all that the first cut has.
    pub(super) fn most_reads_of_a_ballast_chunk(&self) -> u32 {
        let state = self.0.lock();
        let chunks = || state.keys.values().filter(|(pair, _)| pair.value.len() > 100_000);
        let first = chunks().map(|(pair, _)| pair.mod_revision).min().unwrap();
        chunks().filter(|(pair, _)| pair.mod_revision == first).map(|(_, reads)| *reads).max().unwrap()
    }
}

fn contains(key: &[u8], start: &[u8], end: &[u8]) -> bool {
    key == start || (start < key && key < end)
}

impl State {
    fn header(&self) -> Option<pb::ResponseHeader> {
        Some(pb::ResponseHeader { cluster_id: 1, revision: self.revision, ..Default::default() })
    }
}

impl Keyspace for InMemory {
    async fn range(&mut self, request: pb::RangeRequest) -> Result<pb::RangeResponse, Failure> {
        let mut state = self.0.lock();
        assert!([0, state.revision].contains(&request.revision));
        let mut response = pb::RangeResponse { header: state.header(), ..Default::default() };
        for (pair, reads) in
            state.keys.values_mut().filter(|(it, _)| contains(&it.key, &request.key, &request.range_end))
        {
            response.count += 1;
            if request.count_only || pair.mod_revision < request.min_mod_revision {
                continue;
            }
            // A small page reaches the second one.
            response.more = request.limit > 0 && response.kvs.len() == 2;
            if !response.more {
                *reads += u32::from(!request.keys_only);
                let value = if request.keys_only { Default::default() } else { pair.value.clone() };
                response.kvs.push(KeyValue { value, ..pair.clone() });
            }
        }
        Ok(response)
    }

    async fn stream(
        &mut self,
        request: pb::RangeRequest,
        take: &mut dyn FnMut(KeyValue) -> Result<(), FilesError>,
    ) -> Result<(), FilesError> {
        assert_eq!(request.min_mod_revision, 0, "a stream has no filter");
        self.range(request).await?.kvs.into_iter().try_for_each(take)
    }

    async fn txn(&mut self, request: pb::TxnRequest) -> Result<pb::TxnResponse, Failure> {
        let (header, hangs) = {
            let (mut state, mut has_chunk) = (self.0.lock(), false);
            state.revision += i64::from(!request.success.is_empty());
            for operation in request.success {
                if let Some(Request::RequestPut(pb::PutRequest { key, value, .. })) = operation.request {
                    has_chunk |= value.len() > 100_000;
                    let pair = KeyValue { key, value, mod_revision: state.revision, ..Default::default() };
                    state.keys.insert(pair.key.to_vec(), (pair, 0));
                } else if let Some(Request::RequestDeleteRange(range)) = operation.request {
                    state.keys.retain(|key, _| !contains(key, &range.key, &range.range_end));
                }
            }
            (state.header(), has_chunk && std::mem::take(&mut state.hangs_after_chunk))
        };
        if hangs {
            std::future::pending::<()>().await;
        }
        Ok(pb::TxnResponse { header, succeeded: true, responses: Vec::new() })
    }

    /// It keeps the log short, so that records are deleted before a standby has read them.
    async fn quota(&mut self) -> Option<u64> {
        Some(20 << 20)
    }
}
