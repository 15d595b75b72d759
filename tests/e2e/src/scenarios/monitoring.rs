//! The chart's monitors, alerts and dashboard, with a real Prometheus.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::singleton::HTTPD_IMAGE;
use crate::kubectl::Kubectl;
use crate::prometheus::{Prometheus, Rendered, items};
use crate::subject::Subject;
use crate::writer::Writer;
use crate::{Outcome, World, seen};

const NAME: &str = "watched";
const SINGLETON: &str = "with-files";
/// The recording rule that has a series only for a hibernated cluster.
const HIBERNATED: &str = "outrigger:hibernated";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let rendered = Rendered::new(&world.chart, kubectl.namespace()).await?;
    let prometheus = Prometheus::start(&rendered).await?;
    let cluster = create(kubectl).await?;
    let writer = Writer::start(cluster.service().await?)?;
    world.plugin(kubectl, &["backup", NAME, "--wait"]).await?;
    for (pool, members) in [("voters", 3), ("learners", 1)] {
        prometheus
            .until_found(&format!(r#"sum(up{{raftcluster="{NAME}", pool="{pool}"}}) == {members}"#))
            .await?;
    }
    let learners = prometheus.until_found("outrigger_peer_is_learner == 1").await?;
    ensure!(
        learners.iter().all(|series| series.get("peer").is_some_and(|peer| peer == "watched-learners-0")),
        "{learners:?}"
    );
    seen("the PodMonitors find three voters and a learner, whose sidecars are init containers");
    let singleton = create_singleton(kubectl).await?;
    let queries = dashboard_has_data(&prometheus, &rendered.dashboard, kubectl.namespace()).await?;
    let selectors = rules_have_series(&prometheus, &rendered.rules).await?;
    kubectl.run(&["delete", "raftcluster", &singleton.name]).await?;
    let found =
        format!("{queries} queries of the dashboard and {selectors} selectors of the rules find series");
    seen(&found);
    let mut outcome = Outcome::of(writer.finish().await?);
    let alerts = format!(r#"ALERTS{{namespace="{}"}}"#, kubectl.namespace());
    // A warning about slow fsync is correct on a busy machine.
    prometheus.until_gone(&format!(r#"{alerts} and ALERTS{{severity="critical"}}"#)).await?;
    outcome.notes = vec![found, lose_quorum(&prometheus, &cluster).await?];

    cluster.patch(&json!({"hibernated": true})).await?;
    prometheus.until_found(&format!(r#"{HIBERNATED}{{name="{NAME}", raftcluster="{NAME}"}}"#)).await?;
    prometheus.until_gone(&alerts).await?;
    seen("no alert is pending or firing for the hibernated cluster");
    let rules = prometheus.get("/api/v1/rules").await?;
    for rule in rules_of(rules.get("data").context("the response has no data")?) {
        ensure!(
            rule.get("health").is_some_and(|health| health == "ok"),
            "a rule cannot be evaluated: {rule}"
        );
    }
    Ok(outcome)
}

/// A cluster that uses every feature that has a panel or an alert, except a singleton's files.
async fn create(kubectl: &Kubectl) -> Result<Subject> {
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    });
    kubectl.apply(&claim.to_string()).await?;
    let backup = json!({"to": {"persistentVolumeClaim": {"claimName": "backups"}}, "continuous": {}});
    let spec = json!({
        "learners": 1, "tls": {"mode": "Permissive"}, "backup": backup, "leaderService": {"ports": [{"port": 2379}]},
    });
    Subject::create(kubectl, NAME, &spec).await
}

/// The metrics of a singleton's files exist only while a cluster has such files, and the lag only while it has a standby.
async fn create_singleton(kubectl: &Kubectl) -> Result<Subject> {
    let container = json!({
        "name": "app", "image": HTTPD_IMAGE, "imagePullPolicy": "Never",
        "command": ["/busybox", "sh", "-c", "echo up >/data/index.html && exec /busybox httpd -f -p 8080 -h /data"],
        "ports": [{"name": "http", "containerPort": 8080}],
        // A quantile of the waits needs some output.
        "readinessProbe": {"httpGet": {"path": "/", "port": "http"}, "periodSeconds": 2},
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    });
    let spec = json!({
        "replicas": 2, "arbiter": {},
        "singleton": {"container": "app", "files": {"volume": "data"}},
        "template": {"spec": {"containers": [container], "volumes": [{"name": "data", "emptyDir": {}}]}},
    });
    Subject::create(kubectl, SINGLETON, &spec).await
}

/// Runs the queries of all variables and panels, and returns their number.
async fn dashboard_has_data(prometheus: &Prometheus, dashboard: &Value, namespace: &str) -> Result<usize> {
    let variables = items(dashboard.pointer("/templating/list")).filter_map(|variable| {
        let arguments = variable.get("query")?.as_str()?.strip_prefix("label_values(")?.strip_suffix(')')?;
        let (selector, label) = arguments.rsplit_once(", ")?;
        Some((selector, vec![label]))
    });
    let targets = items(dashboard.get("panels")).flat_map(|panel| items(panel.get("targets")));
    let mut queries: Vec<_> = variables.collect();
    for target in targets {
        let text = |key: &str| {
            target.get(key).and_then(Value::as_str).with_context(|| format!("{target} lacks {key}"))
        };
        let labels = text("legendFormat")?.split("{{").skip(1).filter_map(|rest| rest.split("}}").next());
        queries.push((text("expr")?, labels.collect()));
    }
    ensure!(queries.len() > 20, "only {} queries were read", queries.len());
    for (query, labels) in &queries {
        let query = query
            .replace("$namespace", namespace)
            .replace("$raftcluster", if query.contains("outrigger_singleton_") { SINGLETON } else { NAME })
            .replace("$__rate_interval", "1m");
        for series in prometheus.until_found(&query).await? {
            ensure!(
                labels.iter().all(|label| series.contains_key(*label)),
                "{query} returns {series:?}, without {labels:?}"
            );
        }
    }
    Ok(queries.len())
}

/// Checks that each selector in the rules matches a series, and returns their number.
async fn rules_have_series(prometheus: &Prometheus, rules: &Value) -> Result<usize> {
    let expressions = rules_of(rules).filter_map(|rule| rule.get("expr")?.as_str());
    let all: BTreeSet<_> =
        expressions.flat_map(selectors).filter(|selector| *selector != HIBERNATED).collect();
    ensure!(all.len() > 20, "only {} selectors were read", all.len());
    for selector in &all {
        // A healthy cluster lacks most conditions and reasons. The test `documents` checks their spelling.
        let labels: Vec<_> = ["condition", "reason"]
            .into_iter()
            .filter(|label| selector.contains(&format!("{label}=")))
            .collect();
        let metric = selector.split('{').next().filter(|_| !labels.is_empty());
        for series in prometheus.until_found(metric.unwrap_or(selector)).await? {
            ensure!(
                labels.iter().all(|label| series.contains_key(*label)),
                "{selector} does not fit {series:?}"
            );
        }
    }
    Ok(all.len())
}

fn rules_of(file: &Value) -> impl Iterator<Item = &Value> {
    items(file.get("groups")).flat_map(|group| items(group.get("rules")))
}

/// The vector selectors of an expression: names with label matchers, and our own metrics without.
fn selectors(mut expression: &str) -> Vec<&str> {
    let is_name = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '_' | ':');
    let mut found = Vec::new();
    while !expression.is_empty() {
        expression = expression.trim_start_matches(|letter| !is_name(letter));
        let after = expression.trim_start_matches(is_name);
        let matchers = after.strip_prefix('{').and_then(|inside| inside.split_once('}'));
        let rest = matchers.map_or(after, |(_, rest)| rest);
        if matchers.is_some() || expression.starts_with("outrigger") {
            found.extend(expression.strip_suffix(rest));
        }
        expression = rest;
    }
    found
}

/// Takes two voters down until the alert fires, and brings them back. One voter and the learner keep running.
async fn lose_quorum(prometheus: &Prometheus, cluster: &Subject) -> Result<String> {
    let kubectl = &cluster.kubectl;
    let alert = |name: &str, more: &str| {
        format!(r#"ALERTS{{namespace="{}", alertname="{name}", {more}}}"#, kubectl.namespace())
    };
    // The quota keeps the StatefulSet from recreating the pods.
    kubectl.run(&["create", "quota", "no-pods", "--hard=pods=0"]).await?;
    kubectl.run(&["delete", "pod", "watched-0", "watched-1"]).await?;
    let lost = Instant::now();
    prometheus.until_found(&alert("OutriggerQuorumLost", r#"alertstate="firing""#)).await?;
    let note = format!("OutriggerQuorumLost fired {} s after two voters stopped", lost.elapsed().as_secs());
    seen(&note);
    let leaderless = prometheus.until_found(&alert("OutriggerMemberWithoutLeader", "")).await?;
    ensure!(
        leaderless.iter().all(|series| series.get("pod").is_some_and(|pod| pod == "watched-2")),
        "{leaderless:?}"
    );
    kubectl.run(&["delete", "quota", "no-pods"]).await?;
    // Any update ends the StatefulSet controller's backoff.
    kubectl.run(&["annotate", "statefulset", NAME, "example.com/retry=now"]).await?;
    cluster.ready().await?;
    // A restart of the operator would end the alert too, but would not give this series.
    prometheus
        .until_found(&format!(
            r#"outrigger_operator_condition{{name="{NAME}", condition="QuorumLost"}} == 0"#
        ))
        .await?;
    prometheus.until_gone(&alert("OutriggerQuorumLost", "")).await?;
    seen("the voters are back, and the alert has ended");
    Ok(note)
}
