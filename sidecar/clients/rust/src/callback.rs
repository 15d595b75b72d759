//! Tracks which code of the application a thread is running, to reject reentrant calls and to report panics.

use std::any::Any;
use std::cell::RefCell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

use crate::error::Error;
use crate::member::Member;
use crate::wire::ReportFailureRequest;
use crate::wire::report_failure_request::Operation;

thread_local! {
    /// A stack, because a callback may read from another cluster.
    static RUNNING: RefCell<Vec<Callback>> = const { RefCell::new(Vec::new()) };
}

/// A call into the application's code.
#[derive(Clone, Debug)]
pub(crate) struct Callback {
    member: Member,
    /// Unspecified for a read callback.
    operation: Operation,
    /// The command that is applied, or the last one in the state.
    number: u64,
}

impl Callback {
    pub(crate) fn new(member: &Member, operation: Operation, number: u64) -> Self {
        Self { member: member.clone(), operation, number }
    }

    pub(crate) fn read(member: &Member) -> Self {
        Self::new(member, Operation::Unspecified, 0)
    }

    /// Runs `code`. Meanwhile [`forbid_reentry`] fails on this thread.
    pub(crate) fn run<T>(&self, code: impl FnOnce() -> T) -> T {
        struct Pop;
        impl Drop for Pop {
            fn drop(&mut self) {
                RUNNING.with_borrow_mut(Vec::pop);
            }
        }
        RUNNING.with_borrow_mut(|running| running.push(self.clone()));
        let _pop = Pop;
        code()
    }

    /// Logs an error and reports it to the member.
    pub(crate) async fn report(&self, error: String) {
        self.member.report(self.logged(error)).await;
    }

    /// Logs an error, reports it to the member, and ends the process.
    pub(crate) fn abort(&self, error: String) -> ! {
        self.member.report_blocking(self.logged(error));
        std::process::abort()
    }

    fn logged(&self, error: String) -> ReportFailureRequest {
        tracing::error!(number = self.number, error, "the state machine failed in {}", self.name());
        self.failure(error)
    }

    pub(crate) fn failure(&self, error: String) -> ReportFailureRequest {
        ReportFailureRequest { operation: self.operation.into(), number: self.number, error }
    }

    const fn name(&self) -> &'static str {
        match self.operation {
            Operation::Apply => "apply",
            Operation::Save => "save",
            Operation::Load => "load",
            Operation::Digest => "digest",
            Operation::Unspecified => "a read callback",
        }
    }
}

/// Fails if this thread is inside a callback of `member`'s state machine.
pub(crate) fn forbid_reentry(member: &Member) -> Result<(), Error> {
    RUNNING.with_borrow(|running| match running.iter().find(|callback| callback.member == *member) {
        Some(callback) => Err(Error::reentrant(callback.name())),
        None => Ok(()),
    })
}

/// Runs `code`, and turns a panic into its message.
pub(crate) fn catch<T>(code: impl FnOnce() -> T) -> Result<T, String> {
    panic::catch_unwind(AssertUnwindSafe(code)).map_err(|payload| message(&*payload))
}

/// With `panic = "abort"` nothing can be caught, so a hook reports the panic after the previous hook has printed it.
pub(crate) fn report_aborting_panics() {
    static INSTALLED: Once = Once::new();
    if !cfg!(panic = "abort") {
        return;
    }
    INSTALLED.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            previous(panic);
            let innermost = RUNNING.try_with(|running| running.try_borrow().ok()?.last().cloned());
            if let Ok(Some(callback)) = innermost
                && callback.operation != Operation::Unspecified
            {
                callback.abort(message(panic.payload()));
            }
        }));
    });
}

fn message(payload: &(dyn Any + Send)) -> String {
    let text =
        payload.downcast_ref::<String>().map(String::as_str).or(payload.downcast_ref::<&str>().copied());
    format!("panic: {}", text.unwrap_or("no message"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_calls_to_the_same_member_are_rejected_and_only_until_the_callback_ends() {
        let (own, other) = (Member::new("127.0.0.1:1").unwrap(), Member::new("127.0.0.1:2").unwrap());
        let apply = Callback::new(&own, Operation::Apply, 1);
        let error = apply.run(|| Callback::read(&other).run(|| forbid_reentry(&own))).unwrap_err();
        assert!(error.is_reentrant() && error.to_string().contains("inside apply"), "{error}");
        apply.run(|| forbid_reentry(&other)).unwrap();
        assert_eq!(
            catch(|| apply.run(|| panic!("command {}", apply.number))),
            Err::<(), _>("panic: command 1".to_owned())
        );
        forbid_reentry(&own).unwrap();
    }
}
