use std::collections::HashSet;
use std::io::{BufRead, Write};

use super::*;
use crate::machine::{Context, LoadError};

/// A set of words that is saved in hash order. Some of its commands have the mistakes that the kit must find.
#[derive(Default)]
struct Words<const HAS_DIGEST: bool> {
    words: HashSet<String>,
    unsaved: u8,
}

impl<const HAS_DIGEST: bool> StateMachine for Words<HAS_DIGEST> {
    fn apply(&mut self, _: &[u8]) -> Vec<u8> {
        unreachable!("apply_with is overridden")
    }

    fn save(&self) -> Vec<u8> {
        unreachable!("save_to is overridden")
    }

    fn load(_: &[u8]) -> Result<Self, LoadError> {
        unreachable!("load_from is overridden")
    }

    fn apply_with(&mut self, command: &[u8], context: &Context) -> Vec<u8> {
        match command {
            b"any" => return self.words.iter().next().unwrap().clone().into_bytes(),
            b"context" => {
                return format!("{} {} {}", context.number, context.time_millis, context.seed).into_bytes();
            }
            b"unsaved" => return vec![self.unsaved],
            b"count" => self.unsaved += 1,
            b"clock" => {
                _ = self.words.insert(SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs().to_string());
            }
            b"panic" => panic!("bad command"),
            word => _ = self.words.insert(String::from_utf8_lossy(word).into_owned()),
        }
        Vec::new()
    }

    fn digest(&self) -> Option<Vec<u8>> {
        HAS_DIGEST.then(|| vec![self.unsaved])
    }

    fn save_to(&self, writer: &mut dyn Write) -> Result<(), SaveError> {
        if self.words.contains("unsavable") {
            return Err("no encoding".into());
        }
        Ok(self.words.iter().try_for_each(|word| writeln!(writer, "{word}"))?)
    }

    fn load_from(reader: &mut dyn BufRead) -> Result<Self, LoadError> {
        let words: HashSet<_> = reader.lines().collect::<Result<_, _>>()?;
        if words.contains("unloadable") {
            return Err("unknown word".into());
        }
        Ok(Self { words, unsaved: 0 })
    }
}

fn assert_found<const HAS_DIGEST: bool>(commands: &[&str], number: usize, kind: Kind, text: &str) {
    let found = Check::new().seed(7).run::<Words<HAS_DIGEST>>(commands).unwrap_err();
    assert_eq!((found.number, found.kind), (number as u64, kind), "{found}");
    assert_eq!(found.command, commands[number - 1].as_bytes());
    let report = format!("{found:?}");
    assert!(
        report.contains(text) && report.contains("OUTRIGGER_TEST_SEED=7") && !found.replicas.is_empty(),
        "{report}"
    );
}

#[test]
fn a_correct_machine_passes_and_a_seed_repeats_its_contexts() {
    let run = |seed| Check::new().seed(seed).run::<Words<false>>(["a", "b", "c", "", "context"]).unwrap();
    let results = run(1);
    assert!(results[4].starts_with(b"5 17672256"), "{results:?}");
    assert_eq!(results, run(1));
    assert_ne!(results, run(2));
}

#[test]
fn hash_order_in_a_result_is_found() {
    assert_found::<false>(
        &["a", "any", "b", "c", "d", "e", "any", "any"],
        7,
        Kind::Result,
        "but replica 0 returned",
    );
}

#[test]
fn a_clock_in_the_state_is_found_even_in_whole_seconds() {
    assert_found::<false>(&["a", "clock", "b"], 2, Kind::State, "even without a load");
}

#[test]
fn a_field_that_save_forgets_is_found_by_a_result_or_earlier_by_the_digest() {
    assert_found::<false>(&["a", "count", "b", "unsaved"], 4, Kind::Result, "keep every field");
    assert_found::<true>(&["a", "count", "b", "unsaved"], 2, Kind::State, "keep every field");
}

#[test]
fn a_failure_names_the_method_and_its_error() {
    assert_found::<false>(&["a", "panic"], 2, Kind::Failure, "failed in apply: panic: bad command");
    assert_found::<true>(&["a", "unsavable", "panic"], 2, Kind::Failure, "failed in save: no encoding");
    assert_found::<false>(&["unloadable"], 1, Kind::Failure, "failed in load: unknown word");
}
