//! Applications with state machines of their own, one beside each pod: fed by the code that ships, slow, hung, killed, absent, with their state in memory or kept.

mod context;
mod divergence;
mod keys;
mod reads;
mod reserve;
mod saves;
mod skips;
mod upgrades;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use outrigger_core::app_log::{AppLog, Applied, COMMAND_BYTES, Position, ReserveUse, Stamp};
use outrigger_core::applier::Output;
use outrigger_core::error::Refusal;
use outrigger_core::mvcc::{AppBatch, AppCommand, Command, KvOp, KvRefusal, OpAnswer, SetAppLimit};
use outrigger_core::status::Role;
use outrigger_core::types::ClusterId;
use outrigger_shell::app::admission::ReserveGate;
use outrigger_shell::app::feed::{AppFeed, Given, StateRefusal};
use outrigger_shell::app::saver::AppSaver;

use self::context::Context;
use self::divergence::Comparisons;
use self::keys::Keys;
use self::reads::Read;
use self::saves::Save;
use self::skips::Skips;
use self::upgrades::Upgrades;
use super::event::Happening;
use super::process::NodeInput;
use super::{MS, SECOND, Time, World};
use crate::random::Random;

const PURPOSE: u64 = 0xa995;
/// Stands for the applications among the clients: theirs are other calls.
pub(super) const CALLER: usize = usize::MAX;
/// A rise of the version has no call, and counts as the command with this plus its number.
const RISE: u64 = 1 << 60;
/// What each command costs in the log.
const COST_BYTES: u64 = COMMAND_BYTES + size_of::<u64>() as u64;
/// The longest time for which an application hangs or is absent, or none can save.
const LONGEST_FAULT: Time = 60 * SECOND;
/// Every application has everything within this time after the last command.
const HAS_ALL_WITHIN: Time = 60 * SECOND;

/// All applications, and what they have seen together.
#[derive(Debug)]
pub(super) struct Apps {
    random: Random,
    all: BTreeMap<u8, App>,
    /// The one sequence of commands, as the first application was given it.
    sequence: Vec<u64>,
    /// What came with each command of the sequence.
    contexts: Vec<Context>,
    /// By command, what it was proposed with.
    proposed_stamps: BTreeMap<u64, Stamp>,
    proposed_reserves: BTreeMap<u64, ReserveUse>,
    /// The state that each save uploads.
    uploads: BTreeMap<u64, Vec<u8>>,
    skips: Skips,
    keys: Keys,
    upgrades: Upgrades,
    /// By number, the version that the first application was given.
    versions: BTreeMap<u64, u32>,
    comparisons: Comparisons,
    seen: BTreeSet<u64>,
    /// By command, the number that its proposer was told.
    accepted: BTreeMap<u64, u64>,
    highest_accepted: u64,
    /// By the last call of each batch, its first one.
    batches: BTreeMap<u64, u64>,
    refused: BTreeSet<u64>,
    /// Saves that name a progress which the log never had.
    stale_saves: BTreeSet<u64>,
    /// Until then no application can save its state.
    cannot_save_until: Time,
    limit_bytes: u64,
    last: u64,
}

#[derive(Debug, Default)]
struct App {
    /// The stream, and the incarnation of the process that it is to.
    feed: Option<(u32, AppFeed)>,
    cluster: ClusterId,
    position: Position,
    /// The numbers that it has to answer, each with the call that waits for the result; 0 for a saved state.
    unanswered: VecDeque<(u64, u64)>,
    /// The last command that its memory has for certain.
    answered: u64,
    /// Until then it does nothing.
    idle_until: Time,
    hung_at: Option<Time>,
    read: Option<Read>,
    saver: AppSaver,
    gate: ReserveGate,
    save: Option<Save>,
}

