//! `kubectl outrigger adopt`: replaces a running workload by a singleton with its files, or goes back.
//!
//! The command keeps nothing in memory that it could not read again. A ConfigMap, the [`Record`], has the plan and its stage, and each step
//! may be repeated. `plan` and `changes` are pure. `forward` and `back` take the steps, and `helper` runs the pod that reads the old volume.

mod back;
mod changes;
mod entrypoint;
mod fields;
mod forward;
mod helper;
mod namespace;
mod plan;
mod record;
#[cfg(test)]
mod tests;
mod transfer;

use std::time::Duration;

use kube::Client;
use outrigger_text::error_chain;
use serde_json::Value;

use self::namespace::{Kind, Namespace};
use self::plan::Plan;
use self::record::{Record, Stage};
use super::convert::{Choices, adoption, text, write_yaml};
use super::errors::PluginError;
use super::question;
use super::rollout::say;
use super::shared_args::duration;

const HELP: &str = "\
It starts a RaftCluster beside the program, and copies the PVC's files while the program serves. Then it stops the program, copies the \
difference, and points the Services to the new one. If that does not become ready, it goes back. The workload stays with no replicas, and so \
does its PVC.

If the command is interrupted, run it again. The files pass through this machine.

Examples:
  kubectl outrigger adopt deployment/notes -n shop
  kubectl outrigger adopt deployment/notes -n shop --undo";

/// `kubectl outrigger adopt`.
#[derive(clap::Args, Debug)]
#[command(after_help = HELP)]
pub(super) struct Adopt {
    /// deployment/NAME or statefulset/NAME.
    #[arg(value_name = "WORKLOAD", value_parser = Workload::parse)]
    workload: Workload,
    /// Go back to the workload, with the current files, and delete the RaftCluster. Also ends an unfinished adoption.
    #[arg(long)]
    undo: bool,
    /// Print the plan and the RaftCluster, and change neither the workload nor its Services.
    #[arg(long, conflicts_with = "undo")]
    dry_run: bool,
    /// After an adoption, print the RaftCluster and the workload's other Services, to keep in place of its manifests.
    #[arg(long, conflicts_with_all = ["undo", "dry_run"])]
    manifests: bool,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    /// How long pods may take to start or to stop, and the program to become ready.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = duration)]
    timeout: Duration,
    #[command(flatten)]
    choices: Choices,
}

/// What is adopted.
#[derive(Clone, Debug)]
struct Workload {
    kind: Kind,
    name: String,
}

impl Workload {
    fn parse(text: &str) -> Result<Self, String> {
        let (kind, name) = text.split_once('/').filter(|(_, name)| !name.is_empty()).unwrap_or_default();
        let kind = match kind.to_lowercase().trim_end_matches(".apps") {
            "deploy" | "deployment" | "deployments" => namespace::DEPLOYMENT,
            "sts" | "statefulset" | "statefulsets" => namespace::STATEFUL_SET,
            _ => return Err("write deployment/NAME or statefulset/NAME".to_owned()),
        };
        Ok(Self { kind, name: name.to_owned() })
    }

    /// The name of the record, and of the helper pod.
    fn own_name(&self) -> String {
        format!("{}-adopt-{}", self.name, self.kind.name.to_lowercase())
    }
}

impl std::fmt::Display for Workload {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}/{}", self.kind.name.to_lowercase(), self.name)
    }
}

/// One run of the command.
struct Run<'a> {
    namespace: Namespace<'a>,
    workload: &'a Workload,
}

fn print_yaml(object: &Value) {
    format!("---\n{}", write_yaml(object)).lines().for_each(say);
}

fn refusal(text: impl Into<String>) -> PluginError {
    PluginError::NotAdopted(text.into())
}

pub(super) async fn adopt(client: &Client, namespace: &str, how: &Adopt) -> Result<(), PluginError> {
    let timeout = if how.timeout.is_zero() { Duration::MAX } else { how.timeout };
    let run = Run { namespace: Namespace { client, name: namespace, timeout }, workload: &how.workload };
    tokio::select! {
        done = run.execute(how) => done,
        _ = tokio::signal::ctrl_c() => Err(refusal(
            "interrupted, and the program may be stopped: run the command again to go on, or with --undo to go back",
        )),
    }
}

