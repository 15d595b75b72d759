//! CPU time and memory of processes and of the machine, read from `/proc`.

use std::net::{SocketAddr, SocketAddrV4};
use std::time::Duration;

use anyhow::{Context, Result};
use procfs::net::{TcpNetEntry, TcpState};
use procfs::process::{Process, Stat};
use procfs::{CurrentSI as _, KernelStats};

/// One reading of one process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// User plus system time of all its threads since it started; the kernel counts in ticks of 10 ms.
    pub cpu: Duration,
    /// Resident memory, in bytes.
    pub rss_bytes: u64,
    /// Anonymous part of the resident memory, in bytes: what the process itself allocated.
    pub rss_anon_bytes: u64,
}

impl Usage {
    /// Reads process `pid`.
    ///
    /// # Errors
    /// When the process is gone, or the kernel's text has another shape than proc(5) says.
    pub fn of(pid: u32) -> Result<Self> {
        let read = Process::new(i32::try_from(pid)?).and_then(|one| Ok((one.stat()?, one.status()?)));
        let (stat, status) = read.with_context(|| format!("reading /proc/{pid}"))?;
        Ok(Self {
            cpu: cpu_of_stat(&stat),
            rss_bytes: status.vmrss.unwrap_or(0) * 1024,
            rss_anon_bytes: status.rssanon.unwrap_or(0) * 1024,
        })
    }
}

/// CPU time that the whole machine spent busy since boot, all cores together.
///
/// # Errors
/// When `/proc/stat` cannot be read or has another shape.
pub fn machine_busy() -> Result<Duration> {
    let cpu = KernelStats::current().context("reading /proc/stat")?.total;
    // Steal time, which other virtual machines used, counts as busy.
    let other: u64 = [cpu.irq, cpu.softirq, cpu.steal].into_iter().flatten().sum();
    Ok(ticks(cpu.user + cpu.nice + cpu.system + other))
}

/// CPU time of this process, all threads.
///
/// # Errors
/// When `/proc/self` cannot be read.
pub fn own_cpu() -> Result<Duration> {
    Ok(Usage::of(std::process::id())?.cpu)
}

fn ticks(count: u64) -> Duration {
    let per_second = procfs::ticks_per_second().max(1);
    Duration::from_micros(count.saturating_mul(1_000_000) / per_second)
}

fn cpu_of_stat(stat: &Stat) -> Duration {
    ticks(stat.utime + stat.stime)
}

/// Counts the connections to a listening address with bytes that its process has not read, such as calls to a paused process.
///
/// # Errors
/// When the kernel's table cannot be read.
pub fn unread_connections(to: SocketAddrV4) -> Result<usize> {
    let table = procfs::net::tcp().context("reading /proc/net/tcp")?;
    Ok(count_unread(&table, to))
}

fn count_unread(table: &[TcpNetEntry], to: SocketAddrV4) -> usize {
    // The queue of a listening socket counts connections, not bytes.
    let established = table.iter().filter(|socket| socket.state == TcpState::Established);
    established.filter(|socket| socket.local_address == SocketAddr::V4(to) && socket.rx_queue > 0).count()
}

#[cfg(test)]
mod tests {
    use procfs::net::TcpNetEntries;
    use procfs::{FromRead as _, FromReadSI as _};

    use super::*;

    #[test]
    fn a_command_with_spaces_and_parentheses_does_not_shift_the_fields() {
        let stat = format!("12 (a) (b c) S 1 2 3 4 5 6 7 8 9 10 300 200{}", " 0".repeat(37));
        let stat = Stat::from_read(stat.as_bytes()).unwrap();
        let per_second = procfs::ticks_per_second();
        assert_eq!(cpu_of_stat(&stat), Duration::from_micros(500 * 1_000_000 / per_second));
    }

    #[test]
    fn this_process_has_memory_and_the_machine_has_been_busy() {
        let usage = Usage::of(std::process::id()).unwrap();
        assert!(usage.rss_bytes > 0 && usage.rss_anon_bytes > 0);
        assert!(machine_busy().unwrap() >= usage.cpu);
    }

    #[test]
    fn a_process_that_is_gone_is_an_error() {
        // Above the largest pid that Linux gives (2^22).
        assert!(Usage::of(1 << 23).is_err());
    }

    #[test]
    fn only_established_connections_with_unread_bytes_are_counted() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when\n\
            0: 0105407F:094B 00000000:0000 0A 00000000:00000003 00:00000000 00000000 0 0 1\n\
            1: 0105407F:094B 0100007F:C001 01 00000000:0000004A 00:00000000 00000000 0 0 1\n\
            2: 0105407F:094B 0100007F:C002 01 00000000:00000000 00:00000000 00000000 0 0 1\n\
            3: 0205407F:094B 0100007F:C003 01 00000000:0000004A 00:00000000 00000000 0 0 1\n\
            4: 0105407F:094C 0100007F:C004 01 00000000:0000004A 00:00000000 00000000 0 0 1\n";
        let table = TcpNetEntries::from_read(table.as_bytes(), procfs::current_system_info()).unwrap();
        assert_eq!(count_unread(&table.0, SocketAddrV4::new([127, 64, 5, 1].into(), 2379)), 1);
    }
}