impl Apps {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = Random::new(seed, PURPOSE);
        // A run has more than 500 commands, so that they have to be dropped; 40 fill up while nobody saves.
        let limit_bytes = COST_BYTES * if random.chance(500) { 500 } else { 40 };
        Self {
            batches: BTreeMap::new(),
            random,
            limit_bytes,
            all: BTreeMap::new(),
            sequence: Vec::new(),
            contexts: Vec::new(),
            proposed_stamps: BTreeMap::new(),
            proposed_reserves: BTreeMap::new(),
            uploads: BTreeMap::new(),
            skips: Skips::default(),
            keys: Keys::new(seed),
            upgrades: Upgrades::new(seed),
            versions: BTreeMap::new(),
            comparisons: Comparisons::new(seed),
            seen: BTreeSet::new(),
            accepted: BTreeMap::new(),
            highest_accepted: 0,
            refused: BTreeSet::new(),
            stale_saves: BTreeSet::new(),
            cannot_save_until: 0,
            last: 0,
        }
    }
}

impl World {
    pub(super) fn start_apps(&mut self) {
        if self.schedule.apps {
            self.after(SECOND, Happening::Apps);
        }
    }

    /// One of the applications does something.
    pub(super) fn apps_act(&mut self) {
        let pause = self.apps.random.within(5 * MS, 80 * MS);
        self.after(pause, Happening::Apps);
        self.observe_replicas();
        let pod = self.apps.random.below(self.pods.len()) as u8;
        if self.is_arbiter(pod) || (!self.nemesis.is_over && self.disturb_app(pod)) {
            return;
        }
        let mut app = self.apps.all.remove(&pod).unwrap_or_default();
        let standing = self.process(pod).and_then(|process| {
            let running = process.running().filter(|running| running.node().glance().formed)?;
            let turn = if running.node().glance().role == Role::Leader { 0 } else { u32::from(pod) + 1 };
            let (incarnation, applied) = (process.at.incarnation, running.view_index);
            let is_open = app.feed.as_ref().is_some_and(|(of, _)| *of == incarnation);
            (is_open || self.apps.skips.is_known_at(applied))
                .then(|| (incarnation, running.cluster, running.view.app_log().clone(), turn, applied))
        });
        app.hung_at = None;
        match standing.filter(|_| !self.apps.upgrades.is_stopped(pod)) {
            Some((incarnation, cluster, log, turn, applied)) => {
                self.check_app_log(&log);
                self.check_key_table(&log);
                self.compare_replicas(pod, incarnation);
                self.deploy_app(pod, &mut app, &log);
                self.feed(pod, &mut app, (incarnation, cluster, &log));
                self.continue_skip(pod, &log, applied);
                self.end_app_read(&mut app);
                self.save_app((pod, &mut app), (turn, &log));
                if !self.clients.is_over() && self.apps.random.chance(200) {
                    self.propose(pod, &mut app, &log);
                }
            }
            None => app.feed = None,
        }
        let is_connected = app.feed.is_some();
        self.apps.all.insert(pod, app);
        if is_connected && !self.clients.is_over() && self.apps.random.chance(100) {
            self.begin_app_read(pod);
        }
    }

    /// Now and then kills an application, makes it hang, or keeps all from saving; returns whether it does nothing now.
    fn disturb_app(&mut self, pod: u8) -> bool {
        let Apps { random, all, cannot_save_until, .. } = &mut self.apps;
        let app = all.entry(pod).or_default();
        if self.now < app.idle_until {
            return true;
        }
        let until = self.now + random.within(SECOND, LONGEST_FAULT);
        if random.chance(15) {
            app.feed = None;
            // Every other one keeps nothing.
            if pod.is_multiple_of(2) {
                *app = App::default();
            }
            if random.chance(50) {
                app.idle_until = until;
                self.coverage.note("application was absent");
            }
        } else if app.feed.is_some() && random.chance(2) {
            if random.chance(500) {
                app.idle_until = until;
                app.hung_at = Some(self.now);
                self.coverage.note("application hung");
            } else {
                *cannot_save_until = until;
            }
        }
        self.now < app.idle_until
    }

