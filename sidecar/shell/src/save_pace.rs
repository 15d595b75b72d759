//! How fast an application's state goes into the log.
//!
//! Other writes wait for the piece in their batch, on the network and in every WAL. So while there are any, pieces are
//! small and their rate is limited. Only a finished save frees space for commands, so keeping up with them comes first.

use std::time::Duration;

use outrigger_core::types::Index;

/// The rate of a save while other entries are committed.
const BUSY_BYTES_PER_SECOND: u64 = 6 << 20;
/// The smallest piece. Each one is an entry, and applying it copies the list of those before it.
const MIN_PIECE_BYTES: u64 = 32 << 10;
/// After this long without another entry, the cluster counts as idle.
const IDLE_AFTER: Duration = Duration::from_millis(50);

/// What the saving member has applied.
#[derive(Clone, Copy, Debug)]
pub struct Applied {
    /// The applied index.
    pub index: Index,
    /// The size of the retained commands.
    pub commands_bytes: u64,
    /// The limit for the commands, and for the state.
    pub limit_bytes: u64,
}

/// The size of each piece of one save, and the pause after it.
#[derive(Debug)]
pub struct SavePace {
    max_piece_bytes: u64,
    piece_bytes: u64,
    total_bytes: u64,
    sent_bytes: u64,
    start: Applied,
    last_index: Index,
    /// A moving average of the time to commit a piece.
    round_trip: Duration,
    /// The time since another entry was last seen, or since the start.
    idle: Duration,
}

impl SavePace {
    /// Starts after the save's first entry is applied. `total_bytes` is 0 if the state's size is unknown.
    #[must_use]
    pub fn new(total_bytes: u64, max_piece_bytes: usize, start: Applied) -> Self {
        let max_piece_bytes = max_piece_bytes as u64;
        Self {
            max_piece_bytes,
            piece_bytes: MIN_PIECE_BYTES.min(max_piece_bytes),
            total_bytes: if total_bytes == 0 { start.limit_bytes } else { total_bytes },
            sent_bytes: 0,
            start,
            last_index: start.index,
            round_trip: Duration::ZERO,
            idle: Duration::ZERO,
        }
    }

    /// The size of the next piece; only the last one may be smaller.
    #[must_use]
    pub fn piece_bytes(&self) -> usize {
        usize::try_from(self.piece_bytes).unwrap_or(usize::MAX)
    }

    /// Records that a piece was applied `took` after it was proposed, and returns the pause before the next one.
    pub fn committed(&mut self, took: Duration, now: Applied) -> Duration {
        let had_others = now.index > self.last_index.next();
        self.last_index = now.index;
        self.sent_bytes += self.piece_bytes;
        self.idle = if had_others { Duration::ZERO } else { self.idle + took };
        // Capped, so that an election does not enlarge the next hundred pieces.
        self.round_trip = (self.round_trip * 7 + took.min(time_for(self.max_piece_bytes))) / 8;

        let missing_bytes = if self.idle >= IDLE_AFTER {
            self.max_piece_bytes
        } else {
            self.due_bytes(now).saturating_sub(self.sent_bytes)
        };
        let pause =
            if missing_bytes > 0 { Duration::ZERO } else { time_for(self.piece_bytes).saturating_sub(took) };
        self.idle += pause;
        // One piece is in flight at a time, so a slow network or disk needs larger ones for the same rate.
        let paced_bytes = bytes_in(self.round_trip).max(MIN_PIECE_BYTES);
        self.piece_bytes = paced_bytes.max(missing_bytes).min(self.max_piece_bytes);
        pause
    }

    /// How much of the state must be sent by now, in proportion to the commands that arrived since the start.
    ///
    /// The save must end before they take a quarter of the limit, when the next save is due, and before all retained
    /// commands take three quarters, when the member reports that nothing is saved.
    fn due_bytes(&self, now: Applied) -> u64 {
        let quarter = now.limit_bytes / 4;
        let allowed_bytes = quarter.min((3 * quarter).saturating_sub(self.start.commands_bytes));
        let new_bytes = now.commands_bytes.saturating_sub(self.start.commands_bytes);
        if new_bytes >= allowed_bytes {
            return u64::MAX;
        }
        self.total_bytes.saturating_mul(new_bytes) / allowed_bytes
    }
}

fn time_for(bytes: u64) -> Duration {
    Duration::from_micros(bytes.saturating_mul(1_000_000) / BUSY_BYTES_PER_SECOND)
}

