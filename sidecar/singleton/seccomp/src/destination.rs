//! The addresses that a send names. A datagram socket can send to another one with each call.

use std::io;
use std::net::{IpAddr, SocketAddr};

use libc::c_long;

use crate::thread::Thread;

/// `UIO_MAXIOV`, beyond which `sendmmsg` sends nothing.
const MAX_MESSAGES: u64 = 1024;

/// Where a call's addresses are in the caller's memory.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Destinations {
    /// One `sockaddr` is at this address, unless that is 0.
    Direct(u64),
    /// Each element of this array of `mmsghdr` begins with the address of one. So does a `msghdr`.
    Messages { address: u64, count: u64 },
}

impl Destinations {
    pub(crate) fn decode(number: c_long, [_, b, c, _, e, _]: [u64; 6]) -> Self {
        match number {
            libc::SYS_sendto => Self::Direct(e),
            libc::SYS_sendmsg => Self::Messages { address: b, count: 1 },
            libc::SYS_sendmmsg => Self::Messages { address: b, count: c.min(MAX_MESSAGES) },
            _ => Self::Direct(0),
        }
    }

    pub(crate) fn read(self, thread: Thread) -> io::Result<Vec<Option<SocketAddr>>> {
        match self {
            Self::Direct(0) => Ok(vec![None]),
            Self::Direct(address) => Ok(vec![Some(read_address(thread, address)?)]),
            Self::Messages { address, count } => {
                let of_message = |index: u64| {
                    let header = address.wrapping_add(index * size_of::<libc::mmsghdr>() as u64);
                    let name = thread.read_words(header, 1)?.pop().filter(|name| *name != 0);
                    name.map(|name| read_address(thread, name)).transpose()
                };
                (0..count).map(of_message).collect()
            }
        }
    }
}

fn read_address(thread: Thread, address: u64) -> io::Result<SocketAddr> {
    let word = |index: u64| -> io::Result<[u8; 8]> {
        Ok(thread.read_words(address.wrapping_add(8 * index), 1)?.pop().unwrap_or_default().to_ne_bytes())
    };
    let [f0, f1, p0, p1, a, b, c, d] = word(0)?;
    let ip = match i32::from(u16::from_ne_bytes([f0, f1])) {
        libc::AF_INET => IpAddr::from([a, b, c, d]),
        libc::AF_INET6 => {
            let [high, low] = [word(1)?, word(2)?].map(|half| u128::from(u64::from_be_bytes(half)));
            IpAddr::from((high << 64 | low).to_be_bytes())
        }
        _ => return Err(io::ErrorKind::Unsupported.into()),
    };
    Ok(SocketAddr::new(ip, u16::from_be_bytes([p0, p1])))
}
