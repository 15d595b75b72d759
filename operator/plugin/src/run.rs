//! From the command line to an exit code.

use std::io::{self, IsTerminal as _, Write};
use std::process::ExitCode;
use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::{Client, ResourceExt as _};
use outrigger_kube::with_deadline;
use outrigger_resources::output::{self, CLEAR};
use outrigger_text::error_chain;

use super::args::{Action, Args, Form, Place, Status, Verb};
use super::cluster_reader::ClusterReader;
use super::errors::PluginError;
use super::render::render;
use super::view::{View, view};
use super::{
    adopt, app, ask, backup, complete, errors, export, kubeconfig, migrate, program, quorum, recover, report,
    rollout, scrub, upload,
};

/// How long --watch waits between two looks.
const BETWEEN_LOOKS: Duration = Duration::from_secs(2);

/// Runs the command; errors are printed on standard error.
pub async fn execute(args: Args) -> ExitCode {
    let print =
        |text: &str| output::line(&mut io::stdout(), text).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    let verb = match args.action {
        Action::Cluster(verb) => verb,
        Action::Check(how) => {
            return super::check::check(
                &how,
                args.place.namespace.as_deref(),
                super::convert::check_disk_limit,
            );
        }
        Action::Convert(how) => return super::convert::convert(&how, args.place.namespace.as_deref()),
        Action::Completion => return print(complete::SCRIPT),
        Action::Complete { words } => return print(&complete::respond(&words)),
    };
    match dispatch(&args.place, verb).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            complain(&error);
            ExitCode::FAILURE
        }
    }
}

fn complain(error: &PluginError) {
    // If standard error is closed, there is nowhere to report it.
    output::line(&mut io::stderr(), &format!("kubectl outrigger: {}", error_chain(error))).ok();
}

async fn dispatch(place: &Place, verb: Verb) -> Result<(), PluginError> {
    let (client, namespace) = connect(place).await?;
    let reader = |name| ClusterReader { client: &client, namespace: &namespace, name };
    match &verb {
        Verb::Status(how) => {
            if how.watch {
                watch(&reader(&how.name), how).await
            } else {
                once(&reader(&how.name), how).await
            }
        }
        Verb::Adopt(how) => adopt::adopt(&client, &namespace, how).await,
        Verb::Exec(how) => program::exec(&reader(&how.name), place, how).await,
        Verb::Logs(how) => program::logs(&reader(&how.name), place, how).await,
        Verb::Rollout(how) => rollout::rollout(&reader(how.name()), how).await,
        Verb::Report(how) => report::report(&reader(&how.name), how).await,
        Verb::Transfer { name, to } => transfer(&reader(name), to.clone()).await,
        Verb::Scrub { name, wait } => scrub::scrub(&reader(name), *wait).await,
        Verb::App(how) => app::app(&reader(how.verb.name()), how).await,
        Verb::Backup(how) => backup::backup(&reader(&how.name), how).await,
        Verb::Quorum { name } => {
            let found = quorum::look(&reader(name)).await?;
            output::line(&mut io::stdout(), quorum::render(&found).trim_end()).ok();
            Ok(())
        }
        Verb::Recover(how) => recover::recover(&reader(&how.name), how).await,
        Verb::Export(how) => export::export(&reader(&how.name), how).await,
        Verb::Migrate(how) => migrate::migrate(&reader(&how.name), how).await,
        Verb::Upload(how) => upload::upload(&reader(&how.name), how).await,
    }
}

/// The client and the namespace that the command line names.
async fn connect(place: &Place) -> Result<(Client, String), PluginError> {
    let config = kubeconfig::config(place).await?;
    let namespace = place.namespace.clone().unwrap_or_else(|| config.default_namespace.clone());
    let client = Client::try_from(config).map_err(|error| PluginError::Client(Box::new(error)))?;
    Ok((with_deadline(client), namespace))
}

async fn look(reader: &ClusterReader<'_>, how: &Status) -> Result<View, PluginError> {
    let seen = reader.look(!how.no_exec).await?;
    let routing_warning = super::routers::warning(reader.client, &seen.cluster).await;
    Ok(View { routing_warning, ..view(&seen, &Time(Timestamp::now())) })
}

async fn once(reader: &ClusterReader<'_>, how: &Status) -> Result<(), PluginError> {
    let view = look(reader, how).await?;
    let text = match how.output {
        Form::Table => render(&view).trim_end().to_owned(),
        Form::Json => serde_json::to_string_pretty(&view).unwrap_or_default(),
    };
    // A closed pipe (`| head`) is no error.
    output::line(&mut io::stdout(), &text).ok();
    Ok(())
}

/// Shows the cluster again and again, until Ctrl-C or until standard output is closed.
///
/// An error is printed, and the next attempt may succeed.
async fn watch(reader: &ClusterReader<'_>, how: &Status) -> Result<(), PluginError> {
    // An error of the first attempt, such as a wrong name, ends the command.
    let mut view = look(reader, how).await?;
    let redraw = io::stdout().is_terminal() && how.output == Form::Table;
    let mut last = None;
    loop {
        let lasting = Some(view.lasting());
        if redraw || lasting != last {
            let text = match how.output {
                Form::Table => render(&view),
                Form::Json => serde_json::to_string(&view).unwrap_or_default(),
            };
            let lead = if redraw { CLEAR } else { "" };
            let mut out = io::stdout();
            if writeln!(out, "{lead}{}", text.trim_end()).and_then(|()| out.flush()).is_err() {
                return Ok(());
            }
            last = lasting;
        }
        view = loop {
            tokio::select! {
                _ = tokio::signal::ctrl_c() => return Ok(()),
                () = tokio::time::sleep(BETWEEN_LOOKS) => {}
            }
            match look(reader, how).await {
                Ok(view) => break view,
                Err(gone @ errors::PluginError::NoCluster { .. }) => return Err(gone),
                Err(error) => complain(&error),
            }
        };
    }
}

async fn transfer(reader: &ClusterReader<'_>, to: String) -> Result<(), PluginError> {
    let (cluster, pods) = tokio::try_join!(reader.cluster(), reader.members())?;
    let pods: Vec<String> = pods.iter().map(kube::ResourceExt::name_any).collect();
    if !pods.contains(&to) {
        return Err(PluginError::NoPod { given: to, pods });
    }
    let said = ask::transfer(&reader.pods(), &to).await?;
    output::line(&mut io::stdout(), &format!("raftcluster.outrigger.dev/{}: {said}", cluster.name_any()))
        .ok();
    Ok(())
}
