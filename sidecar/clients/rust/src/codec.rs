//! Calls a state machine's save and load methods.
//!
//! A saved state records the method that wrote it, and only that method's counterpart loads it.
//! `docs/reference/state-machine-protocol.md` has the rules.

use std::io::{self, BufRead};

use crate::callback::catch;
use crate::machine::{LoadError, NotImplemented, SaveError, SaveMethod, StateMachine};
use crate::saved::Saved;
use crate::spool::Spool;
use crate::version;
use crate::wire::session_state::Method;

/// What a state machine overrides, as far as the choice of a method to load with depends on it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Overrides {
    /// The method that it saves with if [`StateMachine::STREAMING`] is true.
    saver: Method,
}

impl Overrides {
    /// Only a call shows whether a provided method is overridden, so this saves the empty state. A method that fails is overridden.
    pub(crate) fn of<M: StateMachine>() -> Self {
        let (empty, version) = (M::default(), *M::supported_versions().end());
        let is_overridden = |save: &dyn Fn() -> Result<(), SaveError>| {
            !catch(save).is_ok_and(|result| result.is_err_and(|error| error.is::<NotImplemented>()))
        };
        let saver = if version::has_several::<M>()
            || version::is_declared::<M>() && is_overridden(&|| empty.save_version(&mut io::sink(), version))
        {
            Method::SaveVersion
        } else if is_overridden(&|| empty.save_to(&mut io::sink())) {
            Method::SaveTo
        } else {
            Method::Save
        };
        Self { saver }
    }
}

/// Saves the application's part of the state, and returns the method that wrote it.
pub(crate) fn save<M: StateMachine>(machine: &M, version: u32) -> Result<(Saved, Method), SaveError> {
    let mut spool = io::BufWriter::with_capacity(64 << 10, Spool::new(std::env::temp_dir()));
    let streamed = match versioned::<M, _>(|| machine.save_version(&mut spool, version)) {
        Some(result) => Some((result, Method::SaveVersion)),
        None => M::STREAMING.then(|| (machine.save_to(&mut spool), Method::SaveTo)),
    };
    match streamed {
        Some((Ok(()), method)) => {
            Ok((spool.into_inner().map_err(io::IntoInnerError::into_error)?.finish()?, method))
        }
        Some((Err(error), _)) if !falls_back::<M>(&error) => Err(error),
        Some((Err(_), _)) | None => Ok((machine.save().into(), Method::Save)),
    }
}

/// Whether a library that ignores the record might load what `own` has written with another method.
pub(crate) fn needs_record<M: StateMachine>(own: Method) -> bool {
    unrecorded::<M>(own) != own
}

/// Loads the application's part of a state whose `SessionState.method` is `recorded`.
pub(crate) fn load<M: StateMachine>(
    data: &mut dyn BufRead,
    recorded: i32,
    version: u32,
    overrides: Overrides,
) -> Result<M, LoadError> {
    let recorded = Method::try_from(recorded).map_err(|_| {
        format!("this state was saved with the unknown method {recorded}: upgrade the library")
    })?;
    if let Some(result) = versioned::<M, _>(|| M::load_version(data, version)) {
        return result;
    }
    let own = if overrides.saver == Method::SaveTo && !M::STREAMING { Method::Save } else { overrides.saver };
    let streams = match if recorded == Method::Unspecified { unrecorded::<M>(own) } else { recorded } {
        Method::Unspecified => return Err(AMBIGUOUS.into()),
        Method::SaveTo if overrides.saver == Method::Save => return Err(NO_LOAD_FROM.into()),
        Method::SaveTo => true,
        Method::Save => M::STREAMING && own != Method::SaveTo,
        Method::SaveVersion => M::STREAMING,
    };
    // The provided `load_from` calls `load`.
    if streams {
        return M::load_from(data);
    }
    let mut state = Vec::new();
    data.read_to_end(&mut state)?;
    M::load(&state)
}

const AMBIGUOUS: &str = "a library before 0.6.0 saved this state without recording the method, and the state machine has both `load` and \
    `load_from`: set StateMachine::UNRECORDED_METHOD to Some(SaveMethod::Save) if the builds with that library saved with `save`, or to \
    Some(SaveMethod::SaveTo) if they streamed";
const NO_LOAD_FROM: &str = "this state was saved with `save_to`, which the state machine does not implement: keep the `save_to` and `load_from` \
    of the build that saved it, and set StateMachine::STREAMING to false to save with `save`";

/// The method that wrote the states without a record, for a build that saves with `own`. It is unspecified if that is ambiguous.
const fn unrecorded<M: StateMachine>(own: Method) -> Method {
    match (own, M::UNRECORDED_METHOD) {
        (Method::SaveVersion, _) | (Method::Save | Method::Unspecified, None) => own,
        (Method::SaveTo, None) => Method::Unspecified,
        (_, Some(SaveMethod::Save)) => Method::Save,
        (_, Some(SaveMethod::SaveTo)) => Method::SaveTo,
    }
}

/// Calls a method that takes a version. Returns `None` if its counterpart without one is to be called instead.
fn versioned<M: StateMachine, T>(
    call: impl FnOnce() -> Result<T, SaveError>,
) -> Option<Result<T, SaveError>> {
    version::is_declared::<M>().then(call).filter(|result| !result.as_ref().is_err_and(falls_back::<M>))
}

