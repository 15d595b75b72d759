//! One turn of a member's real [`Applier`] and [`Unblocker`]. They cannot be cloned, so each turn rebuilds them from a [`Member`].

use std::cell::RefCell;
use std::collections::HashMap;
use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use outrigger_core::applier::{Applier, ApplyItem, ApplyKind};
use outrigger_core::level::Level;
use outrigger_core::membership::Membership;
use outrigger_core::mvcc::{
    Command, Compare, CompareResult, CompareTarget, DeclareLoss, KeyRange, KeySpace, KeyVersion, KvOp, Put,
    Txn, TxnOp, TxnOperation, View,
};
use outrigger_core::roster::Route;
use outrigger_core::state_machine::StateMachine as _;
use outrigger_core::types::{ClusterId, Index, InstallEpoch, MemberId, ProposalId, Term};
use outrigger_core::values::{
    CacheSlot, Extent, NoCopy, Place, ValueFile, ValueId, ValueRef, ValueSource, ValueStore, Values,
};
use outrigger_shell::repair::{Board, Network, Next, Remedy, Reply, Response, Standing, Unblocker, Waiting};
use outrigger_storage::fs::FileSystem as _;
use outrigger_storage::snapshot_store::{Hold, SnapshotStore, ValueOptions, snapshot_dir};
use outrigger_storage::testing::SimFs;

use super::MEMBERS;

const KEY: &str = "k";
const VALUE: &str = "value";
/// The revision that wrote the value.
const REVISION: i64 = 2;
/// The transaction. The entries before it are the membership and the value.
const ENTRY: Index = Index(3);

/// What a member keeps between two turns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Member {
    /// The entry was in its WAL when it started.
    pub(super) is_replaying: bool,
    pub(super) has_applied: bool,
    /// The hold in its memory.
    pub(super) held: Option<Hold>,
    /// The hold on its disk.
    pub(super) durable: Option<Hold>,
    /// What it tells its peers.
    pub(super) shown: Option<Standing>,
    /// It tells a person to restore the cluster.
    pub(super) is_refused: bool,
}

impl Member {
    pub(super) fn restarted(self) -> Self {
        Self { is_replaying: true, held: self.durable, durable: self.durable, ..Self::default() }
    }
}

/// What a member gets when it asks another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Heard {
    NoPeer,
    Silent,
    Response { has_copy: bool, has_applied: bool, shown: Option<Standing> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Decided {
    Fail,
    ByChecksum,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Outcome {
    Written,
    Failed,
}

/// Everything that a turn depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Turn {
    pub(super) own: usize,
    pub(super) member: Member,
    pub(super) has_copy: bool,
    pub(super) heard: [Heard; 3],
    pub(super) is_confirmed: bool,
    /// The decision that it has found in the log.
    pub(super) decision: Option<Decided>,
}

/// The result of a turn.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ran {
    pub(super) member: Member,
    pub(super) outcome: Option<Outcome>,
    pub(super) proposal: Option<Decided>,
}

/// Runs each distinct turn once.
pub(super) struct Turns {
    /// How the transaction compares the value. With the intact value, the comparison holds.
    relation: CompareResult,
    known: RefCell<HashMap<Turn, Ran>>,
}

impl Turns {
    pub(super) fn new(relation: CompareResult) -> Self {
        Self { relation, known: RefCell::default() }
    }

    pub(super) fn take(&self, turn: Turn) -> Result<Ran, String> {
        if let Some(ran) = self.known.borrow().get(&turn) {
            return Ok(*ran);
        }
        let ran = self.run(turn).map_err(|error| error.to_string())?;
        self.known.borrow_mut().insert(turn, ran);
        Ok(ran)
    }

    fn run(&self, turn: Turn) -> Result<Ran, Box<dyn Error>> {
        let Turn { member, .. } = turn;
        let (fs, dir) = (SimFs::default(), Path::new("/data"));
        fs.create_dir(dir)?;
        fs.create_dir(&snapshot_dir(dir))?;
        let store = SnapshotStore::new(fs.shared(), dir, ClusterId(1)).with_values(ValueOptions::default());
        let values = Values { store: Some(Arc::new(Disk { is_intact: turn.has_copy })), ..Values::default() };
        let empty = View::default();
        let space =
            KeySpace::restore_with(&mut KeySpace::snapshot_chunks(&empty).map(Ok), Level::THIRD, values)?;
        let mut applier = Applier::empty(ClusterId(1), space);
        if let Some(hold) = member.held {
            store.hold(ENTRY, hold)?;
            applier.hold(ENTRY);
        }
        let replayed = if member.is_replaying { ENTRY } else { Index(0) };
        let (mut unblocker, board) =
            (Unblocker::new(id(turn.own), store.clone(), replayed)?, Board::default());
        board.findings().confirmed_entry = turn.is_confirmed.then_some(ENTRY);

        applier.apply(InstallEpoch(0), self.log(turn.decision));
        let proposal = loop {
            match unblocker.step(&mut applier, &turn, &board) {
                Some(Next::Apply) => drop(applier.apply(InstallEpoch(0), Vec::new())),
                Some(Next::Wait(_, proposal)) => break proposal,
                None => break None,
            }
        };
        let (findings, has_applied) = (board.findings().clone(), applier.applied() >= ENTRY);
        let shown = findings.waiting.map(|waiting| waiting.standing);
        let held = if let Some(Standing::Held(hold)) = shown { Some(hold) } else { member.held };
        let durable = if held == member.held { member.durable } else { store.holds()?.get(&ENTRY).copied() };
        let is_refused = findings.remedy == Some(Remedy::Restore) && findings.silent.is_empty();
        let outcome = if applier.view().revision().0 > REVISION { Outcome::Written } else { Outcome::Failed };
        Ok(Ran {
            member: Member {
                has_applied,
                held,
                durable,
                shown,
                is_refused,
                is_replaying: member.is_replaying && !has_applied,
            },
            outcome: has_applied.then_some(outcome),
            proposal: proposal.map(|loss| if loss.by_checksum { Decided::ByChecksum } else { Decided::Fail }),
        })
    }

