//! Measures the server CPU that divergence detection adds to a command.
//!
//! The difference is smaller than the machine's drift from one second to the next. So two clusters run side by side, one
//! with detection and one without, and take turns with short batches of the same size. Each pair of fresh clusters gives
//! one ratio, and the spread of these gives the confidence interval.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::applications::{Applications, Language, with_apps};
use super::table::{Better, Table};
use super::throughput::{label, plan};
use super::{Group, Kind, NOISE_LIMIT, Run, Side, System};
use crate::load::{Action, Batches, Meters};

const CLIENTS: u32 = 64;
/// About a tenth of a second.
const BATCH_COMMANDS: u32 = 1_280;
const QUICK_BATCH_COMMANDS: u32 = 2 * CLIENTS;
const PAIRS_PER_REPETITION: u32 = 4;
/// With this limit, every second's commands are saved and dropped, so both clusters drop about as many.
const LIMIT: &str = "--app-limit-bytes=32MiB";
const COMPARED: &str = r#"outrigger_app_compared_command{kind="result"}"#;

/// One cluster of a pair, and what it was sent since the last reset.
struct Measured {
    detects: bool,
    clients: Batches,
    batch_commands: u32,
    commands: u32,
    loaded: Duration,
    _apps: Applications,
    system: System,
}

/// Measures the last Outrigger executable.
pub(super) async fn detection(run: &Run, sides: &[Side]) -> Result<Table> {
    let mut run = run.apart("detection", ["detection off", "detection on"].map(String::from).into());
    let side = sides.iter().rfind(|side| side.kind == Kind::Outrigger);
    let side = side.context("detection is measured on outrigger: add it to --systems")?;
    let mut percents = Vec::new();
    let pairs =
        if run.options.quick { 2 } else { PAIRS_PER_REPETITION * run.options.repetitions(Group::Detection) };
    for pair in 0..pairs {
        // Which one starts first and has the first turn alternates.
        let detects = pair.is_multiple_of(2);
        let first = Measured::start(&mut run, side, detects).await?;
        let second = Measured::start(&mut run, side, !detects).await?;
        percents.push(measure(&mut run, [first, second]).await?);
        std::fs::remove_dir_all(&run.folder).with_context(|| format!("removing {}", run.folder.display()))?;
    }
    if let Some((mean, margin)) = mean_and_margin(&percents) {
        run.table.note_client(format!(
            "Detection adds {mean:.1} % ± {margin:.1} of server CPU a command (95 % confidence, {} pairs of clusters).",
            percents.len()
        ));
    }
    Ok(run.table)
}

/// Adds one pair to the table, and returns the percentage of server CPU that detection added.
async fn measure(run: &mut Run, mut pair: [Measured; 2]) -> Result<f64> {
    take_turns(&mut pair, run.options.warm_up()).await?;
    let pids = pair.each_ref().map(|one| one.system.pids());
    let meters = || anyhow::Ok([Meters::read(&pids[0])?, Meters::read(&pids[1])?]);
    // A cluster's CPU also counts during the other's turns, because some of the work runs on timers.
    let before = meters()?;
    take_turns(&mut pair, run.options.measured()).await?;
    let after = meters()?;
    let (elapsed, [first_cpu, _, not_first]) = after[0].since(&before[0]);
    let (_, [second_cpu, ..]) = after[1].since(&before[1]);

    let label = label("command", CLIENTS);
    for (one, cpu) in pair.iter().zip([first_cpu, second_cpu]) {
        one.check_detection().await?;
        let (place, commands) = (usize::from(one.detects), f64::from(one.commands));
        run.table.add(place, &label, ("requests/s", Better::Higher), commands / one.loaded.as_secs_f64());
        let micros = cpu.as_secs_f64() * 1e6 / commands;
        run.table.add(place, &label, ("server CPU µs/request", Better::Lower), micros);
    }
    if not_first.saturating_sub(second_cpu).div_duration_f64(elapsed) > NOISE_LIMIT {
        run.table.mark_disturbed(&label);
    }
    let (on, off) = if pair[0].detects { (first_cpu, second_cpu) } else { (second_cpu, first_cpu) };
    Ok((on.div_duration_f64(off) - 1.0) * 100.0)
}

/// Sends both the same number of commands in the order A B B A, in which a steady drift cancels out.
async fn take_turns([a, b]: &mut [Measured; 2], time: Duration) -> Result<()> {
    (a.commands, a.loaded, b.commands, b.loaded) = (0, Duration::ZERO, 0, Duration::ZERO);
    let start = Instant::now();
    while start.elapsed() < time {
        a.send_batch().await?;
        b.send_batch().await?;
        b.send_batch().await?;
        a.send_batch().await?;
    }
    Ok(())
}

impl Measured {
    async fn start(run: &mut Run, side: &Side, detects: bool) -> Result<Self> {
        let flags = [LIMIT.to_owned(), format!("--app-detect-divergence={detects}")];
        let (system, apps) = with_apps(side, &run.fresh_folder(), Language::Rust, &flags).await?;
        let clients = Batches::connect(&plan(run, &system, Action::Command, CLIENTS).await?)?;
        let batch_commands = if run.options.quick { QUICK_BATCH_COMMANDS } else { BATCH_COMMANDS };
        Ok(Self {
            detects,
            clients,
            batch_commands,
            commands: 0,
            loaded: Duration::ZERO,
            _apps: apps,
            system,
        })
    }

    async fn send_batch(&mut self) -> Result<()> {
        let start = Instant::now();
        self.clients.send(self.batch_commands).await?;
        self.loaded += start.elapsed();
        self.commands += self.batch_commands;
        Ok(())
    }

    /// Fails unless results are compared exactly if detection is on.
    async fn check_detection(&self) -> Result<()> {
        let System::Outrigger(cluster) = &self.system else { bail!("only Outrigger detects divergence") };
        let member = cluster.member(0)?;
        let as_configured = async || {
            let compares = member.metric(COMPARED).await.is_ok_and(|command| command > 0);
            ensure!(
                compares == self.detects,
                "{COMPARED} contradicts --app-detect-divergence={}",
                self.detects
            );
            Ok(())
        };
        cluster.seen("detection as configured", as_configured).await
    }
}

/// The mean of at least four values, and the half-width of its 95 % confidence interval.
fn mean_and_margin(values: &[f64]) -> Option<(f64, f64)> {
    if values.len() < 4 {
        return None;
    }
    let count = values.len() as f64;
    let (mean, freedom) = (values.iter().sum::<f64>() / count, count - 1.0);
    let variance = values.iter().map(|value| (value - mean).powi(2)).sum::<f64>() / freedom;
    // A series for the quantile of Student's t, within 1 % from three degrees of freedom on.
    let t = 1.96 + 2.372 / freedom + 2.823 / freedom.powi(2) + 2.556 / freedom.powi(3);
    Some((mean, t * (variance / count).sqrt()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_margin_is_the_standard_error_times_students_t() {
        // Alternating 1 and 3 have a standard error of 1 / sqrt(count - 1).
        for (count, t) in [(4, 3.182), (12, 2.201), (40, 2.023)] {
            let values: Vec<f64> = [1.0, 3.0].into_iter().cycle().take(count).collect();
            let (mean, margin) = mean_and_margin(&values).unwrap();
            let expected = t / (count as f64 - 1.0).sqrt();
            assert!(mean == 2.0 && (margin / expected - 1.0).abs() < 0.01, "{count}: {mean} ± {margin}");
        }
        assert_eq!(mean_and_margin(&[1.0, 2.0, 3.0]), None);
    }
}
