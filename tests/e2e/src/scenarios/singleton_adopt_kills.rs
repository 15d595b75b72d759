//! `kubectl outrigger adopt` and `--undo` are killed at random moments, and run again, while clients write.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::time::sleep;

use super::singleton_adopt::adopt;
use super::singleton_adopt::django::{DIGEST, Django};
use crate::kubectl::Kubectl;
use crate::{Outcome, World, seen};

const KILLS: u32 = 20;

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    world.audit_log()?;
    let seed = std::env::var("SEED").map_or(Ok(1), |seed| seed.parse())?;
    let (django, mut rng) = (Django::start(kubectl, 8).await?, StdRng::seed_from_u64(seed));
    let (mut kills, mut undoes) = (0, false);
    loop {
        // Most of the time goes into waiting for pods, so a moment is chosen after the line that begins a step.
        let lines = rng.random_range(if undoes { 1..=2 } else { 1..=7 });
        let moment = (kills < KILLS).then(|| (lines, Duration::from_millis(rng.random_range(0..1500))));
        if let Some(line) =
            attempt(world, kubectl, undoes, moment).await.with_context(|| format!("SEED={seed}"))?
        {
            kills += 1;
            seen(&format!("kill {kills}, after {line:?}"));
            undoes |= rng.random_bool(0.1);
            continue;
        }
        let acknowledged = django.check().await.with_context(|| format!("SEED={seed}"))?;
        if undoes && kills == KILLS {
            ensure!(
                kubectl.run(&["exec", "deployment/notes", "--", "python", "-c", DIGEST]).await?
                    == django.digest
            );
            return Ok(Outcome { acknowledged, ..Outcome::default() });
        }
        if undoes {
            kubectl.run(&["delete", "pvc", "--selector=outrigger.dev/cluster=notes"]).await?;
            kubectl.run(&["rollout", "status", "deployment/notes"]).await?;
        }
        undoes = !undoes;
    }
}

/// Kills the command some time after it has printed a number of lines, and returns the last of them. `None` if it has succeeded first.
async fn attempt(
    world: &World,
    kubectl: &Kubectl,
    undoes: bool,
    moment: Option<(u32, Duration)>,
) -> Result<Option<String>> {
    let mut command = adopt(world, kubectl, &["deployment/notes"]);
    let mut child =
        command.args(undoes.then_some("--undo")).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let mut output = BufReader::new(child.stdout.take().context("no output")?).lines();
    let mut count = 0;
    while let Some(line) = output.next_line().await? {
        // The plan is printed at once.
        count += u32::from(!line.starts_with(' ') && !line.starts_with("Note"));
        if let Some((_, delay)) = moment.filter(|(lines, _)| *lines == count) {
            sleep(delay).await;
            if child.try_wait()?.is_none() {
                return child.kill().await.map(|()| Some(line)).context("killing it");
            }
        }
    }
    let done = child.wait_with_output().await?;
    let said = String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success() || said.contains("nothing to undo"), "{said}");
    Ok(None)
}
