use anyhow::{Result, ensure};
use outrigger_tests::wait;
use serde_json::json;

use crate::kubectl::Kubectl;
use crate::scenarios::backup::everything;
use crate::scenarios::recover::lose_volume;
use crate::subject::{CHANGE, Subject, manifest};
use crate::writer::Writer;
use crate::{Outcome, World, seen};

/// "Export a member's data" of docs/operating/disaster-recovery.md.
pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let lost = Subject::create(kubectl, "lost", &json!({})).await?;
    let writer = Writer::start(lost.service().await?)?;
    wait::until("a few writes", CHANGE, async || (writer.acknowledged() >= 200).then_some(())).await?;
    let proof = writer.finish().await?;
    // Everybody has everything: the loss comes only now.
    lost.ready().await?;
    let before = everything(&lost).await?;
    for pod in ["lost-0", "lost-1"] {
        lose_volume(kubectl, pod).await?;
    }
    let said = lost.told("QuorumLost").await?;
    ensure!(said.contains("kubectl outrigger quorum lost -n e2e-quorum-lost"), "{said}");
    let advice = wait::until_ok("the last resort", CHANGE, async || {
        let said = world.plugin(kubectl, &["quorum", "lost"]).await?;
        ensure!(said.contains("The quorum is lost for good"), "{said}");
        anyhow::Ok(said)
    })
    .await?;
    ensure!(
        advice.contains("lost-2 has the newest") && advice.contains("recover lost -n e2e-quorum-lost"),
        "{advice}"
    );
    seen("two of three volumes are lost: `kubectl outrigger quorum` names the way back");
    lost.patch(&json!({"hibernated": true})).await?;
    wait::until_ok("the members' end", CHANGE, async || {
        let pods = kubectl.run(&["get", "pods", "-l", "outrigger.dev/cluster=lost", "-o", "name"]).await?;
        ensure!(pods.is_empty(), "there is still {pods}");
        anyhow::Ok(())
    })
    .await?;
    let file = std::env::temp_dir().join(format!("outrigger-e2e-{}.db", std::process::id()));
    let path = file.display().to_string();
    world.plugin(kubectl, &["export", "lost", "lost-2", "-o", &path]).await?;
    seen("its members are stopped, and what the third volume has is saved");
    let found = Subject { kubectl: kubectl.clone(), name: "found".to_owned() };
    let upload = json!({"bootstrap": {"restoreFrom": {"upload": true}}});
    kubectl.apply(&manifest("found", &upload).to_string()).await?;
    let uploaded = world.plugin(kubectl, &["upload", "found", "-f", &path]).await;
    tokio::fs::remove_file(&file).await?;
    uploaded?;
    found.ready().await?;
    let after = everything(&found).await?;
    ensure!(after == before, "other keys than before: {after} and not {before}");
    seen("a new RaftCluster begins with it, and has everything");
    Ok(Outcome::of(proof))
}
