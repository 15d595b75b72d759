//! What `sim` does and prints.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use outrigger_mutants::Mutant;

use crate::coverage::{ARBITERS, BOUNDARIES, DATABASE, LASTING, LEARNERS, STEPS, VALUES, VERSIONS};
use crate::generate::{SEEDS_PER_DATABASE, Shape};
use crate::input::{BadInput, Many, One, What, asked, make_room};
use crate::input::{SHRINKING_RUNS, ShapeArgs, chosen};
use crate::runs::{Plan, Total, note_panics, run, run_seeds};
use crate::schedule::{DatabaseFault, Kind, Schedule, ValueFault};
use crate::shrink::shrink;
use crate::world::{Outcome, SECOND};

/// The most faults that a planted bug's failing seed may shrink to.
const FEW_FAULTS: usize = 25;
/// How many of a planted bug's failing seeds first get a short attempt at shrinking, and its length.
const SHORT_ATTEMPTS: usize = 4;
const SHORT_ATTEMPT_RUNS: usize = 30;
const SHORT_SEED_SECONDS: u32 = 20;

/// Runs the command.
#[must_use]
pub fn main() -> ExitCode {
    // A panic is reported as a violation, in one line; RUST_BACKTRACE adds the usual panic message.
    note_panics(std::env::var_os("RUST_BACKTRACE").is_none());
    match asked().map_err(anyhow::Error::new).and_then(carry_out) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.is::<BadInput>() => {
            complain(&format!("sim: {error:#}"));
            ExitCode::from(2)
        }
        Err(error) => {
            say(&format!("sim: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

fn carry_out(what: What) -> anyhow::Result<()> {
    match what {
        What::Run(many) => many_runs(&many),
        What::Replay(one) => replay(&one),
        What::Mutants { only, seeds, threads, shape } => mutants(&only, seeds, threads, shape),
        What::Shrink { one, out, max_runs } => shrink_one(&one, &out, max_runs),
    }
}

/// Progress is printed each time this many seeds have run.
const TOLD_EVERY: u64 = 200;

/// Prints each violation as soon as it is found, and the progress now and then.
fn tell_progress(total: &Total, outcome: &Outcome) {
    if outcome.violation.is_some() {
        say(&format!("found {}", told(outcome)));
    }
    if total.seeds.is_multiple_of(TOLD_EVERY) {
        say(&format!("so far {}", sums(total)));
    }
}

#[allow(clippy::print_stdout, reason = "the one place that prints")]
fn say(text: &str) {
    println!("{text}");
}

#[allow(clippy::print_stderr, reason = "the one place that complains")]
fn complain(text: &str) {
    eprintln!("{text}");
}

fn many_runs(many: &Many) -> anyhow::Result<()> {
    if many.at_least > many.seeds {
        let (least, most) = (many.at_least, many.seeds);
        let what =
            format!("at least {least} seeds are due (AT_LEAST), and {most} are run at the most (SEEDS)");
        return Err(BadInput(what).into());
    }
    let plan = Plan {
        first: many.first,
        count: many.seeds,
        budget: Duration::from_secs(many.budget_seconds),
        threads: many.threads,
        stop_at_failure: false,
        only_databases: many.only_databases,
        only_arbiters: many.only_arbiters,
        observer: Some(tell_progress),
    };
    let total = run_seeds(plan, many.shape.into(), None);
    say(&summary(&total));
    let unmet = unmet(&total);
    if !unmet.is_empty() {
        say(&format!("never met: {}", unmet.join(", ")));
    }
    for failure in total.failures.iter().take(10) {
        say(&told(failure));
        say(&format!("  replay: {}", replaying(&failure.schedule, many.shape.replicas)));
    }
    if let Some(failure) = total.failures.first().filter(|_| many.shrinking_runs > 0) {
        let out = format!("target/sim/seed-{}.json", failure.schedule.seed);
        say(&format!(
            "  {}",
            shrunk_within(&failure.schedule, Path::new(&out), many.shrinking_runs, None)?.1
        ));
    }
    ensure!(total.failures.is_empty(), "{} of {} seeds broke a rule", total.failures.len(), total.seeds);
    ensure!(total.seeds >= many.at_least, "{} seeds were run, {} are due", total.seeds, many.at_least);
    ensure!(!many.all_met || unmet.is_empty(), "not everything was met");
    Ok(())
}

fn mutants(only: &[String], seeds: u64, threads: usize, shape: ShapeArgs) -> anyhow::Result<()> {
    let (mut survivors, mut large) = (Vec::new(), Vec::new());
    let mut all_runs = Total::default();
    let chosen = chosen(only)?;
    let tried = chosen.len();
    for mutant in chosen {
        if !searches_find(mutant) {
            survivors.push(mutant.name());
            continue;
        }
        let only_databases = mutant.name().starts_with("application-");
        let last = if only_databases { seeds.saturating_mul(SEEDS_PER_DATABASE) } else { seeds };
        let last = if needs_arbiter(mutant.name()) {
            last.saturating_mul(crate::generate::SEEDS_PER_ARBITER)
        } else {
            last
        };
        let mut hunt =
            Hunt { name: mutant.name(), next: 1, last, threads, shape: shape.into(), only_databases };
        let total = hunt.next_failure();
        all_runs.merge(&total);
        if total.failures.is_empty() {
            say(&format!("{:<26} SURVIVED {} seeds:{}", mutant.name(), total.seeds, mutant.says()));
            survivors.push(mutant.name());
        }
        if !total.failures.is_empty() && !hunt.finds_small(total)? {
            large.push(mutant.name());
        }
    }
    say(&format!("mutants: {} of {tried} found; in all {}", tried - survivors.len(), sums(&all_runs)));
    ensure!(survivors.is_empty(), "survivors: {}", survivors.join(", "));
    ensure!(large.is_empty(), "not shrunk to {FEW_FAULTS} faults: {}", large.join(", "));
    Ok(())
}

fn needs_arbiter(mutant: &str) -> bool {
    mutant.contains("arbiter")
}

/// Runs the exhaustive searches that must find the bug.
fn searches_find(mutant: Mutant) -> bool {
    outrigger_mutants::plant(Some(mutant));
    let mut searches = outrigger_search::ALL.iter().filter(|search| search.finds.contains(&mutant));
    searches.all(|search| {
        let (found, name) = ((search.run)(), mutant.name());
        match &found {
            Ok(_) => say(&format!("{name:<26} SURVIVED the search of {}:{}", search.name, mutant.says())),
            Err(counterexample) => say(&format!("{name:<26} search of {}: {counterexample}", search.name)),
        }
        found.is_err()
    })
}

/// The search for seeds that find one planted bug.
struct Hunt {
    name: &'static str,
    next: u64,
    last: u64,
    threads: usize,
    shape: Shape,
    /// The bug is in the protection of an application, which no other run has.
    only_databases: bool,
}

impl Hunt {
    /// Whether this failure or a later one shrinks to few faults.
    ///
    /// A seed that needs rare draws shrinks slowly or not at all, so the first few, within a quarter of the seeds, get only a short attempt.
    fn finds_small(&mut self, first: Total) -> anyhow::Result<bool> {
        let (mut total, mut postponed) = (first, Vec::new());
        while let Some(found) = total.failures.first().filter(|_| postponed.len() < SHORT_ATTEMPTS) {
            if self.shrinks(found, &total, SHORT_ATTEMPT_RUNS)? {
                return Ok(true);
            }
            if postponed.is_empty() && self.finds_in_short_seeds(found)? {
                return Ok(true);
            }
            postponed.push(total);
            total = self.next_failure_through(self.last / 4);
        }
        loop {
            if let Some(found) = total.failures.first() {
                if self.shrinks(found, &total, SHRINKING_RUNS)? {
                    return Ok(true);
                }
            } else if postponed.is_empty() {
                return Ok(false);
            }
            total = postponed.pop().unwrap_or_else(|| self.next_failure());
        }
    }

    /// A failure after the schedule's end, as in a race, hardly depends on its faults. Short seeds have few to begin with.
    fn finds_in_short_seeds(&self, found: &Outcome) -> anyhow::Result<bool> {
        let end = u64::from(found.schedule.seconds) * SECOND;
        let is_after_end = found.violation.as_ref().is_some_and(|violation| violation.at > end);
        if !is_after_end || self.only_databases || self.shape.seconds <= SHORT_SEED_SECONDS {
            return Ok(false);
        }
        let total = Self { next: 1, shape: Shape { seconds: SHORT_SEED_SECONDS, ..self.shape }, ..*self }
            .next_failure();
        total.failures.first().map_or(Ok(false), |found| self.shrinks(found, &total, SHORT_ATTEMPT_RUNS))
    }

    /// Runs seeds until one finds the bug.
    fn next_failure(&mut self) -> Total {
        self.next_failure_through(self.last)
    }

    fn next_failure_through(&mut self, last: u64) -> Total {
        let count = (last + 1).saturating_sub(self.next);
        // A limit on the time would report a bug as surviving on a busy machine.
        let budget = Duration::MAX;
        let (first, threads) = (self.next, self.threads);
        let plan = Plan {
            first,
            count,
            budget,
            threads,
            stop_at_failure: true,
            only_databases: self.only_databases,
            only_arbiters: needs_arbiter(self.name),
            observer: None,
        };
        let total = run_seeds(plan, self.shape, Some(self.name));
        self.next = total.failures.first().map_or(first + count, |found| found.schedule.seed + 1);
        total
    }

    /// Prints and shrinks a failure; returns whether few faults are left.
    fn shrinks(&self, found: &Outcome, total: &Total, runs: usize) -> anyhow::Result<bool> {
        say(&format!(
            "{:<26} found by seed {:>3} ({:.1} simulated h, {:.0} s): {}",
            self.name,
            found.schedule.seed,
            total.hours(),
            total.took.as_secs_f64(),
            told(found)
        ));
        let again = replaying(&found.schedule, self.shape.replicas);
        say(&format!("{:<26} replay: {again}", ""));
        let out = Path::new("target/sim").join(self.name).with_extension("json");
        // Shrinking further would take most of the time and could not change the result.
        let (faults, text) = shrunk_within(&found.schedule, &out, runs, Some(FEW_FAULTS))?;
        say(&format!("{:<26} {text}", ""));
        Ok(faults <= FEW_FAULTS)
    }
}

/// The command that runs a generated schedule again.
fn replaying(schedule: &Schedule, replicas: Option<u8>) -> String {
    let Schedule { seed, seconds, mutant, .. } = schedule;
    match (replicas, mutant) {
        (None, None) => format!("make sim SEED={seed} SECONDS_EACH={seconds}"),
        (None, Some(mutant)) => format!("make sim SEED={seed} SECONDS_EACH={seconds} MUTANT={mutant}"),
        (Some(replicas), mutant) => {
            let mutant = mutant.as_ref().map(|name| format!(" --mutant {name}")).unwrap_or_default();
            format!("target/sim/sim replay --seed {seed} --seconds {seconds} --replicas {replicas}{mutant}")
        }
    }
}

fn fault_names() -> Vec<&'static str> {
    [&Kind::NAMES[..], &ValueFault::NAMES, &DatabaseFault::NAMES].concat()
}

fn unmet(total: &Total) -> Vec<&'static str> {
    let all = [
        &fault_names()[..],
        &STEPS,
        &VALUES,
        &VERSIONS,
        &LEARNERS,
        &ARBITERS,
        &DATABASE,
        &LASTING,
        &BOUNDARIES,
    ]
    .concat();
    all.into_iter().filter(|what| total.coverage.of(what) == 0).collect()
}

fn summary(total: &Total) -> String {
    let listed = |is_asked: &dyn Fn(&str) -> bool| {
        let asked = total.coverage.iter().filter(|(what, _)| is_asked(what));
        asked.map(|(what, count)| format!("{what} {count}")).collect::<Vec<_>>().join(", ")
    };
    let (is_fault, is_end) =
        (|what: &str| fault_names().contains(&what), |what: &str| BOUNDARIES.contains(&what));
    let faults: u64 = fault_names().iter().map(|kind| total.coverage.of(kind)).sum();
    format!(
        "steps: {}\nends: {}\nsim: {}, {} violations; {faults} faults: {}",
        listed(&|what| !is_fault(what) && !is_end(what)),
        listed(&is_end),
        sums(total),
        total.failures.len(),
        listed(&is_fault)
    )
}

fn sums(total: &Total) -> String {
    let minutes = total.took.as_secs_f64() / 60.0;
    format!(
        "{} seeds, {:.1} simulated hours in {:.1} min ({:.1} h/min), {} events, {} operations checked",
        total.seeds,
        total.hours(),
        minutes,
        total.hours() / minutes.max(1e-9),
        total.events,
        total.operations
    )
}

fn told(outcome: &Outcome) -> String {
    let seed = outcome.schedule.seed;
    match &outcome.violation {
        Some(violation) => format!(
            "seed {seed}: at {:.3} s: {} is broken: {}",
            violation.at as f64 / SECOND as f64,
            violation.rule,
            violation.what
        ),
        None => format!(
            "seed {seed}: {} events, {} operations, no violation, digest {:016x}",
            outcome.events, outcome.operations, outcome.digest
        ),
    }
}

fn replay(one: &One) -> anyhow::Result<()> {
    let schedule = one.schedule()?;
    let outcome = run(&schedule, one.log);
    if let Some(log) = &outcome.log {
        say(log);
    }
    say(&told(&outcome));
    ensure!(outcome.violation.is_none(), "a rule is broken");
    Ok(())
}

fn shrink_one(one: &One, out: &Path, max_runs: usize) -> anyhow::Result<()> {
    let schedule = one.schedule()?;
    make_room(out)?;
    let outcome = run(&schedule, false);
    ensure!(outcome.violation.is_some(), "{}: there is nothing to shrink", told(&outcome));
    say(&shrunk_within(&schedule, out, max_runs, None)?.1);
    Ok(())
}

/// Shrinks a failing schedule into a file; returns how many faults are left, and a report.
fn shrunk_within(
    schedule: &Schedule,
    out: &Path,
    max_runs: usize,
    enough: Option<usize>,
) -> anyhow::Result<(usize, String)> {
    let mut shrunk = shrink(schedule, max_runs, enough);
    // A schedule file with late faults would be refused.
    shrunk.schedule.drop_late_faults();
    make_room(out)?;
    let text = serde_json::to_string_pretty(&shrunk.schedule).context("a schedule is JSON")?;
    std::fs::write(out, text + "\n").with_context(|| format!("{} cannot be written", out.display()))?;
    let faults = shrunk.schedule.faults.len();
    let what = told(&run(&shrunk.schedule, false));
    for planted in [schedule, &shrunk.schedule] {
        ensure_planted(planted)?;
    }
    let other = if shrunk.is_reseeded { " under another seed" } else { "" };
    let said = format!(
        "shrunk in {} runs from {} to {faults} faults{other}, {} members, {} s; replay: make sim SCHEDULE={}; {what}",
        shrunk.runs,
        schedule.faults.len(),
        shrunk.schedule.replicas,
        shrunk.schedule.seconds,
        out.display()
    );
    Ok((faults, said))
}

/// Checks that the schedule breaks no rule without its planted bug: else it found another bug.
fn ensure_planted(schedule: &Schedule) -> anyhow::Result<()> {
    if let Some(mutant) = &schedule.mutant {
        let control = run(&Schedule { mutant: None, ..schedule.clone() }, false);
        ensure!(control.violation.is_none(), "without {mutant}, {}", told(&control));
    }
    Ok(())
}
