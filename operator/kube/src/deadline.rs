//! A deadline for every request to the API server. kube has none, so a proxy that drops one response would block its caller forever.

use std::time::Duration;

use http::{Request, Response, StatusCode};
use kube::Client;
use kube::client::Body;
use tokio::time::timeout;

/// Longer than the 30 s that an admission webhook may take, so that its error is reported instead.
const API_DEADLINE: Duration = Duration::from_secs(35);

#[derive(Debug, thiserror::Error)]
#[error("the API server did not respond within {} s", API_DEADLINE.as_secs())]
struct DeadlineExceeded;

/// Wraps a client so that each request, with its retries and its response body, fails at the deadline.
///
/// A watch, a followed log or an exec only has to open in time. kube's watcher has an idle timeout, and the plugin limits each exec.
pub fn with_deadline(client: Client) -> Client {
    let namespace = client.default_namespace().to_owned();
    let service = tower::service_fn(move |request: Request<Body>| {
        let client = client.clone();
        async move {
            let response = timeout(API_DEADLINE, send(&client, request)).await;
            response.unwrap_or_else(|_| Err(kube::Error::Service(Box::new(DeadlineExceeded))))
        }
    });
    Client::new(service, namespace)
}

async fn send(client: &Client, request: Request<Body>) -> Result<Response<Body>, kube::Error> {
    let mut query = request.uri().query().unwrap_or_default().split('&');
    let is_watch = query.any(|pair| pair == "watch=true" || pair == "follow=true");
    let response = client.send(request).await?;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS || (is_watch && response.status().is_success()) {
        return Ok(response);
    }
    let (head, body) = response.into_parts();
    Ok(Response::from_parts(head, Body::from(body.collect_bytes().await?)))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures::{StreamExt as _, stream};
    use k8s_openapi::api::core::v1::Pod;
    use kube::Api;
    use kube::api::WatchParams;
    use outrigger_text::error_chain;
    use tokio::time::sleep;

    use super::*;

    const LATE: Duration = Duration::from_secs(3600);
    const POD: &str = r#"{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}}"#;

    /// Pods of an API server that delays the head of each response, and then its body.
    fn pods(head_after: Duration, body_after: Duration, text: String) -> Api<Pod> {
        let server = tower::service_fn(move |_: Request<Body>| {
            let text = text.clone();
            async move {
                sleep(head_after).await;
                let body = stream::once(async move {
                    sleep(body_after).await;
                    Ok::<_, Infallible>(text)
                });
                Ok::<_, Infallible>(Response::new(axum::body::Body::from_stream(body)))
            }
        });
        Api::default_namespaced(with_deadline(Client::new(server, "shop")))
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_fails_if_the_head_or_the_body_of_its_response_is_late() {
        for (head_after, body_after) in [(LATE, Duration::ZERO), (Duration::ZERO, LATE)] {
            let error = pods(head_after, body_after, POD.to_owned()).get("a").await.unwrap_err();
            assert!(error_chain(&error).contains("did not respond within 35 s"), "{error}");
        }
        pods(API_DEADLINE / 3, API_DEADLINE / 3, POD.to_owned()).get("a").await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_watch_must_open_in_time_and_may_then_be_quiet() {
        let event = format!("{{\"type\": \"ADDED\", \"object\": {POD}}}\n");
        let all = WatchParams::default();
        assert!(pods(LATE, Duration::ZERO, event.clone()).watch(&all, "0").await.is_err());
        let quiet = pods(Duration::ZERO, LATE, event);
        quiet.watch(&all, "0").await.unwrap().boxed().next().await.unwrap().unwrap();
    }
}
