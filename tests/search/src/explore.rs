//! Breadth-first search, which finds a shortest counterexample.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::fmt::{self, Debug};
use std::hash::{DefaultHasher, Hash, Hasher as _};

/// A state of a protocol. Two states with the same hash must behave alike.
pub(crate) trait State: Clone + Hash {
    type Step: Clone + Debug;

    /// Every step that is possible now.
    fn steps(&self) -> Vec<Self::Step>;

    /// Takes a step. The error is the rule that it breaks.
    fn take(&mut self, step: &Self::Step) -> Result<(), String>;

    /// Names the situations that this state is in, so that a test can show that the search reaches them.
    fn situations(&self) -> Vec<&'static str>;
}

/// A search that broke no rule.
#[derive(Debug, Default)]
pub struct Explored {
    /// The number of distinct states.
    pub states: usize,
    /// The situations that it reached.
    pub situations: BTreeSet<&'static str>,
}

/// Steps that break a rule.
#[derive(Debug)]
pub struct Counterexample {
    /// The rule, and how it is broken.
    pub broken: String,
    /// The steps from the start.
    pub steps: Vec<String>,
}

impl fmt::Display for Counterexample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, after {}", self.broken, self.steps.join(", "))
    }
}

/// A step, and the position of the step before it.
struct Taken<Step> {
    step: Step,
    after: Option<usize>,
}

/// Visits every state that can be reached from `start`.
///
/// States are remembered by 64-bit hashes. Among a million states, the chance that a collision hides one is below one in ten million.
pub(crate) fn explore<S: State>(start: S) -> Result<Explored, Counterexample> {
    let mut seen = HashSet::from([hash_of(&start)]);
    let mut taken: Vec<Taken<S::Step>> = Vec::new();
    let mut situations = BTreeSet::new();
    let mut queue = VecDeque::from([(start, None)]);
    while let Some((state, after)) = queue.pop_front() {
        situations.extend(state.situations());
        for step in state.steps() {
            let mut next = state.clone();
            if let Err(broken) = next.take(&step) {
                return Err(Counterexample { broken, steps: path(&taken, &Taken { step, after }) });
            }
            if seen.insert(hash_of(&next)) {
                queue.push_back((next, Some(taken.len())));
                taken.push(Taken { step, after });
            }
        }
    }
    Ok(Explored { states: seen.len(), situations })
}

fn hash_of(state: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    state.hash(&mut hasher);
    hasher.finish()
}

fn path<Step: Debug>(taken: &[Taken<Step>], last: &Taken<Step>) -> Vec<String> {
    let back = std::iter::successors(Some(last), |step| taken.get(step.after?));
    let mut steps: Vec<String> = back.map(|taken| format!("{:?}", taken.step)).collect();
    steps.reverse();
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts up by 1 or 3 to at most 9.
    #[derive(Clone, Hash)]
    struct Counter {
        value: u8,
        forbidden: u8,
    }

    impl State for Counter {
        type Step = u8;

        fn steps(&self) -> Vec<u8> {
            [1, 3].into_iter().filter(|step| self.value + step <= 9).collect()
        }

        fn take(&mut self, step: &u8) -> Result<(), String> {
            self.value += step;
            if self.value == self.forbidden { Err("forbidden".to_owned()) } else { Ok(()) }
        }

        fn situations(&self) -> Vec<&'static str> {
            if self.value == 9 { vec!["end"] } else { Vec::new() }
        }
    }

    #[test]
    fn each_state_is_visited_once() {
        let explored = explore(Counter { value: 0, forbidden: 10 }).unwrap();
        assert_eq!((explored.states, explored.situations), (10, ["end"].into()));
    }

    #[test]
    fn the_counterexample_is_a_shortest_one() {
        let found = explore(Counter { value: 0, forbidden: 7 }).unwrap_err();
        assert_eq!(found.to_string(), "forbidden, after 1, 3, 3");
    }
}
