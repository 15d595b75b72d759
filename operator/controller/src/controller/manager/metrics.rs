//! What Prometheus sees of the operator.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use kube::client::Body;
use outrigger_resources::backup::archive::millis;
use outrigger_resources::crd::Phase;
use outrigger_resources::crd::backup::BackupSummary;
use outrigger_resources::crd::singleton_files::FilesStatus;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use tonic::codegen::http::{Method, Request};

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByResult {
    result: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByVerb {
    verb: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByPhase {
    phase: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByCluster {
    namespace: String,
    name: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByCondition {
    namespace: String,
    name: String,
    condition: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByReason {
    namespace: String,
    name: String,
    condition: String,
    reason: String,
}

/// How a pass ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// It came to its end.
    Done,
    /// Somebody else wrote meanwhile.
    Conflict,
    /// It failed, and is tried again later.
    Failed,
}

/// The operator's metrics.
#[derive(Debug)]
pub(crate) struct Metrics {
    registry: Registry,
    reconciles: Family<ByResult, Counter>,
    seconds: Histogram,
    calls: Family<ByVerb, Counter>,
    clusters: Family<ByPhase, Gauge>,
    conditions: Family<ByCondition, Gauge>,
    /// A separate family, because a label on `conditions` would restart an alert's `for` whenever the reason changes.
    reasons: Family<ByReason, Gauge>,
    backup_seconds: Family<ByCluster, Gauge>,
    backup_bytes: Family<ByCluster, Gauge>,
    archive_start: Family<ByCluster, Gauge>,
    archive_end: Family<ByCluster, Gauge>,
    archive_lag: Family<ByCluster, Gauge>,
    pub(crate) files: FilesMetrics,
    leads: Gauge<u64, AtomicU64>,
}

/// The gauges of `status.singleton.files`.
#[derive(Debug, Default)]
pub(crate) struct FilesMetrics {
    bytes: Family<ByCluster, Gauge>,
    stored_at: Family<ByCluster, Gauge>,
    blocked: Family<ByCluster, Gauge>,
}

impl FilesMetrics {
    fn register(registry: &mut Registry) -> Self {
        let files = Self::default();
        registry.register(
            "singleton_files_size_bytes",
            "The size of a singleton's stored files",
            files.bytes.clone(),
        );
        registry.register(
            "singleton_files_last_change_timestamp_seconds",
            "When the last change of a singleton's files was stored",
            files.stored_at.clone(),
        );
        registry.register(
            "singleton_files_blocked",
            "1 while a singleton's responses or its start wait for its files",
            files.blocked.clone(),
        );
        files
    }

    /// Sets a cluster's gauges, or removes them if it has no files.
    pub(crate) fn set(&self, (namespace, name): (&str, &str), files: Option<&FilesStatus>) {
        let labels = ByCluster { namespace: namespace.to_owned(), name: name.to_owned() };
        let set = |gauges: &Family<ByCluster, Gauge>, value: Option<i64>| {
            if let Some(value) = value {
                gauges.get_or_create(&labels).set(value);
            } else {
                gauges.remove(&labels);
            }
        };
        set(&self.bytes, files.map(|files| files.bytes));
        set(&self.stored_at, files.and_then(|files| Some(files.stored_at.as_ref()?.0.as_second())));
        set(&self.blocked, files.map(|files| files.blocked.is_some().into()));
    }

    fn clear(&self) {
        [&self.bytes, &self.stored_at, &self.blocked].into_iter().for_each(Family::clear);
    }
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("outrigger_operator");
        // 1 ms … 16 s: a pass that asks a silent member takes that member's deadline.
        let seconds = Histogram::new(exponential_buckets(1e-3, 2.0, 15));
        let (reconciles, calls) = (Family::default(), Family::default());
        let (clusters, conditions, leads) = (Family::default(), Family::default(), Gauge::default());
        registry.register("reconciles", "Reconciles of one cluster, by result", reconciles.clone());
        registry.register("reconcile_seconds", "Duration of a reconcile of one cluster", seconds.clone());
        registry.register("api_calls", "Requests to the API server, by verb", calls.clone());
        registry.register("clusters", "RaftClusters, by phase", clusters.clone());
        registry.register(
            "condition",
            "A RaftCluster's conditions: 1 where one is true, 0 where it is not",
            conditions.clone(),
        );
        let reasons = Family::default();
        registry.register(
            "condition_reason",
            "1 for the current reason of a RaftCluster's condition",
            reasons.clone(),
        );
        let (backup_seconds, backup_bytes) = (Family::default(), Family::default());
        registry.register(
            "backup_last_success_timestamp_seconds",
            "When a RaftCluster's newest backup was complete",
            backup_seconds.clone(),
        );
        registry.register(
            "backup_size_bytes",
            "The size of a RaftCluster's newest backup",
            backup_bytes.clone(),
        );
        let [archive_start, archive_end, archive_lag]: [Family<ByCluster, Gauge>; 3] = Default::default();
        registry.register(
            "archive_window_start_timestamp_seconds",
            "The start of a RaftCluster's recovery window",
            archive_start.clone(),
        );
        registry.register(
            "archive_window_end_timestamp_seconds",
            "When a RaftCluster's newest archived commit was seen",
            archive_end.clone(),
        );
        registry.register(
            "archive_lag_seconds",
            "The age of the oldest commit that may be unarchived; 0 below 15 s",
            archive_lag.clone(),
        );
        registry.register("leading", "1 while this process holds the Lease", leads.clone());
        Self {
            files: FilesMetrics::register(&mut registry),
            registry,
            reconciles,
            seconds,
            calls,
            clusters,
            conditions,
            reasons,
            backup_seconds,
            backup_bytes,
            archive_start,
            archive_end,
            archive_lag,
            leads,
        }
    }
}

impl Metrics {
    pub(crate) fn passed(&self, outcome: Outcome, took: Duration) {
        let result = match outcome {
            Outcome::Done => "done",
            Outcome::Conflict => "conflict",
            Outcome::Failed => "failed",
        };
        self.reconciles.get_or_create(&ByResult { result }).inc();
        self.seconds.observe(took.as_secs_f64());
    }

    /// Counts a cluster under its new phase; `None` if it has none.
    pub(crate) fn moved(&self, from: Option<Phase>, to: Option<Phase>) {
        if from == to {
            return;
        }
        let of = |phase: Phase| self.clusters.get_or_create_owned(&ByPhase { phase: format!("{phase:?}") });
        if let Some(from) = from {
            of(from).dec();
        }
        if let Some(to) = to {
            of(to).inc();
        }
    }

    /// Sets the gauges of a cluster's conditions, and removes those of conditions that are gone.
    pub(crate) fn judged(&self, (namespace, name): (&str, &str), before: &[Condition], now: &[Condition]) {
        let labels = |condition: &Condition| ByCondition {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            condition: condition.type_.clone(),
        };
        for gone in before.iter().filter(|was| now.iter().all(|is| is.type_ != was.type_)) {
            self.conditions.remove(&labels(gone));
        }
        let reason = |condition: &Condition| {
            let ByCondition { namespace, name, condition: kind } = labels(condition);
            ByReason { namespace, name, condition: kind, reason: condition.reason.clone() }
        };
        for gone in
            before.iter().filter(|was| now.iter().all(|is| is.type_ != was.type_ || is.reason != was.reason))
        {
            self.reasons.remove(&reason(gone));
        }
        for condition in now {
            self.reasons.get_or_create_owned(&reason(condition)).set(1);
            let gauge = self.conditions.get_or_create_owned(&labels(condition));
            gauge.set(i64::from(condition.status == "True"));
        }
    }

    /// Sets the gauges of a cluster's newest backup, or removes them if there is none.
    pub(crate) fn backed_up(&self, (namespace, name): (&str, &str), backup: Option<&BackupSummary>) {
        let labels = ByCluster { namespace: namespace.to_owned(), name: name.to_owned() };
        let values = backup.and_then(|backup| backup.archive.as_ref()).map(|archive| {
            let seconds = |time: &Option<String>| millis(time.as_ref()).map(|millis| millis / 1000);
            let lag = archive
                .unarchived_since
                .as_ref()
                .map(|since| Timestamp::now().duration_since(since.0).as_secs());
            [seconds(&archive.from), seconds(&archive.to), lag.or(Some(0))]
        });
        for (gauges, value) in self.archive().into_iter().zip(values.unwrap_or_default()) {
            if let Some(value) = value {
                gauges.get_or_create(&labels).set(value);
            } else {
                gauges.remove(&labels);
            }
        }
        let Some((backup, at)) = backup.and_then(|backup| Some((backup, backup.last_success.as_ref()?)))
        else {
            self.backup_seconds.remove(&labels);
            self.backup_bytes.remove(&labels);
            return;
        };
        self.backup_seconds.get_or_create(&labels).set(at.0.as_second());
        self.backup_bytes.get_or_create(&labels).set(backup.bytes.unwrap_or_default());
    }

    const fn archive(&self) -> [&Family<ByCluster, Gauge>; 3] {
        [&self.archive_start, &self.archive_end, &self.archive_lag]
    }

    pub(crate) fn leads(&self) {
        self.leads.set(1);
    }

    /// Removes the clusters' gauges, which would go stale and keep alerts firing.
    pub(crate) fn stands_by(&self) {
        self.clusters.clear();
        self.conditions.clear();
        self.reasons.clear();
        self.backup_seconds.clear();
        self.backup_bytes.clear();
        self.archive().into_iter().for_each(Family::clear);
        self.files.clear();
        self.leads.set(0);
    }

    /// Counts a call to the API server.
    pub(crate) fn called(&self, request: &Request<Body>) {
        let verb = verb(request.method(), request.uri().query().unwrap_or_default());
        self.calls.get_or_create(&ByVerb { verb }).inc();
    }

    /// All metrics, in Prometheus' text format.
    pub(crate) fn text(&self) -> String {
        let mut text = String::new();
        // Writing into a String does not fail.
        encode(&mut text, &self.registry).ok();
        text
    }
}

fn verb(method: &Method, query: &str) -> &'static str {
    match method.as_str() {
        "GET" if query.split('&').any(|part| part == "watch=true") => "watch",
        "GET" => "read",
        "POST" => "create",
        "PUT" => "update",
        "PATCH" => "patch",
        "DELETE" => "delete",
        _ => "other",
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::*;

    #[test]
    fn clusters_are_counted_in_one_phase_each() {
        let metrics = Metrics::default();
        metrics.moved(None, Some(Phase::Founding));
        metrics.moved(Some(Phase::Founding), Some(Phase::Healthy));
        metrics.moved(None, Some(Phase::Healthy));
        metrics.moved(Some(Phase::Healthy), None);
        let text = metrics.text();
        assert!(text.contains("outrigger_operator_clusters{phase=\"Healthy\"} 1"), "{text}");
        assert!(text.contains("outrigger_operator_clusters{phase=\"Founding\"} 0"), "{text}");
    }

    #[test]
    fn a_clusters_conditions_are_told_by_its_name_and_go_with_it() {
        let metrics = Metrics::default();
        let condition = |kind: &str, status: &str| Condition {
            last_transition_time: Time(k8s_openapi::jiff::Timestamp::UNIX_EPOCH),
            message: String::new(),
            observed_generation: None,
            reason: "Settled".to_owned(),
            status: status.to_owned(),
            type_: kind.to_owned(),
        };
        let conditions = [condition("Ready", "False"), condition("QuorumLost", "True")];
        metrics.judged(("shop", "orders"), &[], &conditions);
        let lost =
            "outrigger_operator_condition{namespace=\"shop\",name=\"orders\",condition=\"QuorumLost\"} 1";
        let ready = "outrigger_operator_condition{namespace=\"shop\",name=\"orders\",condition=\"Ready\"} 0";
        assert!(metrics.text().contains(lost) && metrics.text().contains(ready), "{}", metrics.text());
        let stopped = [Condition { reason: "Hibernated".to_owned(), ..condition("QuorumLost", "False") }];
        metrics.judged(("shop", "orders"), &conditions, &stopped);
        let text = metrics.text();
        assert!(text.contains("condition=\"QuorumLost\",reason=\"Hibernated\"} 1"), "{text}");
        assert!(!text.contains("Settled"), "{text}");
        metrics.judged(("shop", "orders"), &stopped, &[]);
        assert!(!metrics.text().contains("name=\"orders\""), "{}", metrics.text());
    }

    #[test]
    fn the_newest_backup_is_told_by_its_clusters_name_and_goes_with_it() {
        let metrics = Metrics::default();
        let at = Time(k8s_openapi::jiff::Timestamp::from_second(77).unwrap());
        let backup = BackupSummary { last_success: Some(at), bytes: Some(5), ..BackupSummary::default() };
        metrics.backed_up(("shop", "orders"), Some(&backup));
        let text = metrics.text();
        let labels = "{namespace=\"shop\",name=\"orders\"}";
        assert!(text.contains(&format!("backup_last_success_timestamp_seconds{labels} 77")), "{text}");
        assert!(text.contains(&format!("backup_size_bytes{labels} 5")), "{text}");
        metrics.backed_up(("shop", "orders"), None);
        assert!(!metrics.text().contains("name=\"orders\""), "{}", metrics.text());
    }

    #[test]
    fn calls_are_told_apart_by_what_they_do() {
        for (method, query, wanted) in [
            (Method::GET, "", "read"),
            (Method::GET, "limit=1", "read"),
            (Method::GET, "allowWatchBookmarks=true&watch=true", "watch"),
            (Method::PATCH, "fieldManager=a", "patch"),
            (Method::DELETE, "", "delete"),
            (Method::HEAD, "", "other"),
        ] {
            assert_eq!(verb(&method, query), wanted);
        }
    }
}
