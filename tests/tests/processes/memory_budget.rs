//! Members with different memory limits in one cluster. `make test-memory` has the tests under real limits.

use anyhow::{Result, ensure};
use outrigger_tests::attacks::{WITHIN, fill, put};
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::process::{Process, Spec};

const LARGEST_BYTES: usize = (16 << 20) - 64;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_the_smallest_budget_replicates_the_largest_request_of_another_member() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder.path(), 3).await?;
    // The founder leads first.
    for (place, (limit, request)) in
        [("1MiB", "1536KiB"), ("128MiB", "1536KiB"), ("0", "16MiB")].into_iter().enumerate()
    {
        let spec = cluster.spec(place, 3)?.flag("--memory-limit", limit).flag("--max-request-bytes", request);
        cluster.member_mut(place)?.process =
            Some(Process::spawn(spec.replaced("--election-timeout", "3s")?)?);
    }
    cluster.found_and_form().await?;
    fill(&cluster.member(0)?.etcd()?, 100).await?;
    for (place, bytes) in [(2, LARGEST_BYTES), (1, (1536 << 10) - 64), (0, (1536 << 10) - 64)] {
        let key = format!("from {place}");
        cluster.member(place)?.etcd()?.put(put(key.clone(), bytes), WITHIN).await?;
        for reader in 0..3 {
            ensure!(
                cluster.get(reader, &key).await?.map(|value| value.len()) == Some(bytes),
                "{key} at {reader}"
            );
        }
    }
    for (place, limit) in [(0, 1 << 20), (1, 128 << 20), (2, 0)] {
        ensure!(cluster.member(place)?.metric("outrigger_memory_limit_bytes").await? == limit);
        ensure!(cluster.member(place)?.metric("outrigger_memory_keyspace_bytes").await? > 0);
        let log = cluster.member_mut(place)?.process()?.log();
        ensure!(
            log.contains("memory budget") && log.contains("too low for the smallest buffers") == (place == 0),
            "{log}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn a_member_turns_transparent_huge_pages_off() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::start(&binaries::outrigger()?, folder.path(), 1).await?;
    let pid = cluster.member_mut(0)?.process()?.pid();
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    ensure!(status.contains("THP_enabled:\t0"), "{status}");
    Ok(())
}

/// Bootstraps a cluster of one member, and returns the purge delay in that member's environment.
async fn purge_delay(cluster: &mut Cluster, spec: Spec) -> Result<Option<String>> {
    let process = Process::spawn(spec)?;
    let pid = process.pid();
    cluster.member_mut(0)?.process = Some(process);
    cluster.found_and_form().await?;
    // Tools such as `pkill` and `top` find a member by this name.
    let name = std::fs::read_to_string(format!("/proc/{pid}/comm"))?;
    ensure!(binaries::outrigger()?.ends_with(name.trim_end()), "{name}");
    let environment = std::fs::read(format!("/proc/{pid}/environ"))?;
    let environment = String::from_utf8_lossy(&environment);
    Ok(environment.split('\0').find_map(|it| it.strip_prefix("MIMALLOC_PURGE_DELAY=")).map(str::to_owned))
}

#[tokio::test]
async fn only_a_member_with_a_memory_limit_returns_freed_memory_soon() -> Result<()> {
    for (limit, given, expected) in
        [("128MiB", None, Some("10")), ("128MiB", Some("7"), Some("7")), ("0", None, None)]
    {
        let folder = tempfile::tempdir()?;
        let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder.path(), 1).await?;
        let mut spec = cluster.spec(0, 1)?.flag("--memory-limit", limit);
        spec.environment.extend(given.map(|delay| ("MIMALLOC_PURGE_DELAY".into(), delay.into())));
        let delay = purge_delay(&mut cluster, spec).await?;
        ensure!(delay.as_deref() == expected, "the delay is {delay:?} with the limit {limit} and {given:?}");
    }
    Ok(())
}

#[tokio::test]
async fn a_member_with_a_memory_limit_keeps_the_settings_that_it_read_from_a_pipe() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder.path(), 1).await?;
    let spec = cluster.spec(0, 1)?;
    let script = r#"exec "$0" "$@" --config <(echo memory-limit: 128MiB)"#;
    let arguments =
        ["-c".into(), script.into(), spec.program.into()].into_iter().chain(spec.arguments).collect();
    let delay = purge_delay(&mut cluster, Spec { program: "bash".into(), arguments, ..spec }).await?;
    let limit = cluster.member(0)?.metric("outrigger_memory_limit_bytes").await?;
    ensure!(limit == 128 << 20 && delay.is_none(), "the limit is {limit} and the delay {delay:?}");
    let log = cluster.member_mut(0)?.process()?.log();
    ensure!(log.contains("is not a regular file") && log.contains("set MIMALLOC_PURGE_DELAY=10"), "{log}");
    Ok(())
}
