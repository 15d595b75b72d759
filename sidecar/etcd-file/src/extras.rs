//! What a file holds besides keys and leases: cluster metadata, and the application's state and commands.

use std::time::SystemTime;

use bytes::Bytes;
use outrigger_core::app_log::{
    AppLog, AppSnapshot, Applied, COMMAND_BYTES, MAX_LIMIT_BYTES, MAX_RESERVE_BYTES, Position, Versions,
};
use outrigger_core::mvcc::View;
use outrigger_core::snapshot::SavedState;
use outrigger_proto::ancestry;
use serde::de::IgnoredAny;

use super::errors::Problem;
use super::open::Buckets;
use super::{
    APP_COMMANDS, APP_STATE, APP_STATE_AT, MEMBERS, METADATA, OWN, TAKEN, idempotency, stamps, versions,
};

const NO_COMMAND: Problem = Problem::Content("the application's state is of no command");

/// A summary of these buckets. Only the metadata, which is limited to 1 MiB, is kept.
#[derive(Default)]
pub(super) struct Extras {
    /// The metadata, with an empty view.
    saved: SavedState,
    pub(super) taken: Option<u64>,
    pub(super) index: Option<u64>,
    pub(super) cluster: Option<u64>,
    /// Whether the file names members of an etcd.
    pub(super) has_members: bool,
    pub(super) commands: usize,
    commands_bytes: u64,
    pub(super) versions: Versions,
    /// The number of the last command in the application's state; `None` without a state.
    state_at: Option<u64>,
    state_pieces: u64,
    state_bytes: u64,
}

impl Extras {
    /// Validates the buckets.
    pub(super) fn check(buckets: &Buckets<'_>) -> Result<Self, Problem> {
        let extras = Self::read(buckets, |_| {}, |_| {})?;
        stamps::read(buckets, extras.state_at.unwrap_or(0), extras.commands as u64, |_, _| {})?;
        idempotency::read(buckets)?;
        Ok(extras)
    }

    /// Validates the buckets, and adds their content to the keyspace.
    pub(super) fn load(buckets: &Buckets<'_>, view: View) -> Result<SavedState, Problem> {
        let (mut commands, mut pieces) = (Vec::new(), Vec::new());
        let extras = Self::read(
            buckets,
            |command| commands.push(Applied::from(Bytes::copy_from_slice(command))),
            |piece| pieces.push(Bytes::copy_from_slice(piece)),
        )?;
        let mut unstamped = commands.iter_mut();
        let time_millis =
            stamps::read(buckets, extras.state_at.unwrap_or(0), extras.commands as u64, |stamp, skipped| {
                if let Some(command) = unstamped.next() {
                    (command.stamp, command.skipped) = (stamp, skipped);
                }
            })?;
        let state = extras.state_at.map(|number| {
            let mut state = AppSnapshot::begin(Position { number, ..Position::default() }, 0);
            pieces.into_iter().for_each(|piece| state.push(piece));
            state
        });
        let mut log = AppLog::restored(state, commands);
        if let Some(time_millis) = time_millis {
            log = log.with_time(stamps::resumed_time(time_millis, extras.taken, SystemTime::now()));
        }
        log.restore_versions(extras.versions);
        log.set_keys(idempotency::read(buckets)?);
        Ok(SavedState { view: view.with_app_log(log), ..extras.saved })
    }

    pub(super) fn metadata_keys(&self) -> usize {
        self.saved.metadata.keys().filter(|key| *key != ancestry::METADATA_KEY).count()
    }

    pub(super) fn app_state_bytes(&self) -> Option<u64> {
        self.state_at.map(|_| self.state_bytes)
    }

    fn read(
        buckets: &Buckets<'_>,
        mut take_command: impl FnMut(&[u8]),
        mut take_piece: impl FnMut(&[u8]),
    ) -> Result<Self, Problem> {
        let mut extras = Self::default();
        buckets.each(MEMBERS, |_, _| {
            extras.has_members = true;
            Ok(())
        })?;
        buckets.each(OWN, |key, value| extras.own(key, value))?;
        buckets.each(APP_COMMANDS, |key, value| extras.command(key, value).map(|()| take_command(value)))?;
        buckets.each(APP_STATE, |key, value| extras.piece(key, value).map(|()| take_piece(value)))?;
        extras.versions = versions::read(buckets, extras.state_at.unwrap_or(0) + extras.commands as u64)?;
        Ok(extras)
    }

    /// A pair of the bucket that only this program writes.
    fn own(&mut self, key: &[u8], value: &[u8]) -> Result<(), Problem> {
        let number = value.try_into().ok().map(u64::from_be_bytes);
        if key == APP_STATE_AT {
            self.state_at =
                Some(number.filter(|number| (1..u64::MAX / 2).contains(number)).ok_or(NO_COMMAND)?);
        }
        if key == super::INDEX {
            self.index = number;
        }
        if key == super::CLUSTER {
            self.cluster = number;
        }
        if key == TAKEN {
            self.taken = number;
        }
        let Some(key) = key.strip_prefix(METADATA).filter(|_| key != versions::KEY) else { return Ok(()) };
        let key = String::from_utf8(key.to_vec());
        let key = key.map_err(|_| Problem::Content("a key of the cluster's metadata is no text"))?;
        if serde_json::from_slice::<IgnoredAny>(value).is_err() {
            return Err(Problem::Content("a value of the cluster's metadata is no JSON"));
        }
        let added = self.saved.add_metadata(key, Bytes::copy_from_slice(value));
        added.map_err(|_| Problem::Content("the cluster's metadata is larger than a cluster's may be"))
    }

    fn command(&mut self, key: &[u8], value: &[u8]) -> Result<(), Problem> {
        self.commands += 1;
        if key != self.state_at.unwrap_or(0).saturating_add(self.commands as u64).to_be_bytes() {
            return Err(Problem::Content("a command of the application is missing"));
        }
        self.commands_bytes += value.len() as u64 + COMMAND_BYTES;
        if self.commands_bytes > MAX_LIMIT_BYTES + MAX_RESERVE_BYTES {
            return Err(Problem::Content("the application's commands are larger than any cluster's may be"));
        }
        Ok(())
    }

    fn piece(&mut self, key: &[u8], value: &[u8]) -> Result<(), Problem> {
        self.state_at.ok_or(NO_COMMAND)?;
        if value.is_empty() || key != self.state_pieces.to_be_bytes() {
            return Err(Problem::Content("a piece of the application's state is missing"));
        }
        self.state_pieces += 1;
        self.state_bytes += value.len() as u64;
        if self.state_bytes > MAX_LIMIT_BYTES {
            return Err(Problem::Content("the application's state is larger than any cluster's may be"));
        }
        Ok(())
    }
}
