//! Runs programs under the real filter and tracer: `filter [--root] [FILTER...]`.
//!
//! This executable plays the wrapper, and executes itself as the helper and as the program. The standard harness cannot do that, because
//! its own threads would take the program's signals. With `--root`, only the cases that need root run. tests/vm/filter.sh runs all of
//! them on other kernels, and on arm64.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "Clippy allows these in tests, but does not recognize a test without the standard harness."
)]

mod calls;
mod credentials;
mod leases;
mod pauses;
mod program;
mod run;
mod signals;
mod tracing;

use std::process::ExitCode;
use std::time::Instant;

use rustix::thread::{CapabilitySet, capabilities, remove_capability_from_bounding_set, set_capabilities};

/// A test, in the two processes that have a part in it.
#[derive(Clone, Copy)]
struct Case {
    name: &'static str,
    needs_root: bool,
    /// It gets the name, with which it can [start](run::Run::start) the program.
    wrapper: fn(&str),
    program: fn(),
}

impl Case {
    /// The wrapper lets every call continue, and the program makes the assertions.
    const fn new(name: &'static str, program: fn()) -> Self {
        Self { name, needs_root: false, wrapper: |name| run::Run::plain(name).finish(), program }
    }

    const fn with_wrapper(self, wrapper: fn(&str)) -> Self {
        Self { wrapper, ..self }
    }

    const fn for_root(self) -> Self {
        Self { needs_root: true, ..self }
    }
}

fn cases() -> Vec<Case> {
    [calls::CASES, signals::CASES, tracing::CASES, pauses::CASES, credentials::CASES, leases::CASES].concat()
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        ["--as=helper", handover, name] => return run::help(handover, name),
        ["--as=launcher", filter, name] => run::launch(filter, name),
        ["--as=program", name] => (cases().iter().find(|case| case.name == name).unwrap().program)(),
        ["--as=untraced"] => program::until("the tracer to leave", || !program::is_traced()),
        _ => return test(&arguments),
    }
    ExitCode::SUCCESS
}

/// Prints what the standard harness prints, because tests/run_tests.py and tests/timeout.py read that. Its other options are ignored.
fn test(arguments: &[&str]) -> ExitCode {
    let (options, filters): (Vec<&str>, Vec<&str>) = arguments.iter().partition(|it| it.starts_with('-'));
    let wants_root = options.contains(&"--root");
    if rustix::process::geteuid().is_root() {
        drop_capabilities_that_containers_lack();
    } else if wants_root {
        eprintln!("the cases of --root change their user: run them as root");
        return ExitCode::FAILURE;
    }
    let is_named = |case: &Case| filters.is_empty() || filters.iter().any(|it| case.name.contains(it));
    let (began, mut passed, mut failed) = (Instant::now(), 0, 0);
    for case in cases().into_iter().filter(|case| case.needs_root == wants_root && is_named(case)) {
        let is_ok = std::panic::catch_unwind(|| (case.wrapper)(case.name)).is_ok();
        println!("test {} ... {}", case.name, if is_ok { "ok" } else { "FAILED" });
        *(if is_ok { &mut passed } else { &mut failed }) += 1;
    }
    let (result, code) = if failed == 0 { ("ok", ExitCode::SUCCESS) } else { ("FAILED", ExitCode::FAILURE) };
    println!(
        "\ntest result: {result}. {passed} passed; {failed} failed; finished in {:.2?}\n",
        began.elapsed()
    );
    code
}

fn drop_capabilities_that_containers_lack() {
    let mut sets = capabilities(None).unwrap();
    let lacking = CapabilitySet::SYS_PTRACE | CapabilitySet::SYS_ADMIN | CapabilitySet::LEASE;
    for capability in (sets.permitted & lacking).iter() {
        remove_capability_from_bounding_set(capability).unwrap();
        for set in [&mut sets.effective, &mut sets.permitted, &mut sets.inheritable] {
            set.remove(capability);
        }
    }
    set_capabilities(None, sets).unwrap();
}
