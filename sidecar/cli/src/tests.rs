//! The command line's form, and commands against a served member.

use std::sync::Arc;

use clap::{CommandFactory, Parser};
use outrigger_core::admin::{AdminReply, AdminRequest};
use outrigger_core::applier::Output as StateOutput;
use outrigger_core::error::Refusal;
use outrigger_core::mvcc::{Answer, OpAnswer, Selection};
use outrigger_core::types::{Index, MemberId};
use outrigger_proto::etcdserverpb::AlarmRequest;
use outrigger_proto::etcdserverpb::alarm_request::AlarmAction;
use outrigger_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use outrigger_server::api::admin::{self, AdminContext};
use outrigger_server::api::{ClientContext, serve_clients, testing};
use outrigger_server::handle::inbox::Input;
use outrigger_server::handle::process_state::ProcessHandle;
use outrigger_server::metrics::Metrics;
use outrigger_server::net::listener::Limits;
use serde_json::Value;
use tokio::net::TcpListener;

use super::*;
use crate::output::Format;
use crate::output::tests::Captured;

#[test]
fn the_command_line_is_well_formed() {
    Cli::command().debug_assert();
}

#[test]
fn what_is_written_wrong_is_bad_usage() {
    for wrong in [
        &["outrigger"][..],
        &["outrigger", "fly"],
        &["outrigger", "get"],
        &["outrigger", "get", "a", "b", "--prefix"],
        &["outrigger", "get", "a", "--prefix", "--from-key"],
        &["outrigger", "get", "a", "--cacert", ""],
        &["outrigger", "--cert=", "get", "a"],
        &["outrigger", "get", "a", "--key="],
        &["outrigger", "member"],
        &["outrigger", "compaction", "soon"],
        &["outrigger", "-o", "xml", "status"],
        &["outrigger", "run", "--no-such-flag"],
        &["outrigger", "run", "--found", "perhaps"],
    ] {
        let error = Cli::try_parse_from(wrong).expect_err(&format!("{wrong:?} was accepted"));
        assert_eq!(error.exit_code(), 2, "{wrong:?}");
    }
}

#[test]
fn flags_for_every_command_may_stand_behind_it() {
    let cli = Cli::try_parse_from(["outrigger", "get", "a", "-o", "json", "--endpoint", "b:1"]).unwrap();
    assert_eq!((cli.format, cli.endpoints.endpoint), (Format::Json, vec!["b:1".to_owned()]));
    let cli = Cli::try_parse_from(["outrigger", "run", "--name", "a", "--found"]).unwrap();
    let Verb::Run(args) = cli.verb else { panic!("not run") };
    assert_eq!(args.flags.get("found").map(String::as_str), Some("true"));
}

#[test]
fn the_key_of_a_certificate_is_not_the_key_of_a_value_or_of_a_backup() {
    for (words, key_file) in [
        ("--key k.pem get a", Some("k.pem")),
        ("put a b --key k.pem", Some("k.pem")),
        ("lease list --key k.pem", Some("k.pem")),
        ("backup fetch --folder /b --key nightly.db out.db", None),
    ] {
        let cli = Cli::try_parse_from(["outrigger"].into_iter().chain(words.split(' '))).unwrap();
        assert_eq!(cli.endpoints.client.cert_key.as_deref(), key_file, "{words}");
    }
}

#[test]
fn a_bad_configuration_is_bad_usage_and_names_what_is_missing() {
    let cli = Cli::try_parse_from(["outrigger", "run", "--cluster-size", "0"]).unwrap();
    let Verb::Run(args) = cli.verb else { panic!("not run") };
    let error = run::run(&args).unwrap_err();
    assert_eq!(error.exit_code(), 2);
    assert!(error.to_string().contains("--cluster-size \"0\""), "{error}");
}

/// Serves both ports of a scripted leader, and gives the flags that name them.
async fn served(script: impl FnMut(Input) + Send + 'static) -> Vec<String> {
    served_by(testing::scripted(testing::leader_status(), script)).await
}

