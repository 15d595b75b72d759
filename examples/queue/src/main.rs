//! A queue of jobs that survives the loss of any machine; each job is taken once.
//!
//! ```sh
//! curl -H "Idempotency-Key: 1" -d "resize photo 7" HOST:8080/push
//! curl -H "Idempotency-Key: 2" -X POST HOST:8080/take   # the oldest job, or 204 if there is none
//! curl HOST:8080/                                       # those that wait
//! ```
//! Whoever has no answer repeats the request with the same key, at any member, and gets the same one. Reusing a key for another
//! request gets 422.

use std::collections::VecDeque;
use std::env;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use axum::{Json, Router};
use outrigger_client::{Application, Error, LoadError, Options, StateMachine};

/// A command is `push JOB` or `take`.
#[derive(Default)]
struct Queue(VecDeque<String>);

impl StateMachine for Queue {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        if command == b"take" {
            return self.0.pop_front().unwrap_or_default().into_bytes();
        }
        // Any process in the pod can propose, and a panic would crash every replica. An invalid command changes nothing.
        if let Some(job @ [_, ..]) = command.strip_prefix(b"push ") {
            self.0.push_back(String::from_utf8_lossy(job).into_owned());
        }
        Vec::new()
    }

    fn save(&self) -> Vec<u8> {
        serde_json::json!(self.0).to_string().into_bytes()
    }

    fn load(state: &[u8]) -> Result<Self, LoadError> {
        Ok(Self(serde_json::from_slice(state)?))
    }

    fn digest(&self) -> Option<Vec<u8>> {
        Some(self.save())
    }
}

type Queues = State<Arc<Application<Queue>>>;

async fn change(
    State(queue): Queues,
    Path(what): Path<String>,
    headers: HeaderMap,
    job: String,
) -> Result<(StatusCode, String), (StatusCode, String)> {
    let command = match (what.as_str(), job.len()) {
        // A larger result would not be kept for whoever asks again.
        ("push", 1..=16_000) => format!("push {job}"),
        ("take", _) => what,
        _ => {
            return Err((
                StatusCode::BAD_REQUEST,
                "POST 1 to 16,000 bytes to /push, or nothing to /take".to_owned(),
            ));
        }
    };
    // A queue that has outgrown its limit can still be drained.
    let mut options = if command == "take" { Options::new().shrinks() } else { Options::new() };
    if let Some(key) = headers.get("Idempotency-Key") {
        options = options.key(key.as_bytes());
    }
    let result = queue.propose_with(command.as_bytes(), options).await;
    let job = String::from_utf8_lossy(&result.map_err(failed)?).into_owned();
    let is_none = command == "take" && job.is_empty();
    Ok((if is_none { StatusCode::NO_CONTENT } else { StatusCode::OK }, job))
}

async fn waiting(State(queue): Queues) -> Result<Json<VecDeque<String>>, (StatusCode, String)> {
    queue.read(|queue| Json(queue.0.clone())).await.map_err(failed)
}

fn failed(error: Error) -> (StatusCode, String) {
    let status = if error.is_key_reused() {
        StatusCode::UNPROCESSABLE_ENTITY
    } else if matches!(error, Error::Refused(_)) {
        StatusCode::BAD_REQUEST
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, error.to_string())
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let member = env::var("OUTRIGGER_APP").unwrap_or_else(|_| "127.0.0.1:2382".to_owned());
    let queue = Arc::new(Application::<Queue>::start(&member)?);
    let routes = Router::new().route("/", get(waiting)).route("/{what}", post(change)).with_state(queue);
    let host = env::var("POD_IP").unwrap_or_else(|_| "0.0.0.0".to_owned());
    axum::serve(tokio::net::TcpListener::bind((host, 8080)).await?, routes).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use outrigger_client::testing;

    use super::Queue;

    #[test]
    fn replicas_agree_and_invalid_commands_change_nothing() {
        let commands: [&[u8]; 9] =
            [b"push a", b"push b", b"", b"\xff", b"push ", b"take it", b"take", b"take", b"take"];
        let results = testing::check::<Queue>(commands).unwrap();
        assert_eq!(results, ["", "", "", "", "", "", "a", "b", ""].map(str::as_bytes));
    }
}
