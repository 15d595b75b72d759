use std::collections::HashSet;
use std::io::{self, BufRead, Write};
use std::ops::RangeInclusive;

use super::*;
use crate::machine::{Context, LoadError, SaveError};

const CORRECT: u8 = 0;
const SAVES_EARLY: u8 = 1;
const CANCELS_EARLY: u8 = 2;
const COUNTS_EARLY: u8 = 3;
const FORGETS_OLD_LAYOUT: u8 = 4;
const FORGETS_COUNT: u8 = 5;
const DIGESTS_BUILD: u8 = 6;

/// Sells seats. Version 2 adds a cancellation, a count of commands, and a layout that other builds load as empty.
#[derive(Default)]
struct Seats<const MIN: u32, const MAX: u32, const BUG: u8 = CORRECT> {
    sold: HashSet<String>,
    count: u32,
}

type First = Seats<1, 1>;
type Undeclared<const BUG: u8 = CORRECT> = Seats<0, 0, BUG>;

impl<const MIN: u32, const MAX: u32, const BUG: u8> StateMachine for Seats<MIN, MAX, BUG> {
    fn apply(&mut self, _: &[u8]) -> Vec<u8> {
        unreachable!("apply_with is overridden")
    }

    fn save(&self) -> Vec<u8> {
        assert_eq!(MAX, 0);
        let mut state = Vec::new();
        self.save_version(&mut state, 0).unwrap();
        state
    }

    fn load(mut state: &[u8]) -> Result<Self, LoadError> {
        assert_eq!(MAX, 0);
        Self::load_version(&mut state, 0)
    }

    fn supported_versions() -> RangeInclusive<u32> {
        MIN..=MAX
    }

    fn apply_with(&mut self, command: &[u8], context: &Context) -> Vec<u8> {
        self.count += u32::from(context.version == 2 || BUG == COUNTS_EARLY);
        match str::from_utf8(command).unwrap().split_once(' ') {
            Some(("sell", seat)) => _ = self.sold.insert(seat.to_owned()),
            Some(("cancel", seat)) if context.version == 2 || BUG == CANCELS_EARLY => {
                _ = self.sold.remove(seat)
            }
            Some(_) => {}
            None => return format!("{} at {}", self.sold.len(), context.version).into_bytes(),
        }
        b"ok".to_vec()
    }

    fn save_version(&self, writer: &mut dyn Write, version: u32) -> Result<(), SaveError> {
        if version == 2 || BUG == SAVES_EARLY {
            write!(writer, "{}:", self.count)?;
        }
        Ok(self.sold.iter().try_for_each(|seat| writeln!(writer, "{seat}"))?)
    }

    fn load_version(reader: &mut dyn BufRead, version: u32) -> Result<Self, LoadError> {
        let text = io::read_to_string(reader)?;
        let (count, sold) = match text.split_once(':') {
            Some((_, sold)) if BUG == FORGETS_COUNT => (0, sold),
            Some((count, sold)) if version == 2 || BUG == SAVES_EARLY => (count.parse()?, sold),
            None if BUG != FORGETS_OLD_LAYOUT => (0, text.as_str()),
            Some(_) | None => (0, ""),
        };
        Ok(Self { sold: sold.lines().map(str::to_owned).collect(), count })
    }

    fn digest_version(&self, _: u32) -> Option<Vec<u8>> {
        assert_ne!(MAX, 0);
        (BUG == DIGESTS_BUILD).then(|| MAX.to_le_bytes().to_vec())
    }
}

/// Every result is "ok", so only the states can show a fault.
fn assert_found<Old: StateMachine, New: StateMachine>(phase: Phase, text: &str) {
    let found =
        Check::new().seed(7).run_upgrade::<Old, New>(&["sell a", "sell b"], &["cancel a"]).unwrap_err();
    assert!(found.phase == phase && found.to_string().contains(text), "{found}");
}

#[test]
fn a_correct_upgrade_returns_the_results_from_both_sides_of_the_rise() {
    let (commands, new_commands) = (["sell a", "sell b", "count"], ["cancel a", "count"]);
    let text = |results: Vec<Vec<u8>>| String::from_utf8(results.join(&b',')).unwrap();
    let results = check_upgrade::<First, Seats<1, 2>>(&commands, &new_commands);
    assert_eq!(text(results.unwrap()), "ok,ok,2 at 1,ok,1 at 2");
    let results = check_upgrade::<Undeclared, Seats<0, 2>>(&commands[..0], &new_commands);
    assert_eq!(text(results.unwrap()), "ok,0 at 2");
    let results = check_upgrade::<Undeclared, Undeclared>(&commands, &new_commands);
    assert_eq!(text(results.unwrap()), "ok,ok,2 at 0,ok,2 at 0");
}

#[test]
fn a_new_layout_before_the_rise_is_found() {
    let text = "in a rollback, at command 1, \"sell a\"";
    assert_found::<First, Seats<1, 2, SAVES_EARLY>>(Phase::Rollback, text);
    assert_found::<Undeclared, Undeclared<SAVES_EARLY>>(Phase::Rollback, text);
    assert_found::<Seats<1, 1, FORGETS_COUNT>, Seats<1, 2, SAVES_EARLY>>(Phase::Mixed, "ignores its version");
}

#[test]
fn a_new_command_that_a_rollback_would_undo_is_found() {
    let text = "at command 3, \"cancel a\"";
    assert_found::<First, Seats<1, 2, CANCELS_EARLY>>(Phase::Rollback, text);
    assert_found::<Undeclared, Undeclared<CANCELS_EARLY>>(Phase::Rollback, text);
}

#[test]
fn a_field_that_either_layout_loses_is_found() {
    assert_found::<First, Seats<1, 2, FORGETS_OLD_LAYOUT>>(Phase::Mixed, "that the old build saved");
    assert_found::<First, Seats<1, 2, COUNTS_EARLY>>(Phase::Rise, "at the rise, command 3");
    assert_found::<First, Seats<1, 2, FORGETS_COUNT>>(Phase::AfterRise, "at command 4, \"cancel a\"");
}

#[test]
fn builds_that_cannot_run_together_are_found() {
    assert_found::<First, Seats<2, 2>>(Phase::Mixed, "add version 1");
    assert_found::<Seats<1, 1, DIGESTS_BUILD>, Seats<1, 2, DIGESTS_BUILD>>(Phase::Mixed, "different digest");
}

#[test]
fn a_single_build_is_checked_at_its_newest_version() {
    assert_eq!(Check::new().run::<Seats<1, 2>>(["sell a", "count"]).unwrap()[1], b"1 at 2");
}
