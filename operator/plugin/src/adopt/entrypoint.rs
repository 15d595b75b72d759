//! Finds the command that the container runtime makes of an image. Kubernetes does not report it, and the running process may have
//! replaced it: a script that prepares the data usually ends with `exec`.
//!
//! Two pods of that image start on the old pod's node, and neither runs the program. The first has a variable that is too long for
//! `execve`, so the runtime's error names the executable. In the second, the sidecar's program is mounted there, and prints its arguments.

use std::path::Path;

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{ListParams, LogParams};
use outrigger_resources::cluster::build::OPERATOR_LABEL;
use outrigger_settings::files::PRINT_COMMAND_VARIABLE;
use outrigger_text::error_chain;
use regex::Regex;
use serde_json::{Value, json};

use super::{Run, helper, refusal};
use crate::cluster_reader::api_error;
use crate::convert::{items, text};
use crate::errors::PluginError;
use crate::rollout::say;

const ENDED: [&str; 2] = ["Failed", "Succeeded"];
/// The second pod's working directory, for an executable with a relative path.
const DIRECTORY: &str = "/outrigger-directory";

/// The words of the command, which end with the container's `args` as they are written.
pub(super) async fn find(
    run: &Run<'_>,
    source: &Value,
    pod: &Value,
    container: &Value,
) -> Result<Vec<String>, PluginError> {
    let image = text(container, "/image");
    say(&format!("Reading the entrypoint of {image}"));
    let found = probe(run, source, text(pod, "/spec/nodeName"), container).await;
    helper::remove(run).await?;
    found.map_err(|error| {
        refusal(format!(
            "the entrypoint of {image} is unknown ({}): set it as the container's `command`, or for the program after --, followed by the image's CMD unless the container has `args`; \
             `docker inspect --format '{{{{.Config.Entrypoint}}}} {{{{.Config.Cmd}}}}' {image}` shows them",
            error_chain(&error)
        ))
    })
}

async fn probe(
    run: &Run<'_>,
    source: &Value,
    node: &str,
    container: &Value,
) -> Result<Vec<String>, PluginError> {
    let image = sidecar_image(run).await?;
    let args = Vec::from_iter(items(container, "/args").iter().map(|word| text(word, "").replace('$', "$$")));
    // The kubelet expands this to 2.5 MiB. Linux allows 32 pages for a variable, which is at most 2 MiB.
    let long = [("A", "x".repeat(1024)), ("B", "$(A)".repeat(64)), ("C", "$(B)".repeat(40))];
    let path =
        items(container, "/env").iter().filter(|it| text(it, "/name") == "PATH" && it.get("value").is_some());
    let env = Vec::from_iter(
        path.clone().cloned().chain(long.map(|(name, value)| json!({"name": name, "value": value}))),
    );
    let fields = json!({"args": args, "env": env, "workingDir": container.get("workingDir")});
    let said = helper::last_words(
        &helper::start(run, &helper::pod(run, source, container, node, fields), &ENDED).await?,
    );
    let executable = executable(&said).ok_or_else(|| refusal(format!("the runtime says: {said}")))?;

    let mounts = json!([{"name": "scratch", "subPath": "outrigger", "mountPath": Path::new(DIRECTORY).join(executable), "readOnly": true}]);
    let env = Vec::from_iter(path.cloned().chain([json!({"name": PRINT_COMMAND_VARIABLE, "value": "1"})]));
    let fields = json!({"args": args, "env": env, "workingDir": DIRECTORY, "volumeMounts": mounts});
    let mut pod = helper::pod(run, source, container, node, fields);
    helper::install(&mut pod, &image, &[]);
    helper::start(run, &pod, &["Succeeded"]).await?;
    let pods: Api<Pod> = Api::namespaced(run.namespace.client.clone(), run.namespace.name);
    let how = LogParams { container: Some(helper::CONTAINER.to_owned()), ..LogParams::default() };
    let log = pods
        .logs(&run.workload.own_name(), &how)
        .await
        .map_err(api_error(|| "reading a pod's log".to_owned()))?;
    serde_json::from_str(&log).map_err(|_| refusal(format!("a pod has printed {log:?}")))
}

/// The path in the error of runc or crun.
pub(super) fn executable(message: &str) -> Option<&str> {
    let pattern =
        Regex::new(r"exec (?:container process )?`?([./][^\n`]*)`?: [Aa]rgument list too long").ok()?;
    Some(pattern.captures(message)?.get(1)?.as_str())
}

/// Only the operator knows it before a RaftCluster exists.
async fn sidecar_image(run: &Run<'_>) -> Result<String, PluginError> {
    let how = ListParams::default().labels(&format!("{}={}", OPERATOR_LABEL.0, OPERATOR_LABEL.1));
    let all = Api::<Deployment>::all(run.namespace.client.clone()).list(&how).await;
    let all = all.map_err(api_error(|| "finding the operator's Deployment".to_owned()))?.into_iter();
    let containers = all.filter_map(|it| it.spec?.template.spec).flat_map(|pod| pod.containers);
    let mut args = containers.flat_map(|container| container.args.unwrap_or_default());
    let image = args.find_map(|flag| flag.strip_prefix("--sidecar-image=").map(str::to_owned));
    image.ok_or_else(|| refusal("no Deployment of the operator names the sidecar's image"))
}
