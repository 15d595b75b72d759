//! The Rust library's driver for the conformance suite. `../README.md` has the protocol.

mod machine;

use std::io::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{env, process};

use anyhow::{Context as _, Result, bail};
use futures::FutureExt as _;
use outrigger_client::{Application, BulkError, Client, Error, Options};
use serde::Deserialize;
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, BufReader};

use self::machine::{LOADS, Machine, NESTED, SAVES, StreamingMachine, Summary};

#[derive(Default, Deserialize)]
#[serde(default)]
struct Request {
    id: u64,
    op: String,
    command: String,
    key: Option<String>,
    shrinks: bool,
    local: bool,
    nested: bool,
    seen: u64,
    timeout: Option<f64>,
}

impl Request {
    fn timeout(&self) -> Duration {
        Duration::from_secs_f64(self.timeout.unwrap_or(10.0))
    }

    fn commands(&self) -> Vec<&str> {
        self.command.split(',').collect()
    }

    fn options(&self) -> Options<'_> {
        let options = Options::new().timeout(self.timeout());
        let options = self.key.as_ref().map_or(options, |key| options.key(key.as_bytes()));
        if self.shrinks { options.shrinks() } else { options }
    }
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<()> {
    tracing_subscriber::fmt().with_writer(io::stderr).with_ansi(false).init();
    let address = env::var("OUTRIGGER_APP")?;
    match env::var("DRIVER_MODE").as_deref().unwrap_or("bytes") {
        "bytes" => serve_replica::<Machine<false>>(&address).await,
        "other" => serve_replica::<Machine<true>>(&address).await,
        "stream" => serve_replica::<StreamingMachine<true, 0>>(&address).await,
        "stream-off" => serve_replica::<StreamingMachine<false, 0>>(&address).await,
        "stream-after-save" => serve_replica::<StreamingMachine<true, 1>>(&address).await,
        "stream-after-save-to" => serve_replica::<StreamingMachine<true, 2>>(&address).await,
        "client" => {
            let client = Arc::new(Client::new(&address)?);
            serve(|request| propose_only(Arc::clone(&client), request)).await
        }
        mode => bail!("DRIVER_MODE is {mode:?}: README.md lists the modes"),
    }
}

async fn serve_replica<M: Summary>(address: &str) -> Result<()> {
    let application = Arc::new(Application::<M>::start(address)?);
    let inner = Arc::clone(&application);
    NESTED.get_or_init(|| {
        Box::new(move || format!("{} {}", nested(inner.propose(b"add 1")), nested(inner.read(M::summary))))
    });
    serve(|request| perform(Arc::clone(&application), request)).await
}

/// Answers each line of the standard input in a task of its own.
async fn serve<F>(perform: impl Fn(Request) -> F) -> Result<()>
where
    F: Future<Output = Result<String>> + Send + 'static,
{
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let request: Request = serde_json::from_str(&line)?;
        let (id, outcome) = (request.id, perform(request));
        tokio::spawn(async move {
            let response = match outcome.await {
                Ok(result) => json!({"id": id, "result": result}),
                Err(error) => {
                    json!({"id": id, "error": error.downcast_ref().map_or("other", kind), "message": error.to_string()})
                }
            };
            writeln!(io::stdout(), "{response}")
        });
    }
    process::exit(0)
}

async fn propose_only(client: Arc<Client>, request: Request) -> Result<String> {
    match request.op.as_str() {
        "propose" => {
            let result = client.propose_with(request.command.as_bytes(), request.options()).await?;
            Ok(String::from_utf8(result.into())?)
        }
        "propose_many" => Ok(listed(match &request.key {
            Some(key) => client.propose_many_as(key.as_bytes(), &request.commands(), request.timeout()).await,
            None => client.propose_many(&request.commands(), request.timeout()).await,
        })),
        "version" => Ok(within(request.timeout(), || client.version()).await?.to_string()),
        op => bail!("a client cannot do {op:?}"),
    }
}

async fn perform<M: Summary>(application: Arc<Application<M>>, request: Request) -> Result<String> {
    let look = |state: &M| {
        if request.nested { nested(application.propose(b"add 1")).to_owned() } else { state.summary() }
    };
    let timeout = request.timeout();
    match request.op.as_str() {
        "propose" => {
            let result = application.propose_with(request.command.as_bytes(), request.options()).await?;
            Ok(String::from_utf8(result.into())?)
        }
        "propose_many" => Ok(listed(match &request.key {
            Some(key) => application.propose_many_as(key.as_bytes(), &request.commands(), timeout).await,
            None => application.propose_many(&request.commands(), timeout).await,
        })),
        "read" if request.local => within(timeout, || application.read_local(look)).await,
        "read" => {
            let read = within(timeout, || application.read(look)).await;
            // A read that `within` cuts short has no explanation of its own.
            match application.wait_ready_within(Duration::ZERO).await {
                Ok(()) => read,
                Err(unready) => read.context(unready.to_string()),
            }
        }
        "wait_ready" => Ok(application.wait_ready_within(timeout).await.map(|()| String::new())?),
        "version" => Ok(within(timeout, || application.version()).await?.to_string()),
        "is_leader" => Ok(application.is_leader().to_string()),
        "wait_for_change" => Ok(application.wait_for_change(request.seen, timeout).await?.to_string()),
        "calls" => Ok(format!("{} {}", SAVES.load(Ordering::Relaxed), LOADS.load(Ordering::Relaxed))),
        op => bail!("unknown op {op:?}"),
    }
}

fn listed(outcome: Result<Vec<impl AsRef<[u8]>>, BulkError>) -> String {
    let (kind, results): (_, Vec<&[u8]>) = match &outcome {
        Ok(results) => ("ok", results.iter().map(AsRef::as_ref).collect()),
        Err(error) => {
            (kind(&error.cause), error.results.iter().map(|it| it.as_deref().unwrap_or(b"lost")).collect())
        }
    };
    results.iter().fold(kind.to_owned(), |list, result| list + "," + &*String::from_utf8_lossy(result))
}

/// Gives a call that has a fixed timeout a shorter or longer one.
async fn within<T, F: Future<Output = Result<T, Error>>>(
    timeout: Duration,
    call: impl Fn() -> F,
) -> Result<T> {
    let attempts = async {
        loop {
            match call().await {
                Err(error) if kind(&error) == "timeout" => {}
                outcome => return outcome,
            }
        }
    };
    Ok(tokio::time::timeout(timeout, attempts)
        .await
        .map_err(|elapsed| Error::Timeout(elapsed.to_string()))??)
}

/// The outcome of a call from a callback, which must not wait.
fn nested<T>(call: impl Future<Output = Result<T, Error>>) -> &'static str {
    call.now_or_never().map_or("timeout", |outcome| outcome.map_or_else(|error| kind(&error), |_| "ok"))
}

fn kind(error: &Error) -> &'static str {
    match error {
        _ if error.is_already_connected() => "second_replica",
        _ if error.is_key_reused() => "key_reused",
        _ if error.is_reentrant() => "misuse",
        _ if error.is_unsupported() => "unsupported",
        Error::Address { .. } => "other",
        Error::Refused(_) => "refused",
        Error::Timeout(_) => "timeout",
        Error::OutcomeUnknown(_) => "unknown",
        Error::ResultLost => "result_lost",
    }
}
