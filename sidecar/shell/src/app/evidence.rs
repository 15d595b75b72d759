//! What a member can prove about its replica, for the decision to skip a command.
//!
//! A member confirms only what follows from this process's own observations. A replica may apply a command and die before it responds, so a
//! delivered command counts as possibly applied until the replica reports that it failed, or connects again at an earlier position.

use outrigger_core::app_log::Hold;

/// The observations since this process started.
#[derive(Clone, Copy, Debug, Default)]
pub struct Evidence {
    /// The highest command that any replica of this member is known to have applied. It never decreases, because a client may have the result.
    applied: u64,
    /// The current or last Apply stream. A restarted member has none, and knows nothing about a durable replica.
    stream: Option<Stream>,
}

#[derive(Clone, Copy, Debug)]
struct Stream {
    is_open: bool,
    answered: u64,
    sent: u64,
    /// The hold in the log from which the stream was last fed.
    hold: Option<Hold>,
    /// The first command that the replica did not apply, by its own report.
    stopped_at: Option<u64>,
}

/// Why a member does not confirm. Only [`Objection::Applied`] is final.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Objection {
    /// A replica has applied the command.
    #[error("its replica has applied the command")]
    Applied,
    /// Nothing is known about the replica.
    #[error("no replica has connected since the member started: start the application")]
    NeverConnected,
    /// The replica has the command, and neither a result nor an error has come.
    #[error("its replica may still be applying the command: restart the application if it hangs")]
    Applying,
    /// The replica had the command when it disconnected.
    #[error(
        "its replica disconnected without a result or an error for the command: it must connect once more"
    )]
    Disconnected,
    /// The hold is not in effect here yet.
    #[error("the member has not applied the hold on the command yet")]
    NotHeld,
}

impl Evidence {
    /// A process has offered a state at this position, whether or not it becomes the replica.
    pub fn offered(&mut self, position: u64) {
        self.applied = self.applied.max(position);
    }

    /// A replica has connected with a state at this position.
    pub fn connected(&mut self, position: u64) {
        self.offered(position);
        self.stream =
            Some(Stream { is_open: true, answered: position, sent: position, hold: None, stopped_at: None });
    }

    /// The replica has answered up to `answered` and was given up to `sent`. It gets nothing further that `hold` covers.
    pub fn fed(&mut self, answered: u64, sent: u64, hold: Option<Hold>) {
        self.offered(answered);
        if let Some(stream) = &mut self.stream {
            *stream = Stream { answered, sent, hold, ..*stream };
        }
    }

    /// The replica reports that it could not apply this command, so it has applied those before it.
    pub fn apply_failed(&mut self, number: u64) {
        if let Some(stream) = self.unanswered(number) {
            stream.stopped_at = Some(number);
            self.offered(number - 1);
        }
    }

    /// The replica reports that it could not load the state saved at this command, so it has applied nothing after it.
    pub fn load_failed(&mut self, number: u64) {
        if let Some(stream) = self.unanswered(number) {
            stream.stopped_at = Some(number + 1);
        }
    }

    /// The stream, if it owes an answer to `number`. Any other report is from an earlier replica.
    fn unanswered(&mut self, number: u64) -> Option<&mut Stream> {
        self.stream.as_mut().filter(|stream| stream.answered < number && number <= stream.sent)
    }

    /// The stream has ended.
    pub fn disconnected(&mut self) {
        if let Some(stream) = &mut self.stream {
            stream.is_open = false;
        }
    }

    /// Whether a replica of this member is known to have applied the command.
    #[must_use]
    pub const fn has_applied(&self, number: u64) -> bool {
        self.applied >= number
    }