async fn served_by(member: ProcessHandle) -> Vec<String> {
    let metrics = Arc::new(Metrics::new());
    let (identity, bind) = (testing::identity(), "127.0.0.1:0");
    let clients = TcpListener::bind(bind).await.unwrap();
    let admins = TcpListener::bind(bind).await.unwrap();
    let flags = vec![
        "--endpoint".to_owned(),
        clients.local_addr().unwrap().to_string(),
        "--admin-endpoint".to_owned(),
        admins.local_addr().unwrap().to_string(),
    ];
    let context = ClientContext {
        member: member.clone(),
        identity: Arc::clone(&identity),
        metrics: Arc::clone(&metrics),
        lifecycle: testing::no_lifecycle(),
        max_request_bytes: 1024,
        ..testing::client_context()
    };
    tokio::spawn(serve_clients(clients, Limits::default(), context, std::future::pending()));
    let lifecycle = testing::no_lifecycle();
    let admin =
        admin::service(AdminContext { member, identity, metrics, lifecycle, application: <_>::default() });
    let incoming = tokio_stream::wrappers::TcpListenerStream::new(admins);
    tokio::spawn(tonic::transport::Server::builder().add_service(admin).serve_with_incoming(incoming));
    flags
}

async fn command(flags: &[String], words: &[&str]) -> Result<String, CliError> {
    let words = ["outrigger"].into_iter().chain(words.iter().copied()).map(ToOwned::to_owned);
    let cli = Cli::try_parse_from(words.chain(flags.iter().cloned())).unwrap();
    let captured = Captured::default();
    let mut output = captured.output(cli.format);
    let Verb::Ask(verb) = cli.verb else { panic!("not a command against a member") };
    dispatch(&Endpoints::new(&cli.endpoints.options()?, None)?, verb, &mut output).await?;
    Ok(captured.text())
}

fn answers(input: Input) {
    match input {
        Input::Propose { caller: reply, .. } => {
            let before = Selection::default();
            let answer = Answer { revision: 42, result: Ok(OpAnswer::Put { before }) };
            reply.send(Ok(StateOutput::Kv(answer))).unwrap();
        }
        Input::Read { caller: reply } => reply.send(Ok(Index(100))).unwrap(),
        Input::Admin { request, caller: reply } => {
            let answer = if let AdminRequest::Transfer { to: None } = request {
                AdminReply::Leader { id: MemberId(2) }
            } else {
                assert!(matches!(request, AdminRequest::Remove { expected: Some(Index(5)), .. }));
                AdminReply::Configuration { index: Index(9) }
            };
            reply.send(Ok(answer)).unwrap();
        }
        Input::Lease { .. } | Input::Event(_) => {}
    }
}

#[tokio::test]
async fn commands_reach_the_port_that_answers_them() {
    let flags = served(answers).await;
    assert_eq!(command(&flags, &["put", "a", "b"]).await.unwrap(), "OK\n");
    assert_eq!(command(&flags, &["get", "a"]).await.unwrap(), "");
    let text = command(&flags, &["get", "a", "-o", "json"]).await.unwrap();
    let shown: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(shown["header"]["cluster_id"], "00000000000000c1");
    assert_eq!(shown["kvs"], Value::Array(Vec::new()));
    let text = command(&flags, &["status"]).await.unwrap();
    assert!(text.contains("leader       orders-0 (0000000000000001)"), "{text}");
    assert!(text.contains("orders-1  0000000000000002  voter"), "{text}");
    let text = command(&flags, &["member", "list", "-o", "json"]).await.unwrap();
    let shown: Value = serde_json::from_str(&text).unwrap();
    assert_eq!((&shown["members"][0]["role"], &shown["members"][1]["lag"]), (&"leader".into(), &10.into()));
    let text = command(&flags, &["member", "remove", "orders-2"]).await.unwrap();
    assert!(text.starts_with("orders-2 is removed (configuration 9)"), "{text}");
    let text = command(&flags, &["member", "transfer"]).await.unwrap();
    assert_eq!(text, "orders-1 (0000000000000002) leads\n");
    assert!(command(&flags, &["drain"]).await.unwrap().starts_with("draining"));
}

