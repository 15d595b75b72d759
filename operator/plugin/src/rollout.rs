//! `kubectl outrigger rollout`: what `kubectl rollout` does for a Deployment.
//!
//! The history is that of the StatefulSet. Its controller copies the annotation with `spec.template` to each ControllerRevision.

use std::io;
use std::time::Duration;

use clap::{ArgAction, Args, Subcommand};
use k8s_openapi::api::apps::v1::ControllerRevision;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ApiResource, DynamicObject, ListParams, Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt as _};
use outrigger_resources::cluster::build::{CLUSTER_LABEL, TEMPLATE_ANNOTATION, stateful_set_name};
use outrigger_resources::cluster::ids::ClusterName;
use outrigger_resources::crd::RaftCluster;
use outrigger_resources::crd::conditions::{READY, RECONCILING, STALLED};
use outrigger_resources::output;
use outrigger_text::printable;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::cluster_reader::{ClusterReader, api_error};
use super::errors::PluginError;
use super::shared_args::{duration, name};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The operator's writes of the status conflict with a replacement.
const UNDO_ATTEMPTS: usize = 10;

/// `kubectl outrigger rollout`.
#[derive(Args, Debug)]
pub(super) struct Rollout {
    #[command(subcommand)]
    verb: RolloutVerb,
}

#[derive(Subcommand, Debug)]
enum RolloutVerb {
    /// Wait until the current spec is rolled out. Fails if the cluster is Stalled, as after a version that has failed.
    Status {
        /// The RaftCluster.
        #[arg(value_parser = name)]
        name: String,
        /// With false, print the progress once and succeed.
        #[arg(short, long, value_name = "BOOL", default_value_t = true, action = ArgAction::Set)]
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        watch: bool,
        /// Fail after this time; 0 for never.
        #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration)]
        timeout: Duration,
    },
    /// Recreate the pods one at a time.
    Restart {
        /// The RaftCluster.
        #[arg(value_parser = name)]
        name: String,
    },
    /// List the recent values of spec.template, with their images.
    History {
        /// The RaftCluster.
        #[arg(value_parser = name)]
        name: String,
    },
    /// Return to the previous spec.template. The data stays as it is.
    Undo {
        /// The RaftCluster.
        #[arg(value_parser = name)]
        name: String,
        /// Return to this revision of `rollout history` instead.
        #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
        to_revision: i64,
    },
}

impl Rollout {
    /// The RaftCluster.
    pub(super) fn name(&self) -> &str {
        let (RolloutVerb::Status { name, .. }
        | RolloutVerb::Restart { name }
        | RolloutVerb::History { name }
        | RolloutVerb::Undo { name, .. }) = &self.verb;
        name
    }
}

pub(super) async fn rollout(reader: &ClusterReader<'_>, how: &Rollout) -> Result<(), PluginError> {
    let cluster = reader.cluster().await?;
    let resource = ApiResource::erase::<RaftCluster>(&());
    // A typed object would drop the fields of a newer CRD.
    let api = Api::<DynamicObject>::namespaced_with(reader.client.clone(), reader.namespace, &resource);
    let failed = api_error(|| format!("changing RaftCluster {}/{}", reader.namespace, reader.name));
    let done = match how.verb {
        RolloutVerb::Status { watch, timeout, .. } => return status(reader, cluster, watch, timeout).await,
        RolloutVerb::History { .. } => {
            say("REVISION  IMAGES");
            history(reader)
                .await?
                .iter()
                .for_each(|(number, it)| say(&format!("{number:<10}{}", images(it))));
            return Ok(());
        }
        RolloutVerb::Restart { .. } => {
            let annotations = json!({"kubectl.kubernetes.io/restartedAt": Timestamp::now().to_string()});
            let patch = json!({"spec": {"template": {"metadata": {"annotations": annotations}}}});
            api.patch(reader.name, &PatchParams::default(), &Patch::Merge(patch)).await.map_err(failed)?;
            "restarted"
        }
        RolloutVerb::Undo { to_revision, .. } => {
            let history = history(reader).await?;
            let template = earlier(&history, &cluster.spec.template, to_revision)
                .ok_or_else(|| PluginError::NoRevision(reader.name.to_owned()))?;
            replace_template(&api, &cluster, template).await.map_err(failed)?;
            "rolled back"
        }
    };
    say(&format!("raftcluster.outrigger.dev/{} {done}", reader.name));
    Ok(())
}

pub(super) fn say(line: &str) {
    // A closed pipe (`| head`) is no error.
    output::line(&mut io::stdout(), &printable(line)).ok();
}

#[derive(Debug, PartialEq, Eq)]
enum Progress {
    Done,
    Waiting(String),
    Stalled(String),
}

fn progress(cluster: &RaftCluster) -> Progress {
    let current = cluster.status.as_ref().filter(|it| it.observed_generation >= cluster.metadata.generation);
    let Some(status) = current else {
        return Progress::Waiting("the operator has not read the spec yet".to_owned());
    };
    let find = |kind: &str| status.conditions.iter().find(|condition| condition.type_ == kind);
    let holding = |kind: &str| find(kind).filter(|condition| condition.status == "True");
    match (holding(STALLED), holding(RECONCILING), holding(READY)) {
        (Some(stalled), _, _) => Progress::Stalled(stalled.message.clone()),
        (None, None, Some(_)) => Progress::Done,
        (None, reconciling, _) => {
            Progress::Waiting(reconciling.or(find(READY)).map(|it| it.message.clone()).unwrap_or_default())
        }
    }
}