impl Run<'_> {
    async fn execute(&self, how: &Adopt) -> Result<(), PluginError> {
        let workload = self.workload;
        let Some(record) = Record::read(self).await? else {
            if how.undo || how.manifests {
                return Err(refusal(format!(
                    "the namespace {} has no adopted {workload}, so there is nothing to undo or print. If it was deleted, see \"Go back \
                     manually\" in docs/guides/adopt.md",
                    self.namespace.name
                )));
            }
            return self.begin(how).await;
        };
        if how.manifests {
            return self.print_manifests(&record).await;
        }
        let cluster = &record.cluster;
        if how.undo {
            say(&format!(
                "The plan: give {workload} the current files, start it, and delete the RaftCluster {cluster}."
            ));
            self.ask(how, cluster).await?;
            return back::go(self, record).await;
        }
        if how.dry_run {
            return Err(refusal(format!(
                "the adoption of {workload} by the RaftCluster {cluster} has begun: leave out --dry-run"
            )));
        }
        // The plan is not recorded in full before the RaftCluster exists.
        let is_void = match record.stage {
            Stage::Preparing => record.live_cluster(self).await?.is_none(),
            Stage::Leaving { .. } => true,
            Stage::Stopping | Stage::Adopted => false,
        };
        if is_void {
            say("Cleaning up after an earlier attempt");
            back::go(self, record).await?;
            return self.begin(how).await;
        }
        say(&format!("Going on with the earlier plan, for the RaftCluster {cluster}"));
        self.or_back(forward::go(self, record).await).await
    }

    async fn begin(&self, how: &Adopt) -> Result<(), PluginError> {
        let (mut source, objects) = (self.live_workload().await?, self.namespace.objects().await?);
        let pod = plan::running_pod(self.workload, &source, &objects).map_err(refusal)?.clone();
        let digest = changes::digest(&source);
        for container in adoption::without_command(&how.choices, &source).map_err(refusal)? {
            let words = entrypoint::find(self, &source, &pod, &container).await?;
            plan::set_command(&mut source, text(&container, "/name"), &words);
        }
        let plan = Plan::new(&how.choices, self.workload, (source, &pod), objects).map_err(refusal)?;
        let class = text(&plan.cluster, "/spec/storage/storageClassName");
        if !class.is_empty() && !self.namespace.may_have_class(class).await {
            return Err(refusal(format!(
                "there is no StorageClass {class}: pass one of `kubectl get storageclass` as --storage-class"
            )));
        }
        self.namespace.try_create(namespace::CLUSTER, &plan.cluster).await?;
        plan.describe(self.workload).lines().for_each(say);
        if how.dry_run {
            print_yaml(&plan.cluster);
            return Ok(());
        }
        self.ask(how, &plan.record.cluster).await?;
        let record = Record { digest, ..plan.record }.create(self).await?;
        let done = async {
            forward::prepare(self, &record, &plan.cluster).await?;
            forward::go(self, record).await
        };
        self.or_back(done.await).await
    }

    async fn print_manifests(&self, record: &Record) -> Result<(), PluginError> {
        if record.stage != Stage::Adopted {
            return Err(refusal(format!(
                "the adoption of {} is unfinished: run the command without --manifests",
                self.workload
            )));
        }
        let mut objects = vec![record.needed_cluster(self).await?];
        for service in record.services.iter().filter(|service| !service.is_main) {
            objects.extend(self.namespace.get(namespace::SERVICE, service.name()).await?);
        }
        for mut object in objects.iter().map(changes::manifest) {
            for pointer in [&fields::annotation(changes::LAST_APPLIED), "/spec/clusterIP", "/spec/clusterIPs"]
            {
                fields::set(&mut object, pointer, Value::Null);
            }
            print_yaml(&object);
        }
        Ok(())
    }

    async fn ask(&self, how: &Adopt, cluster: &str) -> Result<(), PluginError> {
        let is_confirmed = how.yes || question::is_confirmed(cluster).await;
        is_confirmed
            .then_some(())
            .ok_or_else(|| refusal(format!("nothing was changed: type {cluster}, or pass --yes")))
    }

    /// Goes back after a failure.
    async fn or_back(&self, done: Result<(), PluginError>) -> Result<(), PluginError> {
        let Err(error) = done else { return Ok(()) };
        let cause = error_chain(&error);
        let went_back = async {
            let Some(record) = Record::read(self).await?.filter(|it| it.stage != Stage::Adopted) else {
                return Ok(false);
            };
            say(&format!("Going back, because {cause}"));
            back::go(self, record).await.map(|()| true)
        };
        Err(refusal(match went_back.await {
            Ok(true) => format!("{} runs as before, because {cause}", self.workload),
            Ok(false) => format!("{cause}: run the command again"),
            Err(error) => format!(
                "{cause}. Going back is unfinished too, and the program may be stopped: run the command with --undo. It ended because {}",
                error_chain(&error)
            ),
        }))
    }

    async fn live_workload(&self) -> Result<Value, PluginError> {
        let found = self.namespace.get(self.workload.kind, &self.workload.name).await?;
        found.ok_or_else(|| {
            refusal(format!(
                "the namespace {} has no {}: check the name and -n",
                self.namespace.name, self.workload
            ))
        })
    }
}
