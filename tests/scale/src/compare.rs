//! The same nodes and pods on etcd and on Outrigger: how long they take, and what the store uses for them.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kube::{Api, Client};
use outrigger_bench::bench::{Better, Kind, Side, System, Table, Tls};
use outrigger_tests::proc_stat::Usage;
use outrigger_tests::wait;

use crate::control_plane::ControlPlane;
use crate::objects::{self, Node};

/// Time for all nodes, or all pods, on a slow machine.
const WITHIN: Duration = Duration::from_secs(900);
const REPLICAS: u32 = 100;
const SECONDS: Unit = ("s", Better::Lower);

/// A unit, and which direction is good.
type Unit = (&'static str, Better);
/// Takes one value for a line of the table.
type Add<'a> = &'a mut dyn FnMut(&str, Unit, f64);

/// What is compared.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The `etcd` executable.
    #[arg(long, value_name = "PATH")]
    etcd: PathBuf,
    /// The `kwok` executable, which plays the kubelets; beside it `stages.yaml` says how.
    #[arg(long, value_name = "PATH")]
    kwok: PathBuf,
    /// Nodes.
    #[arg(long, default_value_t = 200)]
    nodes: u32,
    /// Pods; they come from deployments of 100 each.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(100..))]
    pods: u32,
    /// Seconds of rest after that, in which nodes only renew their leases.
    #[arg(long, default_value_t = 30)]
    rest: u64,
    /// Repetitions; which store is first changes with each.
    #[arg(long, default_value_t = 1)]
    repetitions: u32,
}

/// Runs the comparison, and prints a table.
///
/// # Errors
/// When a control plane does not come up, or its pods do not run in time.
pub(crate) async fn run(
    all: &crate::Options,
    options: &Options,
    folder: &Path,
    out: &mut dyn Write,
) -> Result<()> {
    let sides = [
        Side::new(Kind::Etcd, options.etcd.clone(), "")?,
        Side::new(Kind::Outrigger, all.outrigger.clone(), "")?,
    ];
    let mut table = Table::new(sides.iter().map(|side| side.title.clone()).collect());
    for repetition in 0..options.repetitions {
        let mut order = [0, 1];
        order.rotate_left(repetition as usize % 2);
        for place in order {
            let Some(side) = sides.get(place) else { continue };
            writeln!(out, "repetition {} of {}: {}", repetition + 1, options.repetitions, side.title)?;
            fs::remove_dir_all(folder)
                .and_then(|()| fs::create_dir(folder))
                .context("emptying the folder")?;
            measure(all, options, side, folder, &mut |label, unit, value| {
                table.add(place, label, unit, value)
            })
            .await?;
        }
    }
    writeln!(out, "\n{} nodes, {} pods, three members\n", options.nodes, options.pods)?;
    table.write_rows(out)?;
    Ok(())
}

async fn measure(
    all: &crate::Options,
    options: &Options,
    side: &Side,
    folder: &Path,
    add: Add<'_>,
) -> Result<()> {
    let (system, pki) = System::start_with_tls(side, folder, Tls::Mutual).await?;
    let mut plane = ControlPlane::start(&all.kubernetes, &system.endpoints(), &pki, folder).await?;
    objects::prepare(&plane.client).await?;
    let stages = options.kwok.with_file_name("stages.yaml");
    plane.play_nodes(&options.kwok, &stages)?;
    let client = plane.client.clone();
    let before = usage(&system)?;

    let start = Instant::now();
    objects::make_nodes(&client, options.nodes).await?;
    nodes_are_ready(&client, options.nodes).await?;
    add("nodes Ready", SECONDS, start.elapsed().as_secs_f64());

    let start = Instant::now();
    let deployments = options.pods / REPLICAS;
    objects::make_deployments(&client, deployments, REPLICAS).await?;
    objects::pods_are_there(&client, deployments * REPLICAS, true, WITHIN).await?;
    add("pods Running", SECONDS, start.elapsed().as_secs_f64());
    let busy = usage(&system)?;
    add("CPU time of the store until then", SECONDS, (busy.cpu - before.cpu).as_secs_f64());

    tokio::time::sleep(Duration::from_secs(options.rest)).await;
    let rested = usage(&system)?;
    let share = (rested.cpu - busy.cpu).as_secs_f64() / (options.rest.max(1)) as f64 * 100.0;
    add("CPU of the store at rest", ("% of a core", Better::Lower), share);
    let mebibytes = rested.rss_anon_bytes as f64 / f64::from(1 << 20);
    add("memory of the store", ("MiB", Better::Lower), mebibytes);
    for (label, p99) in latencies(&client).await? {
        add(&format!("99 of 100 calls of the API, {label}"), ("ms", Better::Lower), p99 * 1000.0);
    }
    plane.is_whole()
}

