//! Estimates how long a replica takes for a command. All times are in seconds.

/// Assumed until the replica has answered.
const FIRST_COST: f64 = 0.005;
/// The weight that the earlier measurements keep at each new one.
const DECAY: f64 = 0.75;
const MIN_TURN: f64 = 0.05;
const MAX_TURN: f64 = 0.5;

/// The lower of the last two values, which ignores a single pause such as a save.
#[derive(Clone, Copy, Debug, Default)]
struct LowerOfTwo(f64, f64);

impl LowerOfTwo {
    const fn push(&mut self, value: f64) {
        *self = Self(self.1, value);
    }

    const fn get(self) -> f64 {
        self.0.min(self.1)
    }
}

#[derive(Debug)]
pub(super) struct Speed {
    seconds: f64,
    commands: f64,
    recent_cost: LowerOfTwo,
    /// The time for a message with one command.
    single: LowerOfTwo,
}

impl Default for Speed {
    fn default() -> Self {
        Self {
            seconds: FIRST_COST,
            commands: 1.0,
            recent_cost: LowerOfTwo::default(),
            single: LowerOfTwo::default(),
        }
    }
}

impl Speed {
    /// Records one message of answers.
    pub(super) fn measured(&mut self, commands: usize, seconds: f64) {
        self.seconds = self.seconds * DECAY + seconds;
        self.commands = self.commands * DECAY + commands as f64;
        self.recent_cost.push(seconds / commands as f64);
        if commands == 1 {
            self.single.push(seconds);
        }
    }

    pub(super) fn cost(&self) -> f64 {
        (self.seconds / self.commands).max(1e-9)
    }

    pub(super) fn optimistic_cost(&self) -> f64 {
        self.cost().min(self.recent_cost.get())
    }

    /// The work in one message. A replica that syncs a slow disk for each message needs room for a second command, or its messages could never grow.
    pub(super) fn turn(&self) -> f64 {
        (2.0 * self.single.get()).clamp(MIN_TURN, MAX_TURN)
    }
}
