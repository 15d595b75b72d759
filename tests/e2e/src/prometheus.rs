//! A Prometheus process on loopback, configured from the monitoring objects that the chart renders.

mod discovery;
mod scrape_config;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_tests::{http1, wait};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;

pub(crate) use self::discovery::items;
use crate::kubectl::tell;
use crate::seen;
use crate::subject::CHANGE;

/// The scrape and evaluation interval.
const INTERVAL: &str = "3s";
/// How often targets are discovered.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(5);

/// The labels of a series.
pub(crate) type Labels = BTreeMap<String, String>;

/// What the chart renders for monitoring.
#[derive(Debug)]
pub(crate) struct Rendered {
    monitors: Vec<Value>,
    pub(crate) rules: Value,
    pub(crate) dashboard: Value,
}

impl Rendered {
    /// Renders the chart for an operator that watches one namespace. Nothing is installed.
    ///
    /// # Errors
    /// Helm fails, or an object is missing.
    pub(crate) async fn new(chart: &Path, namespace: &str) -> Result<Self> {
        let monitor = json!({"enabled": true, "interval": INTERVAL});
        let metrics = json!({
            "serviceMonitor": monitor, "podMonitor": monitor, "prometheusRule": {"enabled": true}, "dashboard": {"enabled": true},
        });
        let values = json!({"watchNamespaces": [namespace], "crds": {"install": false}, "metrics": metrics});
        let chart = chart.display().to_string();
        let args = ["template", "outrigger", &chart, "--namespace=outrigger-system", "--values=-"];
        let said = tell("helm", &args, Some(&values.to_string())).await?;
        ensure!(said.ok, "helm template: {}", said.err);
        let objects: Vec<Value> =
            said.out.split("\n---\n").map(serde_yaml::from_str).collect::<Result<_, _>>()?;
        let of_kind = |kind: &'static str| {
            objects.iter().filter(move |object| object.get("kind").is_some_and(|own| own == kind))
        };
        let rules =
            of_kind("PrometheusRule").find_map(|rule| rule.get("spec")).context("no PrometheusRule")?;
        let dashboard = of_kind("ConfigMap").find_map(|map| map.pointer("/data/outrigger.json")?.as_str());
        Ok(Self {
            monitors: of_kind("PodMonitor").chain(of_kind("ServiceMonitor")).cloned().collect(),
            rules: rules.clone(),
            dashboard: serde_json::from_str(dashboard.context("no dashboard")?)?,
        })
    }
}

/// A running Prometheus, which is killed when this is dropped.
#[derive(Debug)]
pub(crate) struct Prometheus {
    address: SocketAddr,
    _process: Child,
    _discovery: JoinSet<()>,
    _directory: TempDir,
}

impl Prometheus {
    /// Starts it and waits until it is ready.
    ///
    /// # Errors
    /// It is not installed, or rejects the configuration.
    pub(crate) async fn start(rendered: &Rendered) -> Result<Self> {
        let mut sources = BTreeSet::new();
        let jobs: Result<Vec<_>> =
            rendered.monitors.iter().map(|monitor| scrape_config::of(monitor, &mut sources)).collect();
        let config = json!({"global": {"evaluation_interval": INTERVAL}, "rule_files": ["rules.yaml"], "scrape_configs": jobs?});
        let directory = tempfile::tempdir()?;
        for (file, content) in [("prometheus.yaml", &config), ("rules.yaml", &rendered.rules)] {
            tokio::fs::write(directory.path().join(file), serde_yaml::to_string(content)?).await?;
        }
        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
        let mut process = Command::new("prometheus")
            .args(["--config.file=prometheus.yaml", "--storage.tsdb.path=data", "--log.level=error"])
            .arg(format!("--web.listen-address={address}"))
            .current_dir(directory.path())
            .kill_on_drop(true)
            .spawn()
            .context("starting prometheus; `tests/deps.sh prometheus` installs it")?;
        tokio::select! {
            status = process.wait() => anyhow::bail!("prometheus exited: {}", status?),
            ready = wait::until_ok("Prometheus", CHANGE, async || http1::get(address, "/-/ready").await) => ready?,
        };
        let (mut discovery, path) = (JoinSet::new(), directory.path().to_owned());
        discovery.spawn(async move {
            loop {
                if let Err(error) = discovery::refresh(&sources, &path).await {
                    seen(&format!("discovering targets: {error:#}"));
                }
                tokio::time::sleep(DISCOVERY_INTERVAL).await;
            }
        });
        Ok(Self { address, _process: process, _discovery: discovery, _directory: directory })
    }

    /// The series that an instant query returns, without those whose value is NaN.
    ///
    /// # Errors
    /// The query is invalid.
    pub(crate) async fn query(&self, query: &str) -> Result<Vec<Labels>> {
        let mut path = "/api/v1/query?query=".to_owned();
        for byte in query.bytes() {
            write!(path, "%{byte:02X}")?;
        }
        let response = self.get(&path).await.with_context(|| format!("querying {query}"))?;
        let samples = items(response.pointer("/data/result"));
        let numbers = samples.filter(|sample| sample.pointer("/value/1").is_some_and(|value| value != "NaN"));
        numbers
            .filter_map(|sample| sample.get("metric"))
            .map(|labels| Ok(serde_json::from_value(labels.clone())?))
            .collect()
    }

    /// Waits until a query returns a series.
    ///
    /// # Errors
    /// It returns none in time.
    pub(crate) async fn until_found(&self, query: &str) -> Result<Vec<Labels>> {
        wait::until_ok(query, CHANGE, async || {
            let series = self.query(query).await?;
            ensure!(!series.is_empty(), "it returns no series");
            anyhow::Ok(series)
        })
        .await
    }

    /// Waits until a query returns no series.
    ///
    /// # Errors
    /// It still returns one at the deadline.
    pub(crate) async fn until_gone(&self, query: &str) -> Result<()> {
        wait::until_ok(&format!("the end of {query}"), CHANGE, async || {
            let series = self.query(query).await?;
            ensure!(series.is_empty(), "it returns {series:?}");
            anyhow::Ok(())
        })
        .await
    }

    /// Calls the HTTP API.
    ///
    /// # Errors
    /// The response is an error.
    pub(crate) async fn get(&self, path: &str) -> Result<Value> {
        Ok(serde_json::from_str(&http1::get(self.address, path).await?)?)
    }
}
