//! Uploads to stores that differ from each other, and over connections that fail.

use std::sync::{Arc, Mutex};

use super::server::{Reply, Request, Server};
use super::{file, key, settings};
use crate::bucket::PART_BYTES;
use crate::{Store, StoreError};

const SMALL: usize = 3;
const MULTIPART: usize = PART_BYTES as usize + SMALL;

/// A bucket with room for one object.
#[derive(Default)]
struct Bucket {
    object: Option<Vec<u8>>,
    upload: Option<Vec<u8>>,
    /// The reply to `If-None-Match`, if it is not supported.
    rejects_condition: Option<Reply>,
    /// Replaces the response to the next successful commit.
    loses_response: bool,
    /// Rejects this many PUTs with `RequestTimeout`.
    timeouts: u32,
}

impl Bucket {
    fn reply(&mut self, request: &Request) -> Reply {
        let is_multipart = request.target.contains("uploadId=");
        match request.method.as_str() {
            "GET" => self.object.clone().map_or(Reply::Error(404, "NoSuchKey"), Reply::Ok),
            "PUT" if self.timeouts > 0 => {
                self.timeouts -= 1;
                Reply::Error(400, "RequestTimeout")
            }
            "POST" if !is_multipart => {
                self.upload = Some(Vec::new());
                Reply::Ok(b"<Result><UploadId>1</UploadId></Result>".to_vec())
            }
            "PUT" if is_multipart => {
                self.upload.as_mut().unwrap().extend(&request.body);
                Reply::Ok(Vec::new())
            }
            "DELETE" => {
                self.upload = None;
                Reply::Ok(Vec::new())
            }
            "POST" if self.upload.is_none() => Reply::Error(404, "NoSuchUpload"),
            _ => self.commit(request),
        }
    }

    fn commit(&mut self, request: &Request) -> Reply {
        if request.header("if-none-match") == "*" {
            if let Some(reply) = &self.rejects_condition {
                return reply.clone();
            }
            if self.object.is_some() {
                return Reply::Error(412, "PreconditionFailed");
            }
        }
        self.object = Some(self.upload.take().unwrap_or_else(|| request.body.clone()));
        if std::mem::take(&mut self.loses_response) {
            return Reply::Close;
        }
        Reply::Ok(b"<Result><ETag>1</ETag></Result>".to_vec())
    }
}

struct Upload {
    result: Result<(), StoreError>,
    object: Option<Vec<u8>>,
    requests: Vec<Request>,
}

/// Uploads `length` times the letter `a`.
async fn upload(bucket: Bucket, length: usize) -> Upload {
    let bucket = Arc::new(Mutex::new(bucket));
    let served = Arc::clone(&bucket);
    let server = Server::start(move |request| served.lock().unwrap().reply(request)).await;
    let store = Store::bucket(&settings(server.url()), key()).unwrap();
    let result = store.put("a.db", file(&vec![b'a'; length]).path()).await;
    let object = bucket.lock().unwrap().object.take();
    Upload { result, object, requests: server.requests() }
}

async fn stored(bucket: Bucket, length: usize) -> Vec<Request> {
    let Upload { result, object, requests } = upload(bucket, length).await;
    result.unwrap();
    assert!(object == Some(vec![b'a'; length]), "another object was stored");
    requests
}

#[tokio::test]
async fn every_put_and_part_has_the_signed_checksum_that_object_lock_requires() {
    for (length, count) in [(SMALL, 1), (MULTIPART, 2)] {
        let mut puts = stored(Bucket::default(), length).await;
        puts.retain(|request| request.method == "PUT");
        assert_eq!(puts.len(), count);
        // The MD5 of "aaa".
        assert_eq!(puts[count - 1].header("content-md5"), "R7zlx09Yn0hn29V+nKn4CA==");
        for put in puts {
            assert!(put.header("authorization").contains("SignedHeaders=content-md5;"), "{:?}", put.headers);
        }
    }
}

#[tokio::test]
async fn a_store_without_conditional_writes_gets_the_request_again_without_the_header() {
    for (reply, length, conditional) in [
        (Reply::Error(501, "NotImplemented"), SMALL, 1),
        (Reply::Error(400, "NotImplemented"), MULTIPART, 1),
        (Reply::Close, SMALL, 4),
    ] {
        let requests = stored(Bucket { rejects_condition: Some(reply), ..Bucket::default() }, length).await;
        assert_eq!(
            requests.iter().filter(|request| request.header("if-none-match") == "*").count(),
            conditional
        );
    }
}

#[tokio::test]
async fn an_upload_whose_response_is_lost_succeeds() {
    for length in [SMALL, MULTIPART] {
        stored(Bucket { loses_response: true, ..Bucket::default() }, length).await;
    }
}

#[tokio::test]
async fn another_object_is_never_overwritten_or_mistaken_for_the_upload() {
    for rejects_condition in [None, Some(Reply::Error(501, "NotImplemented"))] {
        for (other, length) in [("aab", SMALL), ("aa", SMALL), ("aaaa", SMALL), ("", SMALL), ("a", MULTIPART)]
        {
            let rejects_condition = rejects_condition.clone();
            let bucket = Bucket { object: Some(other.into()), rejects_condition, ..Bucket::default() };
            let Upload { result, object, .. } = upload(bucket, length).await;
            assert!(matches!(result, Err(StoreError::Exists(_))), "{other:?}: {result:?}");
            assert!(object == Some(other.into()), "{other:?} was overwritten");
        }
    }
}

#[tokio::test]
async fn a_request_timeout_is_retried() {
    assert_eq!(stored(Bucket { timeouts: 2, ..Bucket::default() }, SMALL).await.len(), 3);
}

#[tokio::test]
async fn a_failed_precondition_without_an_object_is_not_taken_for_an_earlier_upload() {
    let rejects_condition = Some(Reply::Error(412, "PreconditionFailed"));
    let Upload { result, .. } = upload(Bucket { rejects_condition, ..Bucket::default() }, SMALL).await;
    assert!(matches!(result, Err(StoreError::Precondition(_))), "{result:?}");
}

/// `backup save` runs retention only after an error that no retry can cure.
#[tokio::test]
async fn a_full_store_is_no_temporary_error() {
    let full =
        Bucket { rejects_condition: Some(Reply::Error(507, "XMinioStorageFull")), ..Bucket::default() };
    let error = upload(full, SMALL).await.result.unwrap_err();
    assert!(!error.is_temporary() && error.to_string().contains("XMinioStorageFull"), "{error}");
}
