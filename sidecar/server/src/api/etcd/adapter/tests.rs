//! Compares the adapter with a generated server, that of the Lease service, on the same port.

use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, Request};
use tonic::{Code, Status};
use tower::ServiceExt as _;

use crate::api::etcd::tests::{Port, serve};
use crate::api::testing;

/// The headers of the response, without the date.
async fn call(port: &Port, method: &str, encoding: &str, body: &[u8]) -> HeaderMap {
    let request = Request::post(format!("/etcdserverpb.{method}"))
        .header("content-type", "application/grpc")
        .header("grpc-encoding", encoding)
        .body(Body::new(axum::body::Body::from(body.to_vec())));
    let mut headers = port.channel.clone().oneshot(request.unwrap()).await.unwrap().into_parts().0.headers;
    headers.remove("date");
    headers
}

fn gzipped(message: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(message).unwrap();
    let message = encoder.finish().unwrap();
    [&[1][..], &u32::try_from(message.len()).unwrap().to_be_bytes(), &message].concat()
}

#[tokio::test]
async fn a_malformed_request_gets_the_response_of_a_generated_server() {
    let port = serve(testing::applying(testing::leader_status()), 1024).await;
    for (what, encoding, body, code) in [
        ("no message", "identity", vec![], Code::Internal),
        ("truncated", "identity", vec![0, 0, 0, 0, 9, 8], Code::Internal),
        ("not protobuf", "identity", vec![0, 0, 0, 0, 1, 0], Code::Internal),
        ("a bad second message", "identity", vec![0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0], Code::Internal),
        ("over the limit", "identity", vec![0, 0, 16, 0, 0], Code::InvalidArgument),
        ("compressed without an encoding", "identity", gzipped(&[]), Code::Internal),
        ("not protobuf once inflated", "gzip", gzipped(&[0]), Code::Internal),
        ("an unknown encoding", "snappy", vec![0; 5], Code::Unimplemented),
    ] {
        let expected = call(&port, "Lease/LeaseRevoke", encoding, &body).await;
        assert_eq!(Status::from_header_map(&expected).map(|status| status.code()), Some(code), "{what}");
        for method in ["KV/Range", "KV/RangeStream", "KV/Put", "KV/DeleteRange", "KV/Txn", "KV/Compact"] {
            assert_eq!(call(&port, method, encoding, &body).await, expected, "{method}: {what}");
        }
    }
    let expected = call(&port, "Lease/LeaseKeepAlive", "snappy", &[]).await;
    assert_eq!(call(&port, "Watch/Watch", "snappy", &[]).await, expected);
}
