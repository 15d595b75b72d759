//! What a stopped thread's registers say about its system call, on each architecture.

use libc::{c_long, user_regs_struct};

use crate::thread::Thread;

/// What the kernel's calls return after a signal. They are then made again: under `SA_RESTART`, always, or if no handler runs.
pub(crate) const ERESTARTSYS: i32 = 512;
pub(crate) const ERESTARTNOINTR: i32 = 513;
#[cfg(target_arch = "x86_64")]
const ERESTARTNOHAND: i32 = 514;

/// The general registers of a stopped thread.
#[derive(Clone, Copy)]
pub(crate) struct Registers(pub(crate) user_regs_struct);

impl Registers {
    pub(crate) const fn zeroed() -> Self {
        // SAFETY: The structure has only integers.
        Self(unsafe { std::mem::zeroed() })
    }
}

#[cfg(target_arch = "x86_64")]
impl Registers {
    const INSTRUCTION_BYTES: u64 = 2;

    /// At a signal: the call that it has interrupted, and that would fail unless the handler has `SA_RESTART`.
    pub(crate) fn interrupted_call(&self) -> Option<c_long> {
        (self.0.rax.cast_signed() == -i64::from(ERESTARTSYS)).then_some(self.0.orig_rax.cast_signed())
    }

    /// Whether the thread begins a call as soon as it goes on without a handler. The registers always tell.
    pub(crate) fn is_before_call(&self, _: Thread) -> Option<bool> {
        let is_restarted =
            [ERESTARTSYS, ERESTARTNOINTR].map(|it| -i64::from(it)).contains(&self.0.rax.cast_signed());
        Some(is_restarted && self.0.orig_rax.cast_signed() >= 0)
    }

    /// Where the thread is, or where its call began.
    pub(crate) const fn location(&self) -> u64 {
        if self.0.orig_rax.cast_signed() < 0 { self.0.rip } else { self.0.rip - Self::INSTRUCTION_BYTES }
    }

    /// At the end of a call: makes the same instruction run again, as another call.
    pub(crate) const fn with_call(mut self, number: c_long, [first, second]: [u64; 2]) -> Self {
        self.0.rip -= Self::INSTRUCTION_BYTES;
        (self.0.rax, self.0.rdi, self.0.rsi) = (number.cast_unsigned(), first, second);
        self
    }

    /// A few waits fail with `EINTR` even if no handler runs. Returns the registers with which such a wait goes on instead.
    ///
    /// It would begin with its whole timeout again. So one with a timeout is left to fail if the process has handlers, and therefore expects
    /// that. Otherwise, an event loop's wait ends early without events, which cannot delay its timers.
    pub(crate) fn with_wait_resumed(mut self, has_handlers: impl Fn() -> bool) -> Option<Self> {
        let user_regs_struct { rax, orig_rax, rdx, r10, .. } = self.0;
        if rax.cast_signed() != -i64::from(libc::EINTR) {
            return None;
        }
        let goes_on = match orig_rax.cast_signed() {
            libc::SYS_epoll_wait | libc::SYS_epoll_pwait if (r10 as i32) < 0 => true,
            libc::SYS_epoll_pwait2 if r10 == 0 => true,
            libc::SYS_epoll_wait | libc::SYS_epoll_pwait | libc::SYS_epoll_pwait2 => {
                self.0.rax = 0;
                return (!has_handlers()).then_some(self);
            }
            libc::SYS_semtimedop => r10 == 0 || !has_handlers(),
            libc::SYS_rt_sigtimedwait => rdx == 0 || !has_handlers(),
            // These fail so on a socket with a timeout.
            libc::SYS_read
            | libc::SYS_readv
            | libc::SYS_recvfrom
            | libc::SYS_recvmsg
            | libc::SYS_accept
            | libc::SYS_accept4
            | libc::SYS_write
            | libc::SYS_writev
            | libc::SYS_sendto
            | libc::SYS_sendmsg
            | libc::SYS_semop => true,
            _ => false,
        };
        self.0.rax = (-i64::from(ERESTARTNOHAND)).cast_unsigned();
        goes_on.then_some(self)
    }
}

#[cfg(target_arch = "aarch64")]
impl Registers {
    const INSTRUCTION_BYTES: u64 = 4;

    /// At a signal: the call that it may have interrupted. The kernel has already moved the thread back to the call's instruction, so
    /// nothing tells that from code which still has the number of an earlier call in its register.
    pub(crate) const fn interrupted_call(&self) -> Option<c_long> {
        Some(self.0.regs[8] as i32 as c_long)
    }

    /// Whether the thread begins a call as soon as it goes on without a handler. Returns `None` if its memory cannot be read.
    pub(crate) fn is_before_call(&self, thread: Thread) -> Option<bool> {
        const SVC: u32 = 0xd400_0001;
        Some(*thread.read_words(self.0.pc, 1).ok()?.first()? as u32 == SVC)
    }

    /// Where the thread is, or where its interrupted call began.
    pub(crate) const fn location(&self) -> u64 {
        self.0.pc
    }

    /// At the end of a call: makes the same instruction run again, as another call.
    pub(crate) const fn with_call(mut self, number: c_long, [first, second]: [u64; 2]) -> Self {
        self.0.pc -= Self::INSTRUCTION_BYTES;
        (self.0.regs[8], self.0.regs[0], self.0.regs[1]) = (number.cast_unsigned(), first, second);
        self
    }

    /// The result has overwritten the call's first argument, so a wait that has failed with `EINTR` cannot go on. For a process that does
    /// not expect that, an event loop's wait ends without events.
    pub(crate) fn with_wait_resumed(mut self, has_handlers: impl Fn() -> bool) -> Option<Self> {
        let is_polling = matches!(self.0.regs[8] as c_long, libc::SYS_epoll_pwait | libc::SYS_epoll_pwait2);
        let has_failed = std::mem::take(&mut self.0.regs[0]).cast_signed() == -i64::from(libc::EINTR);
        (is_polling && has_failed && !has_handlers()).then_some(self)
    }
}

impl std::fmt::Debug for Registers {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Registers").field("location", &self.location()).finish_non_exhaustive()
    }
}
