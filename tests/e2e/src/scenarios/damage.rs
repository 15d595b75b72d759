use anyhow::{Context, Result, ensure};
use outrigger_tests::stored_values::Values;
use serde_json::json;

use crate::kubectl::Kubectl;
use crate::scenarios::crashes::data_dir;
use crate::scenarios::recover::lose_volume;
use crate::subject::{Subject, condition, ids};
use crate::{Outcome, World, seen};

/// Enough for several snapshots, so that the WAL no longer has the first values.
const VALUES: Values = Values { numbers: 0..40, value_bytes: 80_000 };
const PODS: [&str; 3] = ["rot-0", "rot-1", "rot-2"];
const LOST: usize = 3;

/// "A value is damaged" and "A value is lost" of docs/operating/troubleshooting.md.
pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let env = json!([{"name": "OUTRIGGER_SNAPSHOT_EVERY_BYTES", "value": "1MiB"}]);
    let cluster = Subject::create(kubectl, "rot", &json!({"sidecar": {"env": env}})).await?;
    for number in VALUES.numbers {
        let put = ["exec", "-i", "rot-0", "-c", "app", "--", "/etcdctl", "put", &Values::key(number)];
        let said = kubectl.try_run(&put, Some(&VALUES.value(number))).await?;
        ensure!(said.ok, "{}", said.err);
    }
    let members = ids(&cluster.ready().await?);
    for (number, pod) in PODS.into_iter().enumerate() {
        let data = data_dir(kubectl, pod).await?;
        VALUES.damage_in(&data, number)?;
        VALUES.damage_in(&data, LOST)?;
    }
    let scrub = world.plugin(kubectl, &["scrub", "rot", "--wait"]).await;
    ensure!(scrub.as_ref().is_err_and(|error| error.to_string().contains("lost")), "{scrub:?}");
    let degraded = cluster
        .until("the lost key", |status| {
            let degraded = status.conditions.iter().find(|found| found.type_ == "Degraded");
            ensure!(degraded.is_some_and(|found| found.reason == "KeysLost"), "{degraded:?}");
            Ok(())
        })
        .await?;
    ensure!(ids(&degraded) == members, "a member was replaced");
    check_values(kubectl).await?;
    seen("a scrub repairs a value on each member, and the status reports the one without a copy");

    lose_volume(kubectl, "rot-2").await?;
    cluster
        .until("a new member", |status| {
            ensure!(ids(status).get("rot-2").is_some_and(|id| Some(id) != members.get("rot-2")));
            // The plan's reasons rank higher, so this one also shows that the replacement has ended.
            let ready = status.conditions.iter().find(|found| found.type_ == "Ready");
            ensure!(ready.is_some_and(|it| it.status == "False" && it.reason == "KeysLost"), "{ready:?}");
            Ok(())
        })
        .await?;
    check_values(kubectl).await?;
    seen("a volume is replaced while the key is lost");

    cluster.patch(&json!({"hibernated": true})).await?;
    let file = std::env::temp_dir().join(format!("outrigger-e2e-damage-{}.db", std::process::id()));
    let export = ["export", "rot", "rot-0", "-o", &file.display().to_string()];
    let refusal = world.plugin(kubectl, &export).await.err().context("a key was dropped silently")?;
    ensure!(refusal.to_string().contains("--skip-damaged"), "{refusal}");
    let listed = world.plugin(kubectl, &[&export[..], &["--skip-damaged"]].concat()).await?;
    ensure!(listed.matches("large/").count() == 1 && listed.contains(&Values::key(LOST)), "{listed}");
    tokio::fs::remove_file(&file).await?;
    seen("an export leaves it out only on request, and names it");

    cluster.patch(&json!({"hibernated": false})).await?;
    let cure = async || cluster.outrigger("rot-0", &["put", &Values::key(LOST), "cured"]).await;
    outrigger_tests::wait::until_ok("a write", crate::subject::CHANGE, cure).await?;
    cluster
        .until("the cure", |status| {
            ensure!(condition(status, "Degraded").is_some_and(|(holds, _)| !holds));
            Ok(())
        })
        .await?;
    cluster.ready().await?;
    seen("overwriting the key makes the cluster healthy");
    Ok(Outcome::default())
}

async fn check_values(kubectl: &Kubectl) -> Result<()> {
    for pod in PODS {
        for number in 0..=LOST {
            let key = Values::key(number);
            let said = kubectl
                .try_run(
                    &["exec", pod, "-c", "app", "--", "/etcdctl", "get", &key, "--print-value-only"],
                    None,
                )
                .await?;
            let is_right = if number == LOST {
                said.err.contains("DataLoss") && said.err.contains(&key)
            } else {
                said.out.trim() == VALUES.value(number)
            };
            ensure!(is_right, "{key} on {pod}: {}", said.err);
        }
    }
    Ok(())
}
