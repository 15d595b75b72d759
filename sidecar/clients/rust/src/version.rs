//! Checks the application versions that a state machine declares, and reads the one in force.

use std::io;

use tokio::time::{Instant, timeout_at};

use crate::callback::catch;
use crate::error::Error;
use crate::machine::{self, NotImplemented, StateMachine};
use crate::member::{Stub, TIMEOUT, may_retry};
use crate::wire::ReadIndexRequest;

/// Whether `M` declares versions. If not, the methods that take one are never called.
pub(crate) fn is_declared<M: StateMachine>() -> bool {
    *M::supported_versions().end() > 0
}

/// Whether `M` supports several versions, so that `save` and `load` cannot know which layout is meant.
pub(crate) fn has_several<M: StateMachine>() -> bool {
    let supported = M::supported_versions();
    supported.start() < supported.end()
}

/// Fails if `M` declares no version, or lacks a method that its versions need.
///
/// Only a call shows whether a provided method is overridden, so this saves and loads `empty`. Other failures are ignored, because
/// the methods may still work for a real state.
pub(crate) fn check_declaration<M: StateMachine>(empty: &M) -> Result<(), String> {
    let (name, supported) = (machine::name::<M>(), M::supported_versions());
    if supported.is_empty() {
        return Err(format!(
            "{name}::supported_versions returns the empty range {supported:?}: put the oldest version first"
        ));
    }
    if !has_several::<M>() {
        return Ok(());
    }
    let (mut saved, version) = (Vec::new(), *supported.end());
    let loaded = catch(|| {
        empty.save_version(&mut saved, version)?;
        M::load_version(&mut io::Cursor::new(saved), version)
    });
    if let Ok(Err(error)) = loaded
        && let Some(NotImplemented(method)) = error.downcast_ref()
    {
        return Err(format!(
            "{name} supports the versions {supported:?}, and each may have its own layout: implement StateMachine::{method}"
        ));
    }
    Ok(())
}

/// Asks the member for the version in force, until [`TIMEOUT`].
pub(crate) async fn read(mut stub: Stub) -> Result<u32, Error> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let why = match timeout_at(deadline, stub.read_index(ReadIndexRequest {})).await {
            Ok(Ok(index)) => return Ok(index.into_inner().version),
            Ok(Err(status)) => status.message().to_owned(),
            Err(_) => "no response in time".to_owned(),
        };
        if !may_retry(deadline).await {
            return Err(Error::Timeout(why));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::ops::RangeInclusive;

    use super::*;
    use crate::{Application, LoadError, SaveError};

    /// It never implements `load_version`.
    #[derive(Debug, Default)]
    struct Declared<const MIN: u32, const MAX: u32, const SAVES: bool>;

    impl<const MIN: u32, const MAX: u32, const SAVES: bool> StateMachine for Declared<MIN, MAX, SAVES> {
        fn apply(&mut self, _: &[u8]) -> Vec<u8> {
            Vec::new()
        }
        fn save(&self) -> Vec<u8> {
            Vec::new()
        }
        fn load(_: &[u8]) -> Result<Self, LoadError> {
            Ok(Self)
        }
        fn supported_versions() -> RangeInclusive<u32> {
            MIN..=MAX
        }
        fn save_version(&self, _: &mut dyn Write, _: u32) -> Result<(), SaveError> {
            if SAVES { Ok(()) } else { Err(NotImplemented("save_version").into()) }
        }
    }

    #[tokio::test]
    async fn a_declaration_that_cannot_work_fails_the_start() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        for (error, text) in [
            (Application::<Declared<2, 1, true>>::start(&address).unwrap_err(), "empty range 2..=1"),
            (
                Application::<Declared<1, 2, false>>::start(&address).unwrap_err(),
                "StateMachine::save_version",
            ),
            (Application::<Declared<1, 2, true>>::start(&address).unwrap_err(), "StateMachine::load_version"),
        ] {
            assert!(error.to_string().contains(text), "{error}");
        }
        Application::<Declared<2, 2, false>>::start(&address).unwrap();
    }
}
