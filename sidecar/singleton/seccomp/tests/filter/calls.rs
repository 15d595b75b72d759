//! Which calls the filter reports or refuses, and what the wrapper learns about them.

use std::fs;
use std::os::fd::AsRawFd as _;
use std::sync::mpsc;

use libc::{AT_FDCWD, MAP_PRIVATE, MAP_SHARED, PROT_READ, PROT_WRITE};
use outrigger_seccomp::{Call, Length, Notification, Observation, Position, Response, Thread, check_filter};

use crate::Case;
use crate::program::{MAPPED_BYTES, call, create, map, write};
use crate::run::{Run, TRACING, proceed};

pub(crate) const CASES: &[Case] = &[
    Case::new("calls_are_reported_with_their_arguments", make_calls).with_wrapper(|name| {
        assert_eq!(record(name, TRACING), [&REPORTED[..], &REPORTED_NAMES].concat());
    }),
    Case::new("names_are_reported_only_on_request", make_calls).with_wrapper(|name| {
        assert_eq!(record(name, Observation { reports_names: false, ..TRACING }), REPORTED);
    }),
    Case::new("calls_that_cannot_be_accounted_for_are_refused", make_refused_calls),
    Case::new("the_response_decides_what_a_call_does", meet_responses).with_wrapper(give_responses),
    Case::new("the_probe_accepts_this_kernel", || ()).with_wrapper(|_| assert!(check_filter().unwrap())),
];

/// Only calls between two syncs of this descriptor are recorded, which leaves out those of the runtime.
const MARKER: i32 = -2;
const REPORTED: [&str; 11] = [
    "write a, 5 bytes at position 0",
    "write a, 3 bytes at 4294967296",
    "write a, 7 bytes at position 5",
    "truncate a to 12",
    "write b, 4 bytes at position 0",
    "write b, 2 bytes at 9",
    "sync b",
    "map a, writable: true",
    "map a, writable: false",
    "unprotect 65536 bytes that begin with hello",
    "link a c",
];
const REPORTED_NAMES: [&str; 2] = ["name c d", "name d"];

fn make_calls() {
    let files = [create("a"), create("b")];
    let [a, b] = files.each_ref().map(|file| file.as_raw_fd());
    let vectors = [3, 4].map(|iov_len| libc::iovec { iov_base: c"text".as_ptr().cast_mut().cast(), iov_len });
    let mut offsets = [0_i64, 9];
    call!(libc::SYS_fsync, MARKER).unwrap_err();
    call!(libc::SYS_write, a, c"hello".as_ptr(), 5).unwrap();
    call!(libc::SYS_pwrite64, a, c"far".as_ptr(), 3, 1_u64 << 32).unwrap();
    call!(libc::SYS_writev, a, vectors.as_ptr(), 2).unwrap();
    call!(libc::SYS_ftruncate, a, 12).unwrap();
    // The C library has the numbers that the `libc` crate lacks on arm64, so these also check the filter's own.
    // SAFETY: The offset outlives the call.
    assert_eq!(unsafe { libc::sendfile(b, a, &raw mut offsets[0], 4) }, 4);
    call!(libc::SYS_copy_file_range, a, &raw mut offsets[0], b, &raw mut offsets[1], 2).unwrap();
    call!(libc::SYS_fdatasync, b).unwrap();
    map(&files[0], PROT_READ | PROT_WRITE, MAP_PRIVATE).unwrap();
    map(&files[0], PROT_READ | PROT_WRITE, MAP_SHARED | libc::MAP_ANONYMOUS).unwrap();
    map(&files[0], PROT_READ | PROT_WRITE, MAP_SHARED).unwrap();
    let address = map(&files[0], PROT_READ, MAP_SHARED).unwrap();
    call!(libc::SYS_mprotect, address, MAPPED_BYTES, PROT_READ).unwrap();
    call!(libc::SYS_mprotect, address, MAPPED_BYTES, PROT_READ | PROT_WRITE).unwrap();
    call!(libc::SYS_openat, AT_FDCWD, c"a".as_ptr(), libc::O_RDONLY).unwrap();
    fs::hard_link("a", "c").unwrap();
    fs::rename("c", "d").unwrap();
    fs::remove_file("d").unwrap();
    call!(libc::SYS_fsync, MARKER).unwrap_err();
    assert_eq!(fs::read("b").unwrap(), b"hell\0\0\0\0\0ot");
}

