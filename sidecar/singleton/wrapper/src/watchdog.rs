//! The watchdog: a process between the wrapper and the program, which kills the program if the wrapper dies or freezes.
//!
//! It adopts the program's orphans, so a process cannot escape by changing its group or session. It exits, with the main process's code,
//! only when it has no child left. If it is killed itself, the wrapper adopts the processes and kills them.
//!
//! The two talk over a Unix socket. The wrapper sends deadlines, as milliseconds since boot in 8 bytes. The watchdog sends two lines:
//! the main process's ID, and later its exit code.

use std::convert::Infallible;
use std::io::{self, Read as _, Write as _};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixStream};
use std::os::unix::process::CommandExt as _;
use std::sync::mpsc;
use std::time::Duration;

use outrigger_seccomp::Tracer;
use outrigger_text::error_chain;
use rustix::io::Errno;
use rustix::process::{Pid, Signal};

use super::{TICK, ids, log, now, processes, signals};
use crate::error::{Result, WrapperError};
use crate::options::{Scheduling, Watchdog};

pub(super) fn run(args: &Watchdog) -> ! {
    let Err(error) = start_and_guard(args);
    log(&error_chain(&error));
    exit(1)
}

fn exit(code: u8) -> ! {
    log::flush();
    std::process::exit(code.into())
}

/// Returns only if the program was not started.
fn start_and_guard(args: &Watchdog) -> Result<Infallible> {
    // systemd sends SIGTERM to every process of a service. The program then needs its grace period, and so its parent.
    let signals = signals::catch()?;
    // With `stty tostop`, a line in the log would stop this process, which is not in the foreground.
    signals.add_signal(Signal::TTOU.as_raw())?;
    processes::adopt_orphans()?;
    let mut wrapper = UnixStream::connect_addr(&SocketAddr::from_abstract_name(&args.socket)?)?;
    let deadline = read_deadline(&mut wrapper).map_err(|error| WrapperError::WrapperDied(Some(error)))?;
    if now() >= deadline {
        return Err(WrapperError::DeadlinePassed);
    }
    let (started, main) = mpsc::channel();
    let (reports, tracer) = (wrapper.try_clone().ok(), Tracer::new(args.scheduling.filter.as_deref())?);
    let scheduling = Scheduling { filter: tracer.filter(), ..args.scheduling.clone() };
    std::thread::Builder::new().spawn(move || main.recv().map(|main| reap(main, reports, tracer)))?;
    ids::skip_to_program();
    let main = processes::child(&args.command, &scheduling).process_group(args.group).spawn()?;
    let main = Pid::from_child(&main);

    // From here on, an error must end the program before it ends this process.
    if let Err(error) = guard(wrapper, main, deadline, &started) {
        log(&format!("killing the program: {error}"));
    }
    // Under a CPU limit, this one call frees the time for the search.
    if args.group == 0 {
        processes::kill_group(main);
    }
    let mut is_denied = false;
    loop {
        if let Err(error) = processes::kill_descendants(&[], None)
            && !std::mem::replace(&mut is_denied, true)
        {
            log(&error_chain(&error));
        }
        std::thread::sleep(if is_denied { TICK * 10 } else { Duration::from_millis(1) });
    }
}

/// Returns when the program must be killed. `reaper` starts the thread that waits for the children.
fn guard(
    mut wrapper: UnixStream,
    main: Pid,
    mut deadline: Duration,
    reaper: &mpsc::Sender<Pid>,
) -> io::Result<()> {
    let announced = wrapper.write_all(format!("{main}\n").as_bytes());
    reaper.send(main).map_err(io::Error::other)?;
    announced?;
    loop {
        wrapper
            .set_read_timeout(Some(deadline.saturating_sub(now()).clamp(Duration::from_millis(1), TICK)))?;
        match read_deadline(&mut wrapper) {
            Ok(next) => deadline = next,
            Err(error) if !matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {
                return Err(io::Error::other("outrigger elect has died"));
            }
            Err(_) if now() >= deadline => return Ok(()),
            Err(_) => {}
        }
    }
}

fn read_deadline(wrapper: &mut UnixStream) -> io::Result<Duration> {
    let mut millis = [0; 8];
    // `read_exact` would begin its timeout anew after each signal, and every orphan that exits sends one.
    if wrapper.read(&mut millis)? < millis.len() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(Duration::from_millis(u64::from_ne_bytes(millis)))
}

/// Reaps children, and ends this process after the last one.
fn reap(main: Pid, mut wrapper: Option<UnixStream>, mut tracer: Tracer) {
    let mut code = u8::MAX;
    loop {
        match tracer.wait(Duration::MAX) {
            Ok(Some((pid, status))) if pid == main => {
                code = processes::exit_code(status);
                // If the wrapper has died, the other thread notices it.
                wrapper.take().and_then(|mut wrapper| wrapper.write_all(format!("{code}\n").as_bytes()).ok());
            }
            Err(Errno::CHILD) => exit(code),
            Ok(_) | Err(_) => {}
        }
    }
}
