//! `kubectl outrigger adopt` and `--undo` are killed at random moments, and run again, while clients write.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::time::sleep;

use super::singleton_adopt::adopt;
use super::singleton_adopt::django::{DIGEST, Django};
use crate::kubectl::Kubectl;
use crate::{Outcome, World, seen};

const KILLS: u32 = 20;
/// After this many in a row, a run may finish.
const KILLS_IN_A_ROW: u32 = 3;
/// The lines that begin the steps, each with about the step's time in milliseconds. The switch is listed three times, because it is short.
const FORWARD: [(&str, u64); 7] = [
    ("The plan", 300),
    ("Waiting for the pods", 3000),
    ("Copying", 5000),
    SWITCH,
    SWITCH,
    SWITCH,
    ("Compared", 2000),
];
const SWITCH: (&str, u64) = ("Stopping", 1800);
const BACK: [(&str, u64); 1] = [("The plan", 9000)];

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    world.audit_log()?;
    let seed = std::env::var("SEED").map_or(Ok(1), |seed| seed.parse())?;
    let (django, mut rng) = (Django::start(kubectl, 8).await?, StdRng::seed_from_u64(seed));
    let (mut kills, mut in_a_row, mut undoes) = (0, 0, false);
    loop {
        let (start, length) =
            *(if undoes { &BACK[..] } else { &FORWARD }).choose(&mut rng).context("no step")?;
        let moment = (kills < KILLS && in_a_row < KILLS_IN_A_ROW)
            .then(|| (start, Duration::from_millis(rng.random_range(0..length))));
        if let Some(line) =
            attempt(world, kubectl, undoes, moment).await.with_context(|| format!("SEED={seed}"))?
        {
            (kills, in_a_row) = (kills + 1, in_a_row + 1);
            seen(&format!("kill {kills}, {:?} after {line:?}", moment.unwrap_or_default().1));
            undoes |= rng.random_bool(0.2);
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
        (in_a_row, undoes) = (0, !undoes);
    }
}

/// Kills the command some time after a line that begins with a text, and returns that line. `None` if it has succeeded first.
async fn attempt(
    world: &World,
    kubectl: &Kubectl,
    undoes: bool,
    moment: Option<(&str, Duration)>,
) -> Result<Option<String>> {
    let mut command = adopt(world, kubectl, &["deployment/notes"]);
    let mut child =
        command.args(undoes.then_some("--undo")).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let mut output = BufReader::new(child.stdout.take().context("no output")?).lines();
    while let Some(line) = output.next_line().await? {
        if let Some((_, delay)) = moment.filter(|(start, _)| line.starts_with(start)) {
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
