//! The calls whose answer is a stream, with as much of their messages as a measurement needs.
//!
//! Events and pairs are counted, not kept: a field that a message here does not name is skipped.

use bytes::Bytes;
use futures::Stream;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

use super::{Client, RangeRequest, ResponseHeader};

/// What a client says on the stream of `Watch/Watch`; only the request that creates a watcher.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WatchRequest {
    /// The watcher to create.
    #[prost(message, optional, tag = "1")]
    pub create: Option<WatchCreateRequest>,
}

/// One new watcher.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WatchCreateRequest {
    /// First key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// End, exclusive; empty for one key.
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// The first revision to tell of; 0 for what comes next.
    #[prost(int64, tag = "3")]
    pub start_revision: i64,
}

/// One message on the stream of `Watch/Watch`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WatchResponse {
    /// Header; with new events its revision is theirs.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Answers the request that created a watcher.
    #[prost(bool, tag = "3")]
    pub created: bool,
    /// The watcher is no more.
    #[prost(bool, tag = "4")]
    pub canceled: bool,
    /// Why it is no more, if that is a compaction: the oldest revision that can be watched from.
    #[prost(int64, tag = "5")]
    pub compact_revision: i64,
    /// One for each event; what they say is skipped.
    #[prost(message, repeated, tag = "11")]
    pub events: Vec<()>,
}

/// One message of `KV/RangeStream`, whose pairs are counted.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RangeStreamResponse {
    /// A part of the answer.
    #[prost(message, optional, tag = "1")]
    pub part: Option<RangePart>,
}

/// A part of an answer to `KV/RangeStream`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RangePart {
    /// One for each pair; what they say is skipped.
    #[prost(message, repeated, tag = "2")]
    pub kvs: Vec<()>,
}

impl Client {
    /// `Watch/Watch`; the stream ends with `requests`, or with the connection.
    ///
    /// # Errors
    /// As for [`Client::range`].
    pub async fn watch(
        &mut self,
        requests: impl Stream<Item = WatchRequest> + Send + 'static,
    ) -> Result<Streaming<WatchResponse>, Status> {
        self.grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let (codec, path) = (ProstCodec::default(), PathAndQuery::from_static("/etcdserverpb.Watch/Watch"));
        self.grpc.streaming(Request::new(requests), path, codec).await.map(Response::into_inner)
    }

    /// `KV/RangeStream`, whose messages are a [`super::RangeStreamAnswer`] or a [`RangeStreamResponse`].
    ///
    /// # Errors
    /// As for [`Client::range`].
    pub async fn range_stream<A: prost::Message + Default + 'static>(
        &mut self,
        request: RangeRequest,
    ) -> Result<Streaming<A>, Status> {
        self.grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let (codec, path) =
            (ProstCodec::default(), PathAndQuery::from_static("/etcdserverpb.KV/RangeStream"));
        self.grpc.server_streaming(Request::new(request), path, codec).await.map(Response::into_inner)
    }
}
