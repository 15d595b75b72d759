//! Reads the logs of a report's containers, including the previous instance of each that has restarted.

use std::time::Duration;

use futures::{AsyncReadExt as _, StreamExt as _, stream};
use k8s_openapi::api::core::v1::Pod;
use kube::api::LogParams;
use kube::{Api, ResourceExt as _};
use tokio::time::timeout;

use super::archive::Part;
use super::objects::{Objects, Origin};
use super::redact::Program;
use crate::args::Report;
use crate::cluster_reader::ClusterReader;
use crate::errors::words;

const CONCURRENT_READS: usize = 8;
/// The kubelet of a lost node never responds.
const DEADLINE: Duration = Duration::from_secs(20);

/// The log of one instance of a container.
#[derive(Debug)]
struct Log<'a> {
    pod: &'a Pod,
    container: &'a str,
    is_previous: bool,
    origin: Origin,
}

pub(super) async fn read(reader: &ClusterReader<'_>, objects: &Objects, how: &Report) -> Vec<Part> {
    let pods = [Origin::Members, Origin::Jobs, Origin::Operator].map(|origin| (origin, objects.pods(origin)));
    let logs = pods
        .iter()
        .flat_map(|(origin, pods)| pods.iter().flat_map(|pod| logs_of(pod, *origin, how.application_logs)));
    let parts = stream::iter(logs).map(|log| async move {
        let late = || format!("no response within {} s; is the pod's node reachable?", DEADLINE.as_secs());
        let text = timeout(DEADLINE, fetch(reader, &log, how.tail)).await.unwrap_or_else(|_| Err(late()));
        let (directory, text) = match log.origin {
            Origin::Operator => {
                ("operator/logs", text.map(|text| without_other_namespaces(&text, reader.namespace)))
            }
            Origin::Members | Origin::Jobs => ("logs", text.map(|text| without_audit(&text))),
        };
        let suffix = if log.is_previous { ".previous" } else { "" };
        Part::new(format!("{directory}/{}/{}{suffix}.log", log.pod.name_any(), log.container), text)
    });
    parts.buffer_unordered(CONCURRENT_READS).collect().await
}

/// The audit log names keys, which a report must not contain.
fn without_audit(log: &str) -> String {
    log.split_inclusive('\n').filter(|line| !line.contains(r#"{"audit":"#)).collect()
}

fn logs_of(pod: &Pod, origin: Origin, with_application: bool) -> Vec<Log<'_>> {
    let containers =
        pod.spec.iter().flat_map(|spec| spec.init_containers.iter().flatten().chain(&spec.containers));
    let statuses = || {
        let lists = pod
            .status
            .iter()
            .flat_map(|status| [&status.init_container_statuses, &status.container_statuses]);
        lists.flatten().flatten()
    };
    let mut logs = Vec::new();
    for container in containers.map(|container| container.name.as_str()) {
        if origin.programs()(container) == Program::Other && !(with_application && origin == Origin::Members)
        {
            continue;
        }
        logs.push(Log { pod, container, is_previous: false, origin });
        let last =
            statuses().find(|status| status.name == container).and_then(|status| status.last_state.as_ref());
        if last.is_some_and(|last| last.terminated.is_some()) {
            logs.push(Log { pod, container, is_previous: true, origin });
        }
    }
    logs
}

async fn fetch(reader: &ClusterReader<'_>, log: &Log<'_>, tail: u32) -> Result<String, String> {
    // The API server responds with an empty log then.
    if log.pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_none()) {
        return Err("the pod is not scheduled".to_owned());
    }
    let api: Api<Pod> = Api::namespaced(reader.client.clone(), &log.pod.namespace().unwrap_or_default());
    let params = LogParams {
        container: Some(log.container.to_owned()),
        previous: log.is_previous,
        tail_lines: Some(tail.into()),
        ..LogParams::default()
    };
    // `Api::logs` rejects a log that is not UTF-8.
    let stream = api.log_stream(&log.pod.name_any(), &params).await.map_err(|error| words(&error))?;
    let mut bytes = Vec::new();
    std::pin::pin!(stream).read_to_end(&mut bytes).await.map_err(|error| error.to_string())?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Drops the operator's lines about other namespaces, which may belong to other tenants.
fn without_other_namespaces(log: &str, namespace: &str) -> String {
    log.split_inclusive('\n')
        .filter(|line| namespace_of(line).is_none_or(|named| named == namespace))
        .collect()
}

/// The namespace in the field `namespace`, or in the field `object` (`KIND NAMESPACE/NAME`), in both log formats.
fn namespace_of(line: &str) -> Option<&str> {
    let field = |name: &str| {
        let (_, rest) =
            line.split_once(&format!(r#""{name}":"#)).or_else(|| line.split_once(&format!(" {name}=")))?;
        rest.trim_start_matches('"').split('"').next()
    };
    let of_object = || Some(field("object")?.split_once(' ')?.1.split_once('/')?.0);
    field("namespace").and_then(|value| value.split_whitespace().next()).or_else(of_object)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn audit_lines_are_left_out() {
        assert_eq!(
            without_audit("started\n12:00 {\"audit\":1,\"key\":\"k\"}\nstopped\n"),
            "started\nstopped\n"
        );
    }

    #[test]
    fn application_logs_are_read_only_on_request_and_previous_ones_after_a_restart() {
        let restarted = json!({
            "name": "outrigger-sidecar", "image": "", "imageID": "", "ready": true, "restartCount": 1,
            "lastState": {"terminated": {"exitCode": 1}},
        });
        let pod: Pod = serde_json::from_value(json!({
            "spec": {"initContainers": [{"name": "outrigger-sidecar"}], "containers": [{"name": "operator"}]},
            "status": {"initContainerStatuses": [restarted]},
        }))
        .unwrap();
        let names = |with_application| -> Vec<_> {
            let logs = logs_of(&pod, Origin::Members, with_application);
            logs.into_iter().map(|log| (log.container, log.is_previous)).collect()
        };
        assert_eq!(names(false), [("outrigger-sidecar", false), ("outrigger-sidecar", true)]);
        assert_eq!(names(true).last(), Some(&("operator", false)));
    }

    #[test]
    fn the_operators_lines_about_other_namespaces_are_dropped() {
        let kept = "{\"fields\":{\"namespace\":\"shop\"}}\nINFO a namespace=\"shop\" name=b\nINFO a namespace=shop\nINFO stopping\n\
            INFO applied object=\"Service shop/a\"\n";
        let others = "{\"fields\":{\"namespace\":\"shop-eu\"}}\nINFO a namespace=\"bank\" name=b\nINFO a namespace=bank\n\
            {\"object\":\"Service bank/a\"}\n";
        assert_eq!(without_other_namespaces(&format!("{others}{kept}"), "shop"), kept);
    }
}