fn bytes_in(time: Duration) -> u64 {
    let micros = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    micros.saturating_mul(BUSY_BYTES_PER_SECOND) / 1_000_000
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const STATE: u64 = 64 * MIB;
    const LIMIT: u64 = 128 * MIB;
    const MAX_PIECE: u64 = 512 << 10;

    /// A cluster that commits each piece in the same time.
    #[derive(Clone, Copy)]
    struct Cluster {
        round_trip: Duration,
        others_per_piece: u64,
        commands_bytes: u64,
        commands_bytes_per_second: u64,
        announced_bytes: u64,
        max_piece_bytes: u64,
    }

    const BUSY: Cluster = Cluster {
        round_trip: Duration::from_millis(4),
        others_per_piece: 64,
        commands_bytes: LIMIT / 4,
        commands_bytes_per_second: 0,
        announced_bytes: STATE,
        max_piece_bytes: MAX_PIECE,
    };

    struct Saved {
        took: Duration,
        largest_piece: u64,
        new_commands_bytes: u64,
    }

    fn save(cluster: Cluster) -> Saved {
        let mut now = Applied { index: Index(9), commands_bytes: cluster.commands_bytes, limit_bytes: LIMIT };
        let mut pace = SavePace::new(cluster.announced_bytes, cluster.max_piece_bytes as usize, now);
        let mut saved = Saved { took: Duration::ZERO, largest_piece: 0, new_commands_bytes: 0 };
        let mut sent = 0;
        while sent < STATE {
            let piece = pace.piece_bytes() as u64;
            sent += piece;
            saved.largest_piece = saved.largest_piece.max(piece);
            saved.took += cluster.round_trip;
            saved.new_commands_bytes =
                cluster.commands_bytes_per_second * saved.took.as_millis() as u64 / 1000;
            now.index.0 += 1 + cluster.others_per_piece;
            now.commands_bytes = cluster.commands_bytes + saved.new_commands_bytes;
            saved.took += pace.committed(cluster.round_trip, now);
        }
        saved
    }

    fn unpaced(cluster: Cluster) -> Duration {
        cluster.round_trip * (STATE / MAX_PIECE) as u32
    }

    #[test]
    fn a_busy_cluster_gets_small_pieces_at_the_same_rate_whatever_its_latency() {
        for millis in [1, 4, 20] {
            let round_trip = Duration::from_millis(millis);
            let saved = save(Cluster { round_trip, ..BUSY });
            let share = saved.took.as_secs_f64() / time_for(STATE).as_secs_f64();
            assert!((0.99..1.1).contains(&share), "{millis} ms: {:?}", saved.took);
            assert!(saved.largest_piece <= bytes_in(round_trip).max(MIN_PIECE_BYTES), "{millis} ms");
        }
    }

    #[test]
    fn an_idle_cluster_saves_at_full_speed() {
        let idle = Cluster { others_per_piece: 0, ..BUSY };
        let saved = save(idle);
        assert_eq!(saved.largest_piece, MAX_PIECE);
        assert!(saved.took <= unpaced(idle) + IDLE_AFTER + idle.round_trip, "{:?}", saved.took);
    }

    #[test]
    fn one_write_slows_an_idle_save_down_and_a_stall_does_not_enlarge_pieces_for_long() {
        let at = |index| Applied { index: Index(index), commands_bytes: 0, limit_bytes: LIMIT };
        let mut pace = SavePace::new(STATE, MAX_PIECE as usize, at(1));
        assert_eq!(pace.committed(Duration::from_secs(20), at(2)), Duration::ZERO);
        assert_eq!(pace.piece_bytes() as u64, MAX_PIECE);
        assert!(pace.committed(Duration::from_millis(1), at(4)) > Duration::ZERO);
        assert!(pace.piece_bytes() as u64 <= MAX_PIECE / 4, "{}", pace.piece_bytes());
    }

    #[test]
    fn a_save_ends_before_commands_take_a_quarter_of_the_limit_or_fill_three_quarters() {
        for announced_bytes in [STATE, 0] {
            for (commands_bytes, allowed) in [(LIMIT / 16, LIMIT / 4), (LIMIT * 5 / 8, LIMIT / 8)] {
                for commands_bytes_per_second in [MIB, 10 * MIB, 25 * MIB] {
                    let saved =
                        save(Cluster { announced_bytes, commands_bytes, commands_bytes_per_second, ..BUSY });
                    let (new, late) = (saved.new_commands_bytes, MIB / 4);
                    assert!(new <= allowed + late, "{commands_bytes_per_second} B/s: {new} of {allowed}");
                }
            }
        }
    }

    /// Commands are refused then, so their size no longer grows.
    #[test]
    fn a_full_log_is_saved_at_full_speed_under_load() {
        let full = Cluster { commands_bytes: LIMIT, ..BUSY };
        assert!(save(full).took <= unpaced(full) + full.round_trip);
    }

    #[test]
    fn no_piece_exceeds_the_largest_request() {
        for others_per_piece in [0, 64] {
            assert_eq!(save(Cluster { max_piece_bytes: 1024, others_per_piece, ..BUSY }).largest_piece, 1024);
        }
    }
}
