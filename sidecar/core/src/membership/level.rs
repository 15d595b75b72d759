//! What the cluster's feature level allows, and when it may rise.

use outrigger_mutants::mutant;
use prost::Message as _;

use super::{Liveness, Membership};
use crate::error::{Fatal, Refusal};
use crate::level::Level;
use crate::log::ConfState;
use crate::mvcc;
use crate::types::Index;

/// Refuses a command that needs a higher level than the cluster has.
///
/// Only the member that a client asked has to check this: the level never falls, and what it proposes stands in the log behind the
/// entry that raised the level.
pub(crate) fn refuses(membership: &Membership, understood: Level, command: &[u8]) -> Option<Refusal> {
    let level = membership.level;
    if level >= understood || mutant!(LevelNotAwaited) {
        return None;
    }
    // What does not decode here is not of the built-in key space; an application looks after its own commands.
    let needed = mvcc::Command::decode(command).ok()?.needs();
    (needed > level).then(|| Refusal::LevelTooLow { needed, level, older: older(membership, needed) })
}

/// The members that do not understand a level, with their versions.
fn older(membership: &Membership, needed: Level) -> String {
    let older = membership.routes.values().filter(|route| route.level < needed);
    older.map(|route| format!("{} ({})", route.name, route.version)).collect::<Vec<_>>().join(", ")
}

/// Ends the node at the entry or snapshot that raised the cluster's level above what this build understands.
///
/// # Errors
/// [`Fatal::LevelTooHigh`].
pub(crate) fn check(membership: &Membership, understood: Level, index: Index) -> Result<(), Fatal> {
    let level = membership.level;
    if level <= understood { Ok(()) } else { Err(Fatal::LevelTooHigh { index, level, understood }) }
}

/// The level to which the cluster's can rise: the highest one that all members understand.
///
/// `None` if there is no higher one, or if a member is silent: it may come back with an older build.
pub(crate) fn next(membership: &Membership, conf_state: &ConfState, liveness: &Liveness) -> Option<Level> {
    let members = conf_state.voters.iter().chain(&conf_state.learners);
    let understood =
        members.map(|id| Some(membership.routes.get(id).filter(|_| liveness.is_alive(*id))?.level));
    let common = understood.collect::<Option<Vec<Level>>>()?.into_iter().min()?;
    (common > membership.level).then_some(common)
}