    /// Confirms that the replica has not applied the command of `wanted`, and cannot while that hold stands.
    ///
    /// `standing` is the hold in this member's log, read before this evidence. A stream that opens later is fed from a log with that hold.
    ///
    /// # Errors
    /// The [`Objection`].
    pub fn confirm(&self, wanted: Hold, standing: Option<Hold>) -> Result<(), Objection> {
        if self.has_applied(wanted.number) {
            return Err(Objection::Applied);
        }
        let stream = self.stream.ok_or(Objection::NeverConnected)?;
        if standing != Some(wanted) || (stream.is_open && stream.hold != Some(wanted)) {
            return Err(Objection::NotHeld);
        }
        if stream.sent < wanted.number {
            Ok(())
        } else if stream.is_open {
            Err(Objection::Applying)
        } else if stream.stopped_at.is_some_and(|number| number <= wanted.number) {
            Ok(())
        } else {
            Err(Objection::Disconnected)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOLD: Hold = Hold { id: 9, number: 7 };

    fn verdict(evidence: &Evidence) -> Result<(), Objection> {
        evidence.confirm(HOLD, Some(HOLD))
    }

    /// A replica that has answered 4 commands, and was given 8 before the hold.
    fn given() -> Evidence {
        let mut evidence = Evidence::default();
        evidence.connected(0);
        evidence.fed(4, 8, Some(HOLD));
        evidence
    }

    #[test]
    fn a_restarted_member_confirms_only_once_its_replica_has_told_its_position() {
        let mut evidence = Evidence::default();
        assert_eq!(verdict(&evidence), Err(Objection::NeverConnected));
        let mut durable = evidence;
        durable.connected(7);
        assert_eq!(verdict(&durable), Err(Objection::Applied));
        evidence.connected(6);
        evidence.fed(6, 6, Some(HOLD));
        assert_eq!(verdict(&evidence), Ok(()));
        evidence.offered(7);
        assert_eq!(verdict(&evidence), Err(Objection::Applied), "a standby process has it");
    }

    #[test]
    fn nothing_is_confirmed_before_the_log_and_the_open_stream_have_this_hold() {
        let mut evidence = Evidence::default();
        evidence.connected(6);
        assert_eq!(verdict(&evidence), Err(Objection::NotHeld));
        evidence.fed(6, 6, Some(Hold { id: 8, ..HOLD }));
        assert_eq!(verdict(&evidence), Err(Objection::NotHeld));
        evidence.disconnected();
        assert_eq!(verdict(&evidence), Ok(()));
        assert_eq!(evidence.confirm(HOLD, None), Err(Objection::NotHeld));
    }

    #[test]
    fn a_delivered_command_may_be_applied_until_the_replica_connects_again() {
        let mut evidence = given();
        assert_eq!(verdict(&evidence), Err(Objection::Applying));
        evidence.disconnected();
        assert_eq!(verdict(&evidence), Err(Objection::Disconnected));
        evidence.connected(0);
        evidence.fed(0, 6, Some(HOLD));
        assert_eq!(verdict(&evidence), Ok(()));
    }

    #[test]
    fn a_reported_failure_speaks_for_a_disconnected_replica() {
        let expected = [
            (4, Err(Objection::Disconnected)),
            (6, Ok(())),
            (7, Ok(())),
            (8, Err(Objection::Applied)),
            (9, Err(Objection::Disconnected)),
        ];
        for (failed, expected) in expected {
            let mut evidence = given();
            evidence.apply_failed(failed);
            evidence.disconnected();
            assert_eq!(verdict(&evidence), expected, "{failed}");
        }
        let mut evidence = given();
        evidence.load_failed(6);
        evidence.disconnected();
        assert_eq!(verdict(&evidence), Ok(()));
    }

    #[test]
    fn a_report_does_not_speak_for_the_next_stream() {
        let mut evidence = given();
        evidence.apply_failed(7);
        evidence.connected(0);
        evidence.fed(6, 7, None);
        evidence.disconnected();
        assert_eq!(verdict(&evidence), Err(Objection::Disconnected));
    }

    #[test]
    fn an_answered_command_stays_applied_when_the_replica_restarts_empty() {
        let mut evidence = given();
        evidence.fed(7, 8, None);
        evidence.connected(0);
        evidence.fed(6, 6, Some(HOLD));
        assert_eq!(verdict(&evidence), Err(Objection::Applied));
    }
}