async fn status(
    reader: &ClusterReader<'_>,
    mut cluster: RaftCluster,
    watches: bool,
    timeout: Duration,
) -> Result<(), PluginError> {
    let (began, mut last) = (Instant::now(), None);
    let unfinished = |why: String| PluginError::NotRolledOut { name: reader.name.to_owned(), why };
    loop {
        let awaited = match progress(&cluster) {
            Progress::Done => break,
            Progress::Stalled(why) => return Err(unfinished(why)),
            Progress::Waiting(awaited) => awaited,
        };
        if last.as_ref() != Some(&awaited) {
            say(&format!("Waiting for the rollout to finish: {awaited}"));
        }
        if !watches {
            return Ok(());
        }
        if !timeout.is_zero() && began.elapsed() >= timeout {
            return Err(unfinished(format!("timed out after {timeout:?}: {awaited}")));
        }
        last = Some(awaited);
        sleep(POLL_INTERVAL).await;
        cluster = reader.cluster().await?;
    }
    say(&format!("raftcluster \"{}\" successfully rolled out", reader.name));
    Ok(())
}

/// The StatefulSet's revisions with their `spec.template`, oldest first. It is null in those that do not record it.
async fn history(reader: &ClusterReader<'_>) -> Result<Vec<(i64, Value)>, PluginError> {
    let api: Api<ControllerRevision> = Api::namespaced(reader.client.clone(), reader.namespace);
    let listed = api.list(&ListParams::default().labels(&format!("{CLUSTER_LABEL}={}", reader.name))).await;
    let listed =
        listed.map_err(api_error(|| format!("listing the ControllerRevisions of {}", reader.name)))?;
    let set = stateful_set_name(&ClusterName(reader.name.to_owned()));
    let own = listed.items.iter().filter(|it| it.owner_references().iter().any(|owner| owner.name == set));
    let template =
        |it: &ControllerRevision| serde_json::from_str(it.annotations().get(TEMPLATE_ANNOTATION)?).ok();
    let mut history = Vec::from_iter(own.map(|it| (it.revision, template(it).unwrap_or(Value::Null))));
    history.sort_by_key(|(number, _)| *number);
    Ok(history)
}

fn images(template: &Value) -> String {
    if template.is_null() {
        return "<not recorded>".to_owned();
    }
    let containers = template.pointer("/spec/containers").and_then(Value::as_array).into_iter().flatten();
    Vec::from_iter(containers.filter_map(|container| container.get("image")?.as_str())).join(",")
}

/// The template of revision `number`. For 0 it is the latest that differs from the current one, because a new sidecar makes a revision too.
fn earlier<'a>(history: &'a [(i64, Value)], current: &Value, number: i64) -> Option<&'a Value> {
    let found = history
        .iter()
        .rfind(|(its, template)| if number == 0 { template != current } else { *its == number });
    found.map(|(_, template)| template).filter(|template| !template.is_null())
}

/// Fails with a conflict if somebody has changed the spec since `seen` was read.
async fn replace_template(
    api: &Api<DynamicObject>,
    seen: &RaftCluster,
    template: &Value,
) -> kube::Result<()> {
    for attempt in 1.. {
        let mut object = api.get(&seen.name_any()).await?;
        if object.metadata.generation != seen.metadata.generation {
            object.metadata.resource_version = seen.resource_version();
        }
        if let Some(Value::Object(spec)) = object.data.get_mut("spec") {
            spec.insert("template".to_owned(), template.clone());
        }
        match api.replace(&seen.name_any(), &PostParams::default(), &object).await {
            Err(kube::Error::Api(status)) if status.code == 409 && attempt < UNDO_ATTEMPTS => {}
            replaced => return replaced.map(drop),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_status_of_the_current_spec_ends_the_wait() {
        let of = |observed: i64, holding: &[&str]| {
            let conditions = [READY, RECONCILING, STALLED].map(|kind| {
                let status = if holding.contains(&kind) { "True" } else { "False" };
                json!({"type": kind, "status": status, "reason": "R", "message": kind, "lastTransitionTime": "2027-01-01T00:00:00Z"})
            });
            let status = json!({"observedGeneration": observed, "conditions": conditions});
            let cluster = json!({
                "apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster",
                "metadata": {"name": "web", "generation": 2}, "spec": {}, "status": status,
            });
            progress(&serde_json::from_value(cluster).unwrap())
        };
        assert_eq!(of(2, &[READY]), Progress::Done);
        assert_eq!(of(2, &[READY, STALLED]), Progress::Stalled(STALLED.to_owned()));
        assert_eq!(of(2, &[READY, RECONCILING]), Progress::Waiting(RECONCILING.to_owned()));
        assert_eq!(of(2, &[]), Progress::Waiting(READY.to_owned()));
        assert!(matches!([of(1, &[READY]), of(1, &[STALLED])], [Progress::Waiting(_), Progress::Waiting(_)]));
    }

    #[test]
    fn an_undo_skips_revisions_of_the_sidecar_but_none_that_is_unknown() {
        let history = [(1, json!("a")), (2, Value::Null), (3, json!("b")), (4, json!("c")), (5, json!("c"))];
        assert_eq!(earlier(&history, &json!("c"), 0), Some(&json!("b")));
        assert_eq!(earlier(&history, &json!("invalid"), 0), Some(&json!("c")));
        assert_eq!(earlier(&history, &json!("c"), 1), Some(&json!("a")));
        assert_eq!(earlier(&history[..3], &json!("b"), 0), None);
        assert_eq!([earlier(&history, &json!("c"), 2), earlier(&history, &json!("c"), 9)], [None, None]);
    }
}
