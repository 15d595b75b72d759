//! Adds the headers that `object_store` cannot set on uploads, and signs the request again: AWS rejects an unsigned `Content-MD5`.

use std::error::Error;

use data_encoding::{BASE64, HEXLOWER};
use http::header::IF_NONE_MATCH;
use http::{HeaderValue, Method};
use http_body_util::BodyExt as _;
use md5::{Digest as _, Md5};
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::client::{HttpError, HttpErrorKind, HttpRequest};

#[derive(Clone, Debug)]
pub(crate) struct UploadHeaders {
    pub(crate) credentials: AwsCredentialProvider,
    pub(crate) region: String,
    /// Whether requests must fail if the object exists.
    pub(crate) is_conditional: bool,
}

impl UploadHeaders {
    pub(crate) async fn add(&self, request: &mut HttpRequest) -> Result<(), HttpError> {
        let is_put = request.method() == Method::PUT;
        if !is_put && !self.is_conditional {
            return Ok(());
        }
        if is_put {
            // Object Lock requires a checksum. Some stores reject the newer `x-amz-checksum-*` headers.
            let body = request.body().clone().collect().await?.to_bytes();
            let md5 = HeaderValue::try_from(BASE64.encode(&Md5::digest(&body))).map_err(failed)?;
            request.headers_mut().insert("content-md5", md5);
        }
        if self.is_conditional {
            request.headers_mut().insert(IF_NONE_MATCH, HeaderValue::from_static("*"));
        }
        let sha256 = request.headers().get("x-amz-content-sha256");
        let sha256 = sha256.and_then(|hex| HEXLOWER.decode(hex.as_bytes()).ok());
        let credential = self.credentials.get_credential().await.map_err(failed)?;
        AwsAuthorizer::new(&credential, "s3", &self.region)
            .try_authorize(request, sha256.as_deref())
            .map_err(failed)
    }
}

fn failed(error: impl Error + Send + Sync + 'static) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error)
}