/// Whether `error` only says that `M` lacks a method that it does not need.
fn falls_back<M: StateMachine>(error: &SaveError) -> bool {
    error.is::<NotImplemented>() && !version::has_several::<M>()
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;
    use crate::replica::{Loaded, Position, Replica};

    /// What a saved state begins with.
    const BY_SAVE: &str = "\x28\x01";
    const BY_SAVE_TO: &str = "\x28\x02";
    const BY_SAVE_VERSION: &str = "\x28\x03";
    const FORMAT_2_BY_SAVE: &str = "\x17\x28\x01";
    const FORMAT_2_BY_SAVE_TO: &str = "\x17\x28\x02";

    /// Like many real loaders, its own accept other input too. `UNRECORDED` is a `SessionState.method`.
    #[derive(Default)]
    struct Note<const HAS_SAVE_TO: bool, const STREAMING: bool, const UNRECORDED: u8>(String);

    impl<const HAS_SAVE_TO: bool, const STREAMING: bool, const UNRECORDED: u8> StateMachine
        for Note<HAS_SAVE_TO, STREAMING, UNRECORDED>
    {
        const STREAMING: bool = STREAMING;
        const UNRECORDED_METHOD: Option<SaveMethod> = match UNRECORDED {
            1 => Some(SaveMethod::Save),
            2 => Some(SaveMethod::SaveTo),
            _ => None,
        };

        fn apply(&mut self, _: &[u8]) -> Vec<u8> {
            Vec::new()
        }
        fn save(&self) -> Vec<u8> {
            format!("save:{}", self.0).into_bytes()
        }
        fn load(state: &[u8]) -> Result<Self, LoadError> {
            Ok(Self(str::from_utf8(state)?.replace("save:", "")))
        }
        fn save_to(&self, writer: &mut dyn Write) -> Result<(), SaveError> {
            if HAS_SAVE_TO {
                Ok(write!(writer, "csv:{}", self.0)?)
            } else {
                Err(NotImplemented("save_to").into())
            }
        }
        fn load_from(reader: &mut dyn BufRead) -> Result<Self, LoadError> {
            let state = io::read_to_string(reader)?;
            if HAS_SAVE_TO { Ok(Self(state.replace("csv:", ""))) } else { Self::load(state.as_bytes()) }
        }
    }

    type Plain = Note<false, true, 0>;
    type Both<const UNRECORDED: u8> = Note<true, true, UNRECORDED>;
    type TurnedOff<const UNRECORDED: u8> = Note<true, false, UNRECORDED>;

    fn state(record: &str, data: &str) -> String {
        format!("{record}\x12{}{data}", char::from(u8::try_from(data.len()).unwrap()))
    }

    /// Loads a state, and returns what is saved then, or else the error.
    fn reload<M: StateMachine>(record: &str, data: &str) -> String {
        let mut replica = Replica::<M>::default();
        match Loaded::read(&mut state(record, data).as_bytes(), 0, Overrides::of::<M>()) {
            Ok(loaded) => replica.install(loaded, Position { number: 1, term: 1, version: 0 }),
            Err(error) => return error.to_string(),
        }
        io::read_to_string(replica.save().unwrap().reader).unwrap()
    }

    #[test]
    fn the_record_chooses_the_loader() {
        for (saved, record, data) in [
            (reload::<Plain>("", "save:a"), BY_SAVE, "save:a"),
            (reload::<Plain>(BY_SAVE_VERSION, "save:a"), BY_SAVE, "save:a"),
            (reload::<Both<0>>(BY_SAVE, "save:a"), FORMAT_2_BY_SAVE_TO, "csv:a"),
            (reload::<Both<0>>(BY_SAVE_VERSION, "csv:a"), FORMAT_2_BY_SAVE_TO, "csv:a"),
            (reload::<Both<1>>("", "save:a"), FORMAT_2_BY_SAVE_TO, "csv:a"),
            (reload::<Both<1>>(FORMAT_2_BY_SAVE_TO, "csv:a"), FORMAT_2_BY_SAVE_TO, "csv:a"),
            (reload::<Both<2>>("", "csv:a"), BY_SAVE_TO, "csv:a"),
            (reload::<Both<2>>(BY_SAVE, "save:a"), BY_SAVE_TO, "csv:a"),
            (reload::<TurnedOff<0>>("", "save:a"), BY_SAVE, "save:a"),
            (reload::<TurnedOff<0>>(FORMAT_2_BY_SAVE_TO, "csv:a"), BY_SAVE, "save:a"),
            (reload::<TurnedOff<2>>("", "csv:a"), FORMAT_2_BY_SAVE, "save:a"),
        ] {
            assert_eq!(saved, state(record, data));
        }
    }

    #[test]
    fn a_state_without_a_known_loader_is_refused() {
        assert_eq!(reload::<Plain>(BY_SAVE_TO, "csv:a"), NO_LOAD_FROM);
        assert_eq!(reload::<Both<0>>("", "csv:a"), AMBIGUOUS);
        assert!(reload::<Both<0>>("\x28\x09", "csv:a").contains("unknown method 9"));
    }
}