fn record(name: &str, observation: Observation) -> Vec<String> {
    let (sender, descriptions) = mpsc::channel();
    let mut is_recording = false;
    let run = Run::start(name, observation, move |notification| {
        if notification.call == (Call::Sync { fd: MARKER }) {
            is_recording = !is_recording;
        } else if is_recording {
            sender.send(describe(notification.thread, notification.call)).unwrap();
        }
        proceed(notification);
    });
    let directory = format!("{}/", run.directory.0.display());
    run.finish();
    descriptions.try_iter().map(|description| description.replace(&directory, "")).collect()
}

fn describe(thread: Thread, call: Call) -> String {
    let file = |fd| thread.path(fd).unwrap().display().to_string();
    let path = |at| thread.path_at(at).unwrap().display().to_string();
    let word = |address| thread.read_words(address, 1).unwrap()[0];
    match call {
        Call::Write { fd, position, length, .. } => {
            let bytes = match length {
                Length::Bytes(bytes) => bytes,
                Length::Vectors { address, count } => thread.total_length(address, count).unwrap(),
            };
            let offset = match position {
                Position::Current => format!("position {}", thread.position(fd).unwrap().0),
                Position::At(offset) => offset.to_string(),
                Position::InMemory(address) => word(address).to_string(),
            };
            format!("write {}, {bytes} bytes at {offset}", file(fd))
        }
        Call::Truncate { fd, length } => format!("truncate {} to {length}", file(fd)),
        Call::Sync { fd } => format!("sync {}", file(fd)),
        Call::SyncAll => "sync all".to_owned(),
        Call::Map { fd, is_writable } => format!("map {}, writable: {is_writable}", file(fd)),
        Call::Unprotect { address, length } => {
            format!(
                "unprotect {length} bytes that begin with {}",
                word(address).to_ne_bytes()[..5].escape_ascii()
            )
        }
        Call::Link([from, to]) => format!("link {} {}", path(from), path(to)),
        Call::Name(from, Some(to)) => format!("name {} {}", path(from), path(to)),
        Call::Name(only, None) => format!("name {}", path(only)),
    }
}

/// Without the filter, each of these would succeed, or fail with another error.
fn make_refused_calls() {
    const RWF_NOAPPEND: i32 = 0x20;
    const LISTNS: libc::c_long = 470;
    let (file, (reader, writer)) = (create("a"), std::io::pipe().unwrap());
    let fd = file.as_raw_fd();
    write(writer.as_raw_fd()).unwrap();
    assert_eq!(call!(libc::SYS_splice, reader.as_raw_fd(), 0, fd, 0, 1), Err(libc::EINVAL));
    assert_eq!(call!(libc::SYS_io_uring_setup, 1, 0), Err(libc::ENOSYS));
    assert_eq!(call!(libc::SYS_io_setup, 1, 0), Err(libc::ENOSYS));
    assert_eq!(call!(LISTNS), Err(libc::ENOSYS));
    let vector = libc::iovec { iov_base: c"x".as_ptr().cast_mut().cast(), iov_len: 1 };
    let write_with = |flags: i32| call!(libc::SYS_pwritev2, fd, &raw const vector, 1, 0, 0, flags);
    assert_eq!(write_with(RWF_NOAPPEND), Err(libc::EOPNOTSUPP));
    assert_eq!(file.metadata().unwrap().len(), 0);
    assert_eq!(write_with(libc::RWF_DSYNC), Ok(1));
}

fn give_responses(name: &str) {
    let decide = |notification: Notification| {
        let response = match notification.call {
            Call::Truncate { length: 1, .. } => Response::Succeed,
            Call::Truncate { length: 2, .. } => Response::Fail(libc::ENOSPC),
            _ => Response::Continue,
        };
        notification.respond(response);
    };
    Run::start(name, TRACING, decide).finish();
}

fn meet_responses() {
    let file = create("a");
    let truncate =
        |length| (call!(libc::SYS_ftruncate, file.as_raw_fd(), length), file.metadata().unwrap().len());
    assert_eq!([1, 2, 3].map(truncate), [(Ok(0), 0), (Err(libc::ENOSPC), 0), (Ok(0), 3)]);
}