#[tokio::test]
async fn an_alarm_is_told_with_what_it_refuses_until_it_is_disarmed() {
    let flags = served_by(testing::applying(testing::leader_status())).await;
    let endpoint = format!("http://{}", flags[1]);
    let mut client = MaintenanceClient::connect(endpoint).await.unwrap();
    assert_eq!(command(&flags, &["alarm", "list"]).await.unwrap(), "");
    let raised = AlarmRequest { action: AlarmAction::Activate.into(), member_id: 9, alarm: 2 };
    client.alarm(raised).await.unwrap();
    assert_eq!(command(&flags, &["alarm", "list"]).await.unwrap(), "CORRUPT of member 0000000000000009\n");
    let text = command(&flags, &["status"]).await.unwrap();
    assert!(text.contains("writes       refused: raised by a client"), "{text}");
    assert_eq!(command(&flags, &["alarm", "disarm"]).await.unwrap(), "CORRUPT of member 0000000000000009\n");
    assert_eq!(command(&flags, &["alarm", "list"]).await.unwrap(), "");
    assert!(!command(&flags, &["status"]).await.unwrap().contains("refused"));
}

#[tokio::test]
async fn a_refusal_is_told_with_the_endpoint_and_what_to_do() {
    let flags = served(|input| match input {
        Input::Propose { caller: reply, .. } => reply.send(Err(Refusal::NoLeader)).unwrap(),
        Input::Read { .. } | Input::Lease { .. } | Input::Admin { .. } | Input::Event(_) => {
            panic!("not asked for")
        }
    })
    .await;
    let error = command(&flags, &["put", "a", "b"]).await.unwrap_err();
    assert_eq!(error.exit_code(), 1);
    let text = error.to_string();
    assert!(text.contains(&flags[1]) && text.contains("etcdserver: no leader"), "{text}");
    assert!(text.contains("see `outrigger status`"), "{text}");
    // The admin port knows nothing of keys.
    let error = command(&["--endpoint".to_owned(), flags[3].clone()], &["get", "a"]).await.unwrap_err();
    assert!(error.to_string().contains("is this the right port?"), "{error}");
}

#[tokio::test]
async fn nobody_at_the_endpoint_is_told_with_the_flag_that_names_another() {
    let gone = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = gone.local_addr().unwrap().to_string();
    drop(gone);
    let flags = ["--endpoint".to_owned(), address.clone()];
    let error = command(&flags, &["get", "a"]).await.unwrap_err();
    let text = error.to_string();
    assert!(text.contains(&address) && text.contains("--endpoint"), "{text}");
    assert_eq!(error.exit_code(), 1);
    let error = command(&["--timeout".to_owned(), "soon".to_owned()], &["get", "a"]).await.unwrap_err();
    assert_eq!(error.exit_code(), 2);
}

#[test]
fn backup_accepts_every_option_of_the_job_contract() {
    use outrigger_settings::job::{Flag, Variable, Verb};
    let mut command = Cli::command();
    command.build();
    let options = |verb: &Verb| {
        command.find_subcommand("backup").unwrap().find_subcommand(verb.name()).unwrap().get_arguments()
    };
    for Flag { name, verbs } in Flag::ALL {
        assert!(verbs.iter().all(|verb| options(verb).any(|it| it.get_long() == Some(name))), "--{name}");
    }
    for Variable { name, verbs } in Variable::ALL {
        assert!(
            verbs.iter().all(|verb| options(verb).any(|it| it.get_env() == Some(name.as_ref()))),
            "{name}"
        );
    }
}
