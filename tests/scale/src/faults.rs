//! Members are killed, left behind and wiped while a control plane works on them.

use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, Client};
use outrigger_bench::bench::Tls;
use outrigger_tests::cluster::{Cluster, ClusterMember, STEP};
use outrigger_tests::wait;

use crate::Options;
use crate::control_plane::ControlPlane;
use crate::counter::Counter;
use crate::informer::Informer;
use crate::objects::{self, NAMESPACE};

/// Small segments and frequent snapshots, so that a follower is soon behind what the leader's log still has.
const FLAGS: [&str; 4] = ["--wal-segment-bytes", "8388608", "--snapshot-every-bytes", "4194304"];
const WIDGETS: u32 = 500;
const DEPLOYMENTS: u32 = 10;
const REPLICAS: u32 = 5;
/// What a widget contains at first, and while a follower is left behind: a leader keeps 16 MiB of its log for late followers.
const SMALL: usize = 500;
const LARGE: usize = 20_000;
/// Time for the controllers to make all pods.
const PODS: Duration = Duration::from_secs(90);
/// Log text of a member that has received a snapshot and goes on from there.
const INSTALLED: &str = "snapshot installed";
/// What a control plane uses of the store's API, as the members' metrics show it.
const USED: [&str; 3] =
    ["outrigger_watchers", "outrigger_watch_progress_requests_total", "outrigger_lease_granted_total"];

/// Runs the proof; prints a line for each step.
///
/// # Errors
/// When the control plane does not go on after a fault, an update is lost, or an informer misses an event.
pub(crate) async fn run(options: &Options, folder: &Path, out: &mut dyn Write) -> Result<()> {
    let start = Instant::now();
    let mut say = |what: &str| writeln!(out, "{:>4} s  {what}", start.elapsed().as_secs());
    let mut cluster = Cluster::prepare(&options.outrigger, folder, 3).await?;
    cluster.extra_flags = FLAGS.map(str::to_owned).to_vec();
    let pki = cluster.enable_client_tls()?;
    cluster.extra_flags.extend(Tls::Mutual.flags(&pki));
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let plane = ControlPlane::start(&options.kubernetes, &cluster.endpoints(), &pki, folder).await?;
    say("the control plane is ready")?;

    let client = &plane.client;
    objects::prepare(client).await?;
    let widgets = Informer::start("widgets", objects::widgets(client));
    let pods = Informer::start("pods", Api::<Pod>::namespaced(client.clone(), NAMESPACE));
    let counter = Counter::start(client).await?;
    objects::write_widgets(client, WIDGETS, SMALL).await?;
    objects::make_deployments(client, DEPLOYMENTS, REPLICAS).await?;
    objects::pods_are_there(client, DEPLOYMENTS * REPLICAS, false, PODS).await?;
    say(&format!("{WIDGETS} widgets, and the pods of {DEPLOYMENTS} deployments"))?;
    say(&format!("seen in the members' metrics: {}", used(&cluster, client).await?.join(", ")))?;

    let leader = cluster.leader().await?;
    cluster.kill(leader)?;
    counter.progress("without the leader").await?;
    say(&changes(&plane, &cluster, (&widgets, &pods), 1).await?)?;
    cluster.spawn(leader)?;
    cluster.serving().await?;
    say("the leader was killed")?;

    let follower = a_follower(&cluster).await?;
    leave_behind(&mut cluster, follower, client).await?;
    counter.progress("beside a follower that was left behind").await?;
    say(&changes(&plane, &cluster, (&widgets, &pods), 2).await?)?;
    say("a follower came back behind a snapshot")?;

    let follower = a_follower(&cluster).await?;
    let old = cluster.member(follower)?.status().await?.member_id;
    cluster.kill(follower)?;
    cluster.wipe(follower)?;
    cluster.spawn(follower)?;
    cluster.back_as_a_new_voter(follower, old).await?;
    counter.progress("beside a member that was wiped").await?;
    say(&changes(&plane, &cluster, (&widgets, &pods), 3).await?)?;
    say("a member was wiped")?;

    say(&counter.finish().await?)?;
    plane.is_whole()
}

/// Changes, adds and deletes some objects, and waits until the informers have what the store has.
async fn changes(
    plane: &ControlPlane,
    cluster: &Cluster,
    (widgets, pods): (&Informer, &Informer),
    round: u32,
) -> Result<String> {
    let client = &plane.client;
    objects::delete_widgets(client, 20).await?;
    objects::write_widgets(client, 100, SMALL + round as usize).await?;
    objects::delete_widgets(client, round).await?;
    objects::scale_deployments(client, DEPLOYMENTS, REPLICAS + round).await?;
    objects::pods_are_there(client, DEPLOYMENTS * (REPLICAS + round), false, PODS).await?;
    let leader = cluster.member(cluster.leader().await?)?.etcd()?;
    let widgets = widgets.agrees_with_the_store(&leader, "/registry/scale.outrigger.dev/widgets/").await?;
    let pods = pods.agrees_with_the_store(&leader, "/registry/pods/scale/").await?;
    Ok(format!("{widgets}, {pods}"))
}

/// What each of [`USED`] has come to on all members; fails when the control plane did not use one.
async fn used(cluster: &Cluster, client: &kube::Client) -> Result<Vec<String>> {
    // kube-apiserver lists with RangeStream from 1.37 on.
    let minor: u32 = client.apiserver_version().await?.minor.trim_end_matches('+').parse()?;
    let method = if minor >= 37 { "RangeStream" } else { "Range" };
    let lists = format!("outrigger_grpc_requests_total{{method=\"{method}\",code=\"Ok\"}}");
    let mut said = Vec::new();
    for series in USED.into_iter().chain([lists.as_str()]) {
        let sum = async || {
            let mut sum = 0;
            for member in &cluster.members {
                sum += member.metric(series).await?;
            }
            ensure!(sum > 0, "{series} is 0 on all members");
            anyhow::Ok(sum)
        };
        // The API server asks for progress as soon as somebody reads what has just been written.
        let sum = wait::until_ok(&format!("{series} in the metrics"), STEP, sum).await?;
        said.push(format!("{series} {sum}"));
    }
    Ok(said)
}

async fn a_follower(cluster: &Cluster) -> Result<usize> {
    Ok((cluster.leader().await? + 1) % cluster.members.len())
}

/// Kills a follower, writes until the leader's log does not have what it lacks, and starts it again.
async fn leave_behind(cluster: &mut Cluster, place: usize, client: &Client) -> Result<()> {
    let installed = |member: &ClusterMember| {
        member.process.as_ref().map_or(0, |process| process.log().matches(INSTALLED).count())
    };
    let before = installed(cluster.member(place)?);
    let last = cluster.member(place)?.status().await?.last_index;
    cluster.kill(place)?;
    for round in 0.. {
        let leader = cluster.leader_status().await?;
        if leader.first_index > last + 1 {
            break;
        }
        ensure!(round < 20, "the leader still has entry {last} after 20 rounds: {leader:?}");
        objects::write_widgets(client, WIDGETS, LARGE + round).await?;
    }
    cluster.spawn(place)?;
    let member = cluster.member(place).context("the follower")?;
    let is_there = async || (installed(member) > before).then_some(());
    wait::until(&format!("a snapshot on {}", member.name), STEP, is_there).await?;
    cluster.serving().await
}
