//! The command against a served port, which goes and comes back.

use std::sync::Arc;
use std::time::Duration;

use clap::Parser as _;
use outrigger_connect::ConnectError;
use outrigger_core::mvcc::{Compact, KvOp, Put};
use outrigger_server::api::{ClientContext, serve_clients, testing};
use outrigger_server::handle::process_state::ProcessHandle;
use outrigger_server::metrics::Metrics;
use outrigger_server::net::listener::Limits;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::*;
use crate::args::{AskVerb, Cli, Verb};
use crate::output::tests::Captured;

struct Port {
    address: String,
    stop: oneshot::Sender<()>,
    served: JoinHandle<()>,
}

impl Port {
    async fn open(address: &str, member: &ProcessHandle) -> Self {
        let listener = TcpListener::bind(address).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let context = ClientContext {
            member: member.clone(),
            identity: testing::identity(),
            metrics: Arc::new(Metrics::new()),
            lifecycle: testing::no_lifecycle(),
            max_request_bytes: 1024,
            ..testing::client_context()
        };
        let (stop, stopped) = oneshot::channel::<()>();
        let served = tokio::spawn(async move {
            let stopped = async move { drop(stopped.await) };
            serve_clients(listener, Limits::default(), context, stopped).await;
        });
        Self { address, stop, served }
    }

    async fn close(self) -> String {
        self.stop.send(()).unwrap();
        self.served.await.unwrap();
        self.address
    }
}

fn put(value: &'static str) -> KvOp {
    KvOp::Put(Put { key: "a".into(), value: value.into(), ..Put::default() })
}

async fn run(address: &str, words: &[&str], printed: &Captured) -> Result<(), CliError> {
    let cli = Cli::try_parse_from(["outrigger", "watch", "--endpoint", address].iter().chain(words)).unwrap();
    let Verb::Ask(AskVerb::Watch(args)) = cli.verb else { panic!("not a watch") };
    watch(&Endpoints::new(&cli.endpoints.options()?, None)?, args, &mut printed.output(cli.format)).await
}

async fn until(what: impl Fn() -> bool) {
    let seen = async {
        while !what() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), seen).await.unwrap();
}

#[tokio::test]
async fn a_watch_resumes_where_it_was_once_its_member_is_back() {
    let (member, mut watched) = testing::watched();
    watched.run(put("1"));
    let port = Port::open("127.0.0.1:0", &member).await;
    let (address, printed) = (port.address.clone(), Captured::default());
    let changes = async {
        until(|| printed.text() == "2 PUT    a 1\n").await;
        let address = port.close().await;
        watched.run(put("2"));
        let _port = Port::open(&address, &member).await;
        until(|| printed.text().lines().count() == 2).await;
        watched.run(put("3"));
        until(|| printed.text() == "2 PUT    a 1\n3 PUT    a 2\n4 PUT    a 3\n").await;
    };
    tokio::select! {
        ended = run(&address, &["a", "--rev", "2"], &printed) => panic!("it ended: {ended:?}"),
        () = changes => {}
    }
}

#[tokio::test]
async fn a_watch_that_cannot_begin_fails_at_once() {
    let (member, mut watched) = testing::watched();
    watched.run(put("1"));
    watched.run(put("2"));
    watched.run(KvOp::Compact(Compact { revision: 3 }));
    let port = Port::open("127.0.0.1:0", &member).await;
    let compacted = run(&port.address, &["a", "--rev", "2"], &Captured::default()).await.unwrap_err();
    assert!(compacted.to_string().contains("start with --rev 3,"), "{compacted}");
    let address = port.close().await;
    let unreachable = run(&address, &["a"], &Captured::default()).await.unwrap_err();
    assert!(
        unreachable.is_connect(|error| matches!(error, ConnectError::Unreachable { .. })),
        "{unreachable}"
    );
}
