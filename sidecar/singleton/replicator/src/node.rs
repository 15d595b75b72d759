//! What this node lacks, and whether it can serve the files at all.
//!
//! A candidate that could not serve is *unfit*, and stays out of the election. So every other candidate is a working one, and a leader that
//! cannot store for a cause of its own node gives way to it. That loses nothing, because no unstored change has been acknowledged.

use std::time::Duration;

use outrigger_capture::{Directory, can_identify_sockets};
use outrigger_seccomp::{Observation, Rest, Thread, is_planted};

use crate::candidate::Files;
use crate::keyspace::Keyspace;
use crate::store::Store;

/// For how long a leader bears a fault of its node. The thread that owns the directory may stand still for as long.
const GIVE_WAY_AFTER: Duration = Duration::from_secs(15);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Each is a sentence with its effect and its remedy.
pub(crate) fn limitations(observation: Observation, directory: &Directory) -> Vec<String> {
    let Observation { is_filtered, may_trace, .. } = observation;
    let [has_tcp, has_unix] = can_identify_sockets();
    let own = Thread(std::process::id());
    let all = [
        (
            !may_trace,
            "tracing (ptrace) is forbidden, so a signal can fail a write or a sync with EINTR, a vectored write makes the wrapper read the \
             rest of its file, a pause of the program uses SIGSTOP, and keepDumpable has no effect: add the capability SYS_PTRACE to the \
             program's container",
        ),
        (
            is_filtered && !has_tcp,
            "sock_diag does not describe TCP sockets, so the program stands still while each of its responses waits: use a kernel with \
             CONFIG_INET_DIAG, and under SELinux container-selinux 2.242 or later",
        ),
        (
            is_filtered && !has_unix,
            "sock_diag does not describe Unix sockets, so what the program's processes send each other waits like output: use a kernel \
             with CONFIG_UNIX_DIAG, and under SELinux container-selinux 2.242 or later",
        ),
        (
            is_filtered && own.open_account().is_err(),
            "/proc has no I/O accounts, so each overwritten file is read in full: use a kernel with CONFIG_TASK_IO_ACCOUNTING",
        ),
        (
            !directory.has_leases(),
            "the directory's file system cannot tell whether a file is open for writing, so with gateOnly or a non-dumpable process, \
             many files are read in full before each response: use ext4, XFS, Btrfs, F2FS, ZFS or tmpfs, with fs.leases-enable=1",
        ),
    ];
    all.into_iter().filter(|(is_lacking, _)| *is_lacking).map(|(_, text)| text.to_owned()).collect()
}

impl<K: Keyspace> Files<K> {
    pub(crate) fn check_disk(&self) {
        self.status.note_disk(self.directory.check_disk().err().map(|error| error.to_string()));
    }

    /// Passes on why this candidate is unfit, or that it is not, several times a second. It must not run on the directory's thread.
    pub async fn follow_fitness(&self, mut publish: impl FnMut(Option<String>)) -> std::convert::Infallible {
        let (mut store, mut stillness) = (self.store.clone(), Stillness::default());
        loop {
            let is_stuck = self.directory_thread.get().is_some_and(|thread| stillness.is_stuck(*thread));
            self.status.set_stuck(is_stuck);
            if let Some((fault, lasted)) = self.status.leaders_fault()
                && (is_stuck || lasted >= GIVE_WAY_AFTER)
                && !is_planted("never-gives-way")
                && has_standby(&mut store).await
            {
                self.status.give_way(fault);
            }
            publish(self.status.unfit());
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

/// A disk that hangs reports no error. But the thread that uses it is woken twice a second, unless it is in such a call.
#[derive(Default)]
struct Stillness {
    rest: Option<Rest>,
    /// Checks are counted instead of the time, which also passes while the whole process is frozen.
    checks: u32,
}

impl Stillness {
    fn is_stuck(&mut self, thread: Thread) -> bool {
        let rest = thread.rest().ok().flatten();
        self.checks = if rest.is_some() && rest == self.rest { self.checks.saturating_add(1) } else { 0 };
        self.rest = rest;
        CHECK_INTERVAL * self.checks >= GIVE_WAY_AFTER
    }
}

async fn has_standby<K: Keyspace>(store: &mut Store<K>) -> bool {
    store.candidates(&mut Err).await.is_ok_and(|candidates| candidates.kvs.len() > 1)
}