    /// Gives an application what it has room for, and takes some of its answers.
    fn feed(&mut self, pod: u8, app: &mut App, (incarnation, cluster, log): (u32, ClusterId, &AppLog)) {
        let open = app.feed.take().filter(|(of, _)| *of == incarnation).map(|(_, feed)| feed);
        let is_open = open.is_some();
        let mut feed =
            match open.map_or_else(|| AppFeed::begin(log, cluster, (app.cluster, app.position)), Ok) {
                Ok(feed) => feed.supporting(self.apps.upgrades.build(pod)),
                // This member lags behind the one that the application had before: it would ask for a barrier.
                Err(StateRefusal::Ahead { .. }) => return,
                Err(refusal @ (StateRefusal::OtherCluster { .. } | StateRefusal::OtherHistory { .. })) => {
                    return self.broken("an application's state is continued", refusal.to_string());
                }
            };
        if feed.version(log).is_err() {
            return self.coverage.note("application was refused for its version");
        }
        if !is_open {
            let is_first = app.position.number == 0;
            self.coverage.note(if is_first { "application began" } else { "application went on" });
            self.apps.comparisons.connected(pod, app.position.number);
            app.unanswered.clear();
            app.answered = app.position.number;
            (app.saver, app.save, app.read) = (AppSaver::default(), None, None);
        }
        app.cluster = cluster;
        match feed.next(log) {
            None => {}
            Some(Given::State(saved)) => {
                self.apps.comparisons.loading(pod, saved.at.number);
                self.check_version(pod, saved.at.number, log);
                self.load_app(app, &saved);
            }
            Some(Given::Commands(commands)) => {
                for applied in commands {
                    self.check_version(pod, applied.at.number, log);
                    self.see_given(app, &applied);
                }
            }
        }
        self.take_app_answers(pod, app, &mut feed);
        app.feed = Some((incarnation, feed));
    }

    fn take_app_answers(&mut self, pod: u8, app: &mut App, feed: &mut AppFeed) {
        for _ in 0..self.apps.random.below(app.unanswered.len() + 1) {
            let (number, call) = app.unanswered.pop_front().unwrap_or_default();
            if self.apps.comparisons.answered(pod, number, call) {
                self.broken("a faithful replay is not reported", format!("command {number} of orders-{pod}"));
            }
            match feed.answered(number) {
                Ok((_, caller)) if caller.call == call || (caller.call == 0 && call >= RISE) => {
                    app.answered = number
                }
                Ok((_, caller)) => {
                    let what =
                        format!("that of command {number} goes to call {}, not to {call}", caller.call);
                    return self.broken("a result goes to its caller", what);
                }
                Err(problem) => return self.broken("answers come in order", problem.to_string()),
            }
        }
    }

    /// Checks a command against the one sequence that all applications see.
    fn see_given(&mut self, app: &mut App, applied: &Applied) {
        let Position { number, .. } = applied.at;
        let given = applied.command.last_chunk().copied().map_or(0, u64::from_le_bytes);
        let command = if applied.skipped && applied.command.is_empty() { applied.caller.call } else { given };
        let command = if applied.skipped && command == 0 { RISE + number } else { command };
        if applied.skipped && given != 0 {
            self.broken("a skipped command comes without its bytes", format!("command {number} has them"));
        }
        if number != app.position.number + 1 {
            let what = format!("command {number} follows {}", app.position.number);
            self.broken("an application misses no command", what);
        }
        app.position = applied.at;
        // A command is the number of the call that proposed it.
        app.unanswered.push_back((number, command));
        let place = usize::try_from(number).unwrap_or(usize::MAX).saturating_sub(1);
        self.check_context(place, applied);
        match self.apps.sequence.get(place) {
            Some(first) if *first != command => {
                let what = format!("command {number} is {command} here and {first} elsewhere");
                self.broken("all applications see one sequence", what);
            }
            Some(_) => {}
            None => {
                self.apps.sequence.push(command);
                self.check_key(command, applied);
                if !self.apps.seen.insert(command) {
                    self.broken("a command is applied once", format!("{command}, again as number {number}"));
                }
                if self.apps.refused.contains(&command) {
                    self.broken("a refused command is not applied", format!("{command}, as number {number}"));
                }
            }
        }
    }