/// CPU time and memory of all members together.
fn usage(system: &System) -> Result<Usage> {
    let mut sum = Usage::default();
    for pid in system.pids() {
        let one = Usage::of(pid)?;
        sum.cpu += one.cpu;
        sum.rss_bytes += one.rss_bytes;
        sum.rss_anon_bytes += one.rss_anon_bytes;
    }
    Ok(sum)
}

async fn nodes_are_ready(client: &Client, count: u32) -> Result<()> {
    let api = Api::<Node>::all(client.clone());
    let are_ready = async || {
        let nodes = api.list(&Default::default()).await?;
        let ready = nodes.items.iter().filter(|node| {
            let conditions = node.status.as_ref().and_then(|status| status.conditions.as_ref());
            conditions.into_iter().flatten().any(|one| one.type_ == "Ready" && one.status == "True")
        });
        let ready = ready.count();
        ensure!(ready == count as usize, "{ready} of {count} are ready");
        Ok(())
    };
    wait::until_ok("all nodes", WITHIN, are_ready).await
}

/// The 99th percentile of reads and of writes in seconds, from the histogram `apiserver_request_duration_seconds`.
async fn latencies(client: &Client) -> Result<Vec<(&'static str, f64)>> {
    let request = http::Request::get("/metrics").body(Vec::new())?;
    let page = client.request_text(request).await.context("the metrics of the API server")?;
    let reads = percentile(&page, &["GET", "LIST"]).context("no reads in the metrics")?;
    let writes =
        percentile(&page, &["POST", "PUT", "PATCH", "DELETE"]).context("no writes in the metrics")?;
    Ok(vec![("reads", reads), ("writes", writes)])
}

/// The upper end of the bucket that has the 99th percentile of these verbs' calls.
fn percentile(page: &str, verbs: &[&str]) -> Option<f64> {
    let mut buckets: Vec<(f64, f64)> = Vec::new();
    for line in page.lines().filter(|line| line.starts_with("apiserver_request_duration_seconds_bucket{")) {
        let label = |name: &str| line.split_once(&format!("{name}=\""))?.1.split('"').next();
        if !verbs.contains(&label("verb")?) {
            continue;
        }
        let end = label("le")?.parse().unwrap_or(f64::INFINITY);
        let count: f64 = line.rsplit(' ').next()?.parse().ok()?;
        match buckets.iter_mut().find(|bucket| bucket.0 == end) {
            Some(bucket) => bucket.1 += count,
            None => buckets.push((end, count)),
        }
    }
    buckets.sort_by(|a, b| a.0.total_cmp(&b.0));
    let all = buckets.last()?.1;
    buckets.into_iter().find(|bucket| bucket.1 >= 0.99 * all).map(|bucket| bucket.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_is_the_end_of_its_bucket_over_all_series_of_the_verbs() {
        let line = |verb: &str, end: &str, count: u32| {
            format!(
                "apiserver_request_duration_seconds_bucket{{resource=\"pods\",verb=\"{verb}\",le=\"{end}\"}} {count}\n"
            )
        };
        let page = line("GET", "0.1", 90)
            + &line("GET", "0.5", 98)
            + &line("GET", "+Inf", 100)
            + &line("LIST", "0.1", 100)
            + &line("LIST", "0.5", 100)
            + &line("LIST", "+Inf", 100)
            + &line("WATCH", "+Inf", 9000);
        assert_eq!(percentile(&page, &["GET", "LIST"]), Some(0.5));
        assert_eq!(percentile(&page, &["PUT"]), None);
    }
}
