//! The HTTP/1.1 client that `object_store` sends its requests through.
//!
//! An answer that is no success becomes a [`Trouble`] here, with the store's error code alone, so that nothing else of it can reach a message.

use std::io;

use futures::future::BoxFuture;
use http::header::PROXY_AUTHORIZATION;
use http::{StatusCode, Uri};
use http_body_util::{BodyExt, Limited};
use hyper_util::client::legacy::{Client, Error as ClientError};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody,
    HttpService,
};
use outrigger_text::error_chain;

use crate::dial::{Dialer, Line};
use crate::trouble::Trouble;
use crate::upload_headers::UploadHeaders;
use crate::url::{host, is_tls};

/// What is read of a refusal to find its code.
const REFUSAL_BYTES: usize = 64 << 10;

/// Makes clients for `object_store`.
#[derive(Clone, Debug)]
pub(crate) struct Connector {
    pub(crate) dialer: Dialer,
    /// Only for a bucket of S3.
    pub(crate) uploads: Option<UploadHeaders>,
    /// For a credential service: the only server that is dialed. `object_store` would fall back to a metadata address.
    pub(crate) only: Option<Uri>,
}

impl HttpConnector for Connector {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        let dialer = self.dialer.clone();
        let dial = tower::service_fn(move |to: Uri| -> BoxFuture<'static, Result<TokioIo<Line>, Trouble>> {
            let dialer = dialer.clone();
            Box::pin(async move { dialer.dial(&to).await.map(TokioIo::new) })
        });
        let client = Client::builder(TokioExecutor::new()).pool_timer(TokioTimer::new()).build(dial);
        Ok(HttpClient::new(Http { client, connector: self.clone() }))
    }
}

#[derive(Debug)]
struct Http<C> {
    client: Client<C, HttpRequestBody>,
    connector: Connector,
}

#[async_trait::async_trait]
impl<C> HttpService for Http<C>
where
    C: hyper_util::client::legacy::connect::Connect + Clone + Send + Sync + std::fmt::Debug + 'static,
{
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_other = |only: &&Uri| !host(only).eq_ignore_ascii_case(host(request.uri()));
        if let Some(only) = self.connector.only.as_ref().filter(is_other) {
            return Err(Trouble::Unreachable(format!("{} issued no token", host(only))).into());
        }
        if let Some(uploads) = &self.connector.uploads {
            uploads.add(&mut request).await?;
        }
        // With TLS, the proxy's credentials go in the CONNECT request and must not reach the server.
        let proxy = self.connector.dialer.proxy.as_ref().filter(|_| !is_tls(request.uri()));
        if let Some(authorization) = proxy.and_then(|proxy| proxy.authorization.clone()) {
            request.headers_mut().insert(PROXY_AUTHORIZATION, authorization);
        }
        let answer = self.client.request(request).await.map_err(|error| of_client(&error))?;
        let (parts, body) = answer.into_parts();
        if parts.status.is_success() {
            return Ok(HttpResponse::from_parts(
                parts,
                HttpResponseBody::new(body.map_err(|error| of_chain(&error).into())),
            ));
        }
        let text = Limited::new(body, REFUSAL_BYTES).collect().await;
        let text = text.map(|text| text.to_bytes()).unwrap_or_default();
        Err(Trouble::Refused { status: parts.status.as_u16(), code: code(&text, parts.status) }.into())
    }
}

/// The store's error code: what is in the first element `Code`, if it looks like one.
fn code(text: &[u8], status: StatusCode) -> String {
    let text = String::from_utf8_lossy(text);
    let code =
        text.split_once("<Code>").and_then(|(_, rest)| rest.split_once("</Code>")).map(|(code, _)| code);
    let is_code =
        |code: &&str| (1..=64).contains(&code.len()) && code.bytes().all(|byte| byte.is_ascii_alphanumeric());
    code.filter(is_code).map_or_else(|| format!("HTTP {}", status.as_u16()), ToOwned::to_owned)
}

fn of_client(error: &ClientError) -> HttpError {
    of_chain(error).into()
}

fn of_chain(error: &(dyn std::error::Error + 'static)) -> Trouble {
    let mut cause = Some(error);
    while let Some(error) = cause {
        if let Some(trouble) = error.downcast_ref::<Trouble>() {
            return trouble.clone();
        }
        // An io::Error passes over its own cause.
        let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        if let Some(trouble) = inner.and_then(|inner| inner.downcast_ref::<Trouble>()) {
            return trouble.clone();
        }
        cause = error.source();
    }
    Trouble::Unreachable(error_chain(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_a_refusal_only_a_code_is_told() {
        let told = |text: &str| code(text.as_bytes(), StatusCode::FORBIDDEN);
        assert_eq!(told("<Error><Code>AccessDenied</Code><Message>no</Message></Error>"), "AccessDenied");
        for text in ["", "<html>secret</html>", "<Code></Code>", "<Code>a b</Code>", "<Code>x"] {
            assert_eq!(told(text), "HTTP 403");
        }
    }
}
