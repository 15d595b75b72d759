//! The signals that the wrapper receives on the program's behalf.

use std::io;

use rustix::process::Signal;
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;
use tokio::sync::mpsc;

use super::processes;

const FORWARDED: [Signal; 9] = [
    Signal::HUP,
    Signal::INT,
    Signal::QUIT,
    Signal::TERM,
    Signal::USR1,
    Signal::USR2,
    Signal::ALARM,
    Signal::WINCH,
    Signal::POWER,
];
/// The `si_code` of a signal that no process has sent.
const SI_KERNEL: i32 = 0x80;
/// When the queue is full, signals of one kind merge, as they do in the kernel.
const QUEUE: usize = 16;

#[derive(Clone, Copy, Debug)]
pub(super) struct Received {
    pub(super) signal: Signal,
    /// The terminal has sent it to the whole foreground process group, as for Ctrl-C.
    pub(super) is_from_terminal: bool,
}

/// Handles the forwarded signals and SIGCHLD, so that they no longer end this process.
pub(super) fn catch() -> io::Result<SignalsInfo<WithRawSiginfo>> {
    // With a handler, the program would not inherit what `nohup` has set.
    let status = procfs::process::Process::myself().and_then(|own| own.status());
    let ignores_hangup = status.is_ok_and(|status| status.sigign & 1 == 1);
    let handled = FORWARDED.into_iter().filter(|signal| *signal != Signal::HUP || !ignores_hangup);
    SignalsInfo::new(handled.chain([Signal::CHILD]).map(Signal::as_raw))
}

pub(super) fn receive() -> io::Result<mpsc::Receiver<Received>> {
    let mut signals = catch()?;
    let (sender, receiver) = mpsc::channel(QUEUE);
    std::thread::Builder::new().spawn(move || {
        let mut all = signals.forever().filter_map(|info| {
            let signal = Signal::from_named_raw(info.si_signo)?;
            let is_key_or_resize = matches!(signal, Signal::INT | Signal::QUIT | Signal::WINCH);
            Some(Received { signal, is_from_terminal: is_key_or_resize && info.si_code == SI_KERNEL })
        });
        all.try_for_each(|received| sender.blocking_send(received))
    })?;
    Ok(receiver)
}

/// Dies of SIGINT if the program has done so on a terminal. After Ctrl-C, a shell ends its loop or script only then.
pub(super) fn repeat_interrupt(exit_code: u8) {
    let interrupt = Signal::INT.as_raw();
    if i32::from(exit_code) == 128 + interrupt
        && processes::terminal_group().is_some()
        && !processes::is_init()
    {
        // If this fails, the exit code says the same.
        drop(signal_hook::low_level::emulate_default_handler(interrupt));
    }
}
