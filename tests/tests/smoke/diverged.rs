//! Two of three disks are restored from an older copy and go on without the third, which has entries that nobody else
//! has.

use std::path::Path;

use anyhow::Result;
use outrigger_proto::v1;

use crate::fixture::started;

fn copy(from: &Path, to: &Path) -> Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let (path, target) = (entry.path(), to.join(entry.file_name()));
        if path.is_dir() {
            copy(&path, &target)?;
        } else if path.is_file() {
            // The admin socket is no regular file, and holds no data.
            std::fs::copy(&path, &target)?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_commits_are_contradicted_neither_votes_nor_serves_at_any_later_start() -> Result<()> {
    let (_folder, mut cluster) = started().await?;
    cluster.put(0, "before", "v").await?;
    cluster.kill_all()?;
    let copies = tempfile::tempdir()?;
    for index in [1, 2] {
        copy(&cluster.member(index)?.data, &copies.path().join(index.to_string()))?;
    }
    cluster.spawn_all()?;
    for number in 0..20 {
        cluster.put(0, &format!("acknowledged-{number}"), "v").await?;
    }
    cluster.kill_all()?;
    for index in [1, 2] {
        cluster.wipe(index)?;
        copy(&copies.path().join(index.to_string()), &cluster.member(index)?.data)?;
    }
    // Each start causes an election, which raises the term above that of member 0.
    for round in 0..4 {
        if round > 0 {
            [1, 2].into_iter().try_for_each(|index| cluster.kill(index))?;
        }
        [1, 2].into_iter().try_for_each(|index| cluster.spawn(index))?;
        cluster.put(1, &format!("others-{round}"), "v").await?;
    }
    cluster.spawn(0)?;
    let halted = |status: &v1::StatusResponse| status.phase() == v1::Phase::Faulted;
    let status = cluster.until(0, "halted", halted).await?;
    assert_eq!(status.fault_kind(), v1::FaultKind::Diverged, "{}", status.fault);

    // Without a leader, member 0 would be asked for its vote, and must not give it.
    [0, 1].into_iter().try_for_each(|index| cluster.kill(index))?;
    cluster.spawn(0)?;
    let again = cluster.until(0, "up", |status| status.waiting_for != "starting").await?;
    assert_eq!((again.phase(), again.fault_kind()), (v1::Phase::Faulted, v1::FaultKind::Diverged));
    assert_eq!(again.fault, status.fault);
    Ok(())
}