    fn propose(&mut self, pod: u8, app: &mut App, log: &AppLog) {
        if log.limit_bytes() == 0 {
            return self.propose_op(pod, KvOp::SetAppLimit(SetAppLimit { bytes: self.apps.limit_bytes }));
        }
        let first = self.apps.last + 1;
        let plain = |call: u64| AppCommand {
            command: call.to_le_bytes().to_vec().into(),
            member: 1,
            call,
            ..AppCommand::default()
        };
        let is_batch = self.apps.random.chance(100);
        let mut stamped = |call| {
            let Stamp { time_millis, seed } = self.stamp(pod, call);
            let key = self.apps.keys.draw(call, log);
            let command = Keys::command(call, key.as_deref());
            AppCommand {
                command,
                time_millis,
                seed,
                reserve: self.reserve_use(app, log, call).into(),
                key,
                ..plain(call)
            }
        };
        let op = if is_batch {
            let commands = (first..=first + 2).map(stamped).collect();
            self.apps.last += 2;
            self.apps.batches.insert(first + 2, first);
            KvOp::AppBatch(AppBatch { commands })
        } else {
            KvOp::AppCommand(stamped(first))
        };
        self.propose_op(pod, op);
        self.maybe_hold(pod, log);
    }

    fn propose_op(&mut self, pod: u8, op: KvOp) {
        self.propose_command(pod, &Command::new(op));
    }

    fn propose_command(&mut self, pod: u8, command: &Command) {
        self.apps.last += 1;
        let call = self.apps.last;
        let command = command.encode_to_bytes();
        self.with_process(pod, |world, process| {
            world.node_inputs(process, [NodeInput::Propose { command, caller: (CALLER, call) }])
        });
    }

    /// Notes what the proposer of a command is told.
    pub(super) fn app_answered(&mut self, call: u64, outcome: Result<Output, Refusal>) {
        let first = self.apps.batches.remove(&call).unwrap_or(call);
        match outcome {
            Ok(Output::Kv(answer)) => match answer.result {
                Ok(OpAnswer::Accepted(at)) => {
                    if first < call {
                        self.coverage.note("batch of commands accepted");
                    }
                    self.apps.accepted.extend((first..=call).map(|one| (one, at.number - (call - one))));
                    self.apps.highest_accepted = self.apps.highest_accepted.max(at.number);
                }
                Ok(_) => {}
                Err(refusal) => {
                    if refusal == KvRefusal::AppLogFull {
                        self.coverage.note("application's commands filled their space");
                    }
                    self.coverage.add("repeated key rejected", (refusal == KvRefusal::AppKeyRejected).into());
                    self.apps.refused.extend(first..=call);
                }
            },
            Ok(Output::Duplicate | Output::Opaque(_))
            | Err(Refusal::Timeout | Refusal::OutcomeUnknown | Refusal::Stopped) => {}
            Err(_) => self.apps.refused.extend(first..=call),
        }
    }

    /// Waits until every application has everything, and looks for the commands that were accepted.
    pub(super) fn check_apps(&mut self) {
        let end = self.now + HAS_ALL_WITHIN;
        while self.schedule.apps && self.violation.is_none() {
            let behind =
                self.operator.pods().into_iter().filter(|pod| !self.is_arbiter(*pod)).find_map(|pod| {
                    let last = self.process(pod)?.running()?.view.app_log().last().number;
                    let has = self.apps.all.get(&pod).map_or(0, |app| app.position.number);
                    (has < last).then(|| format!("that of orders-{pod} has {has} of {last} commands"))
                });
            let Some(behind) = behind else { break };
            if self.now >= end {
                self.broken("every application gets everything", behind);
            }
            self.run_until(self.now + 500 * MS);
        }
        self.check_divergence_is_reported();
        let is_lost = |(command, number): &(&u64, &u64)| {
            let place = usize::try_from(**number).unwrap_or(usize::MAX).saturating_sub(1);
            self.apps.sequence.get(place) != Some(*command)
        };
        if let Some((command, number)) = self.apps.accepted.iter().find(is_lost) {
            let what = format!("{command} was accepted as number {number}");
            self.broken("an accepted command is there", what);
        }
        self.check_upgrades();
    }
}