/// The level at which a cluster is formed: the highest one that all founders understand.
///
/// A founder's route may still have the level of the version that began the bootstrap, which is no longer admitted.
pub(crate) fn of_founders(membership: &Membership, conf_state: &ConfState) -> Level {
    let founders = conf_state.voters.iter().filter_map(|id| membership.routes.get(id));
    founders.map(|route| route.level).min().unwrap_or_default().max(Level::OLDEST)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::app_log::{KeyRecords, KeyResult, KeyUse, UsedKey};
    use crate::auth::AuthCommand;
    use crate::mvcc::{Amend, AppBatch, AppCommand, Command, DeclareLoss, KvOp, Put, SetAppVersion, SkipApp};
    use crate::roster::Route;
    use crate::types::MemberId;
    use crate::wire;

    /// Members 0, 1, … that understand these levels, in a cluster of this level.
    fn members(level: u32, understood: &[u32]) -> Membership {
        let route = |(id, level): (u64, &u32)| {
            let name = format!("orders-{id}");
            (MemberId(id), Route { name, version: "0.1.0".into(), level: Level(*level), ..Route::default() })
        };
        let routes = (0..).zip(understood).map(route).collect();
        Membership { level: Level(level), routes, ..Membership::default() }
    }

    #[test]
    fn a_put_needs_no_more_than_the_oldest_level() {
        let put = Command::new(KvOp::Put(Put::default()));
        assert_eq!(refuses(&members(4, &[4, 5]), Level(5), &put.encode_to_bytes()), None);
    }

    #[test]
    fn no_cluster_is_formed_below_the_oldest_level() {
        let conf_state = ConfState { voters: vec![MemberId(0), MemberId(1)], ..ConfState::default() };
        for (understood, formed) in [([1, 4], 4), ([5, 4], 4), ([5, 5], 5)] {
            assert_eq!(of_founders(&members(1, &understood), &conf_state), Level(formed));
        }
    }

    /// A protobuf message whose only field is an empty message with this tag.
    fn only_field(tag: u32) -> Vec<u8> {
        let mut bytes = Vec::new();
        prost::encoding::message::encode(tag, &(), &mut bytes);
        bytes
    }

    /// The tags of a message's fields. A decoder skips an unknown field, but rejects a known one with the wrong wire type.
    fn known_tags<M: prost::Message + Default>() -> Vec<u32> {
        let is_known = |tag: &u32| {
            let mut bytes = Vec::new();
            prost::encoding::fixed32::encode(*tag, &1, &mut bytes);
            M::decode(bytes.as_slice()).ok().is_none_or(|message| message.encoded_len() > 0)
        };
        (1..1000).filter(is_known).collect()
    }

    #[test]
    fn released_levels_gain_no_commands() {
        let tags_of = |level| -> Vec<u32> {
            let command = |tag| Command::from_bytes(&only_field(tag)).filter(|command| command.op.is_some());
            (1..1000).filter(|tag| command(*tag).is_some_and(|command| command.needs() == level)).collect()
        };
        let released: Vec<u32> = (1..=14).chain(16..=19).collect();
        assert_eq!(tags_of(Level::FOURTH), released, "a new command needs level 5");
        assert_eq!(known_tags::<AuthCommand>(), Vec::from_iter(1..=11), "a new auth command needs level 5");
        assert_eq!(known_tags::<SkipApp>(), [1, 2, 3, 4], "a new step of a skip needs level 5");
        assert_eq!(known_tags::<DeclareLoss>(), [1, 2, 3, 4], "a new field of a loss needs level 5");
        assert_eq!(known_tags::<SetAppVersion>(), [1, 2], "a new field of a rise needs level 5");
        assert_eq!(known_tags::<AppBatch>(), [1], "a new field of a batch needs level 5");
        assert_eq!(known_tags::<AppCommand>(), Vec::from_iter(1..=7), "a new field needs level 5");
        assert_eq!(known_tags::<KeyUse>(), [1, 2, 3, 4], "a new field of a key's use needs level 5");
        assert_eq!(known_tags::<KeyRecords>(), [1, 2, 3, 4], "a new field of the keys needs level 5");
        assert_eq!(known_tags::<UsedKey>(), Vec::from_iter(1..=7), "a new field of a key needs level 5");
        assert_eq!(known_tags::<KeyResult>(), [1, 2, 3], "a new field of a result needs level 5");
        assert_eq!(known_tags::<Amend>(), [1, 2], "a new field of an amendment needs level 5");
    }

    #[test]
    fn released_levels_gain_no_other_kinds_of_entries() {
        const REMEDY: &str = "propose a new kind of entry only from level 5 on, then list it here";
        let is_entry = |kind: &u8| {
            [0, 64]
                .into_iter()
                .any(|len| wire::decode_payload(&[vec![*kind], vec![1; len]].concat().into()).is_some())
        };
        assert_eq!((0..=u8::MAX).filter(is_entry).collect::<Vec<_>>(), [1, 2, 3], "{REMEDY}");
        let is_change = |tag: &u32| {
            wire::MembershipCommand::decode(only_field(*tag).as_slice())
                .is_ok_and(|command| command.op.is_some())
        };
        assert_eq!((1..1000).filter(is_change).collect::<Vec<_>>(), [2, 3, 4, 5, 6, 9, 10], "{REMEDY}");
        assert_eq!(known_tags::<wire::ArbiterWire>(), [1, 2], "{REMEDY}");
    }

    #[test]
    fn a_build_stops_above_its_own_level_and_not_at_it() {
        assert!(check(&members(2, &[]), Level(2), Index(7)).is_ok());
        let refused = check(&members(3, &[]), Level(2), Index(7));
        assert!(matches!(refused, Err(Fatal::LevelTooHigh { index: Index(7), level: Level(3), .. })));
    }

    #[test]
    fn who_holds_a_level_back_is_named_with_its_version() {
        assert_eq!(older(&members(1, &[2, 1, 1]), Level(2)), "orders-1 (0.1.0), orders-2 (0.1.0)");
    }

    #[test]
    fn a_refusal_says_whom_the_level_waits_for_or_that_only_time_is_missing() {
        let told = |understood: &[u32]| {
            let older = older(&members(1, understood), Level(2));
            Refusal::LevelTooLow { needed: Level(2), level: Level(1), older }.to_string()
        };
        assert!(told(&[2, 1]).ends_with("older ones are: orders-1 (0.1.0)"));
        let waits = told(&[2, 2]);
        assert!(waits.contains("all members understand it") && waits.ends_with("says when"), "{waits}");
    }

    #[test]
    fn the_level_rises_to_what_all_members_understand_and_never_while_one_is_silent() {
        for (level, understood, silent, expected) in [
            (1, [1, 1, 1], None, None),
            (1, [2, 2, 1], None, None),
            (1, [2, 3, 2], None, Some(Level(2))),
            (2, [2, 3, 2], None, None),
            (1, [2, 2, 2], Some(1), None),
        ] {
            let members = members(level, &understood);
            let ids = || members.routes.keys().copied();
            let conf_state = ConfState {
                voters: ids().take(2).collect(),
                learners: vec![MemberId(2)],
                ..ConfState::default()
            };
            let heard = ids().filter(|id| Some(id.0) != silent).map(|id| (id, 0)).collect();
            let liveness = Liveness { silent_ticks: heard, leading_ticks: 9, election_ticks: 3 };
            assert_eq!(next(&members, &conf_state, &liveness), expected, "{level} {understood:?} {silent:?}");
        }
    }

    #[cfg(feature = "next-level")]
    #[test]
    fn a_command_of_the_next_level_waits_until_the_cluster_has_it() {
        let put = Put { key: "next-level/a".into(), ..Put::default() };
        let command = Command::new(KvOp::Put(put)).encode_to_bytes();
        let (newest, next) = (Level::UNDERSTOOD.0, Level::UNDERSTOOD.0 + 1);
        assert!(matches!(
            refuses(&members(newest, &[next, newest]), Level(next), &command),
            Some(Refusal::LevelTooLow { needed, level, .. }) if (needed.0, level.0) == (next, newest)
        ));
        assert_eq!(refuses(&members(next, &[next, next]), Level(next), &command), None);
    }
}
