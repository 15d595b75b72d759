//! RabbitMQ names its directory after its node. One broker takes that name from its host, and one from the downward API, as charts do.

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::{Value, json};

use super::network::probe::Client;
use super::singleton::active_pod;
use super::singleton_adopt::{adopt, succeed};
use crate::kubectl::Kubectl;
use crate::subject::{CHANGE, Subject};
use crate::{Outcome, World, seen};

/// Half of them are published before the adoption.
const MESSAGES: usize = 200;
/// A shell function that posts JSON to the management API at `$0`, as the user `guest`.
const POST: &str = r#"post() {
    /busybox timeout 30 /busybox wget -qO- --header 'Authorization: Basic Z3Vlc3Q6Z3Vlc3Q=' --header 'Content-Type: application/json' \
        --post-data "$2" "http://$0:15672/api/$1"
}"#;
/// The API responds once the broker has confirmed the message.
const PUBLISH: &str = r#"for n in $(/busybox seq "$1" "$2"); do
    post exchanges/%2F/amq.default/publish '{"properties":{"delivery_mode":2},"routing_key":"jobs","payload":"'$n'","payload_encoding":"string"}'
done"#;

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    // Only the test cluster has the image.
    world.audit_log()?;
    let client = Client { kubectl, pod: "client" };
    client.start().await?;
    let field =
        |name: &str, path: &str| json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}});
    let long_name = json!([
        field("POD", "metadata.name"),
        field("NAMESPACE", "metadata.namespace"),
        {"name": "RABBITMQ_USE_LONGNAME", "value": "true"},
        {"name": "RABBITMQ_NODENAME", "value": "rabbit@$(POD).chart-pods.$(NAMESPACE).svc.cluster.local"},
    ]);
    tokio::try_join!(
        keeps_messages(world, client, "plain", json!([])),
        keeps_messages(world, client, "chart", long_name)
    )?;
    Ok(Outcome { acknowledged: 2 * MESSAGES, ..Outcome::default() })
}

async fn keeps_messages(world: &World, client: Client<'_>, name: &str, env: Value) -> Result<()> {
    let (kubectl, set) = (client.kubectl, format!("statefulset/{name}"));
    kubectl.apply(&manifests(name, &env).to_string()).await?;
    let queue = json!({"queues": [{"name": "jobs", "vhost": "/", "durable": true, "auto_delete": false, "arguments": {}}]});
    post(client, name, "definitions", &queue).await?;
    publish(client, name, 1, MESSAGES / 2).await?;

    kubectl.run(&["rollout", "status", &set]).await?;
    let accept = format!("--accept-service {name}-pods");
    let refused = adopt(world, kubectl, &[&set, "--", "rabbitmq-server"]).output().await?;
    let said = String::from_utf8_lossy(&refused.stderr);
    ensure!(!refused.status.success() && said.contains(&accept), "{said}");
    succeed(world, kubectl, &[&set, &accept.replace(' ', "="), "--", "rabbitmq-server"]).await?;
    has_messages(client, name, MESSAGES / 2).await?;
    seen(&format!("{name}: the adoption keeps the messages"));

    let cluster = Subject { kubectl: kubectl.clone(), name: format!("{name}-ha") };
    let first = active_pod(&cluster).await?;
    publish(client, name, MESSAGES / 2 + 1, MESSAGES).await?;
    kubectl.run(&["exec", &first, "--", "sh", "-c", "kill -KILL $(cat /data/mnesia/*.pid)"]).await?;
    let second = wait::until_ok("a failover", CHANGE, async || {
        let pod = active_pod(&cluster).await?;
        ensure!(pod != first, "the program is still in {pod}");
        Ok(pod)
    })
    .await?;
    has_messages(client, name, MESSAGES).await?;
    let address = kubectl.run(&["get", "pod", &second, "-o", "jsonpath={.status.podIP}"]).await?;
    has_messages(client, &address, MESSAGES).await?;
    // Erlang's tools connect to the node by its name.
    world.plugin(kubectl, &["exec", &cluster.name, "--", "rabbitmq-diagnostics", "ping"]).await?;
    seen(&format!(
        "{name}: the standby has every confirmed message, also at its pod's IP, and its node's name resolves"
    ));
    if name == "plain" {
        cluster.patch(&json!({"singleton": {"hostname": ""}})).await?;
        wait::until_ok("a standby that stays out of the election", CHANGE, async || {
            let files = cluster.status().await?.singleton.and_then(|singleton| singleton.files);
            let unfit = files.unwrap_or_default().unfit;
            ensure!(unfit.iter().any(|it| it.message.contains("singleton.hostname")), "{unfit:?}");
            Ok(())
        })
        .await?;
        has_messages(client, name, MESSAGES).await?;
        seen("a pod with another host name is refused with the remedy, and the broker goes on");
    }
    Ok(())
}

fn manifests(name: &str, env: &Value) -> Value {
    let labels = json!({"app": name});
    let service = |name: &str, ip: &str| {
        let spec = json!({"clusterIP": ip, "selector": labels, "ports": [{"name": "http", "port": 15672}]});
        json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec})
    };
    let headless = format!("{name}-pods");
    let pod = json!({
        "securityContext": {"runAsNonRoot": true, "fsGroup": 1000, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [{
            "name": "rabbitmq", "image": "localhost/outrigger-test/rabbitmq:1", "env": env,
            "ports": [{"name": "http", "containerPort": 15672}],
            "readinessProbe": {"tcpSocket": {"port": "http"}, "periodSeconds": 1},
            "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
            "volumeMounts": [{"name": "data", "mountPath": "/data"}],
        }],
    });
    let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "100Mi"}}});
    let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name}, "spec": {
        "serviceName": headless, "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
    }});
    json!({"apiVersion": "v1", "kind": "List", "items": [service(name, ""), service(&headless, "None"), set]})
}

/// Repeats the request until it is answered.
async fn post(client: Client<'_>, host: &str, path: &str, body: &Value) -> Result<String> {
    let (script, body) = (format!("{POST}\npost \"$@\""), body.to_string());
    wait::until_ok(&format!("{path} at {host}"), CHANGE, async || {
        client.busybox(&["sh", "-c", &script, host, path, &body]).await
    })
    .await
}

async fn publish(client: Client<'_>, host: &str, first: usize, last: usize) -> Result<()> {
    let script = format!("{POST}\n{PUBLISH}");
    let said = client.busybox(&["sh", "-c", &script, host, &first.to_string(), &last.to_string()]).await?;
    ensure!(said.matches(r#"{"routed":true}"#).count() == last - first + 1, "{host} has responded {said}");
    Ok(())
}

/// Reads the queue without removing anything.
async fn has_messages(client: Client<'_>, host: &str, count: usize) -> Result<()> {
    let request = json!({"count": 2 * MESSAGES, "ackmode": "ack_requeue_true", "encoding": "auto"});
    let messages: Vec<Value> =
        serde_json::from_str(&post(client, host, "queues/%2F/jobs/get", &request).await?)?;
    let number = |message: &Value| message.get("payload")?.as_str()?.parse::<usize>().ok();
    let found: Vec<usize> =
        messages.iter().map(number).collect::<Option<_>>().context("a payload is no number")?;
    ensure!(found.iter().copied().eq(1..=count), "{host} has the messages {found:?}, not 1 to {count}");
    Ok(())
}