    fn log(&self, decision: Option<Decided>) -> Vec<ApplyItem> {
        let put = |key: &'static str| Put { key: key.into(), value: VALUE.into(), ..Put::default() };
        let given = if self.relation == CompareResult::Equal { VALUE } else { "a" };
        let txn = Txn {
            compare: vec![Compare {
                range: KeyRange { key: KEY.into(), end: Bytes::new() },
                result: self.relation as i32,
                target: Some(CompareTarget::Value(given.into())),
            }],
            success: vec![TxnOperation { op: Some(TxnOp::Put(put("result"))) }],
            failure: Vec::new(),
        };
        let decision = decision.map(|decided| {
            KvOp::DeclareLoss(DeclareLoss {
                lost: vec![KeyVersion { key: KEY.into(), revision: REVISION }],
                found: Vec::new(),
                entry: ENTRY.0,
                by_checksum: decided == Decided::ByChecksum,
            })
        });
        let commands = [KvOp::Put(put(KEY)), KvOp::Txn(txn)].into_iter().chain(decision).zip(1..).map(
            |(op, sequence)| ApplyKind::Command {
                id: ProposalId { member: id(0), boot: 1, nonce: 1, sequence },
                command: Command::new(op).encode_to_bytes(),
                is_awaited: false,
            },
        );
        let routes = MEMBERS.map(|member| (id(member), Route::default())).into();
        let membership = Arc::new(Membership { routes, level: Level::THIRD, ..Membership::default() });
        let kinds =
            [ApplyKind::Membership { membership, conf_state: Arc::default() }].into_iter().chain(commands);
        kinds.zip(1..).map(|(kind, index)| ApplyItem { index: Index(index), term: Term(1), kind }).collect()
    }
}

const fn id(member: usize) -> MemberId {
    MemberId(member as u64 + 1)
}

impl Network for Turn {
    fn peers(&self) -> Vec<MemberId> {
        MEMBERS
            .into_iter()
            .zip(self.heard)
            .filter(|(_, heard)| *heard != Heard::NoPeer)
            .map(|(peer, _)| id(peer))
            .collect()
    }

    fn ask(&self, peer: MemberId, value: Option<&ValueId>) -> Reply {
        let heard = MEMBERS.into_iter().zip(self.heard).find(|(member, _)| id(*member) == peer);
        let Some((_, Heard::Response { has_copy, has_applied, shown })) = heard else { return Reply::Silent };
        Reply::Responded(Response {
            copy: Disk { is_intact: has_copy && value.is_some() }.copy(),
            applied: Index(ENTRY.0 - u64::from(!has_applied)),
            revision: REVISION,
            waiting: shown.map(|standing| Waiting { index: ENTRY, standing }),
        })
    }

    fn view(&self) -> Option<View> {
        None
    }

    fn pause(&self) -> bool {
        false
    }
}

/// A value file in which every value is [`VALUE`].
#[derive(Clone, Copy, Debug)]
struct Disk {
    is_intact: bool,
}

impl Disk {
    fn copy(self) -> Result<Bytes, NoCopy> {
        self.is_intact.then(|| VALUE.into()).ok_or(NoCopy::Lost)
    }
}

impl ValueStore for Disk {
    fn max_inline_bytes(&self) -> usize {
        0
    }

    fn append(&self, _: &[u8]) -> Option<Place> {
        Some(Place::new(Arc::new(ValueFile { id: u64::MAX, source: Arc::new(*self) }), 0))
    }
}

impl ValueSource for Disk {
    fn read(&self, _: ValueRef<'_>, _: &mut CacheSlot) -> Result<Bytes, NoCopy> {
        self.copy()
    }

    fn try_read(&self, _: Extent, _: &mut CacheSlot) -> Option<Bytes> {
        None
    }

    fn read_local(&self, _: Extent) -> Result<Bytes, NoCopy> {
        self.copy()
    }
}
