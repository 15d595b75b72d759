// slow_sync MICROSECONDS PROGRAM [ARGUMENT...] runs a program with every fsync and fdatasync delayed. Needs Linux 5.19.
//
// A seccomp filter hands these two calls to a child process, which lets each continue after the delay. That works for Go
// and static executables, unlike LD_PRELOAD, and unlike ptrace it stops no other call and no signal. The program keeps
// this pid, and concurrent syncs wait concurrently.

#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// Further calls wait in the kernel until there is room.
#define MAX_WAITING 256
#define NANOS_PER_SECOND 1000000000

struct call {
    uint64_t id;
    int64_t due_nanos;
};

static int64_t now_nanos(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * NANOS_PER_SECOND + now.tv_nsec;
}

static int intercept_syncs(void) {
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog program = {.len = sizeof filter / sizeof *filter, .filter = filter};
    // WAIT_KILLABLE_RECV keeps Go's preemption signal from restarting a delay.
    // SPEC_ALLOW keeps the kernel from turning on mitigations that would slow the program down.
    int flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV |
                SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0) err(1, "setting no_new_privs");
    int listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program);
    if (listener < 0) err(1, "installing the seccomp filter, which needs Linux 5.19");
    return listener;
}

// ENOENT from either ioctl means that the caller was interrupted or killed.
static _Noreturn void delay_calls(int listener, int64_t delay_nanos) {
    struct call waiting[MAX_WAITING];
    size_t first = 0, count = 0;
    for (;;) {
        int64_t left = count > 0 ? waiting[first].due_nanos - now_nanos() : 0;
        if (count > 0 && left <= 0) {
            struct seccomp_notif_resp response = {.id = waiting[first].id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
            if (ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response) != 0 && errno != ENOENT) err(1, "resuming a sync");
            first = (first + 1) % MAX_WAITING;
            count--;
            continue;
        }
        struct pollfd calls = {.fd = listener, .events = count < MAX_WAITING ? POLLIN : 0};
        struct timespec timeout = {.tv_sec = left / NANOS_PER_SECOND, .tv_nsec = left % NANOS_PER_SECOND};
        if (ppoll(&calls, 1, count > 0 ? &timeout : NULL, NULL) <= 0 || !(calls.revents & POLLIN)) continue;
        struct seccomp_notif call = {0};
        if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) == 0) {
            waiting[(first + count++) % MAX_WAITING] = (struct call){call.id, now_nanos() + delay_nanos};
        } else if (errno != ENOENT && errno != EINTR) {
            err(1, "receiving a sync");
        }
    }
}

int main(int argc, char **argv) {
    if (argc < 3) errx(2, "usage: slow_sync MICROSECONDS PROGRAM [ARGUMENT...]");
    int listener = intercept_syncs();
    pid_t parent = getpid(), child = fork();
    if (child < 0) err(1, "fork");
    if (child == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (getppid() != parent) return 0;
        prctl(PR_SET_TIMERSLACK, 1);
        delay_calls(listener, atoll(argv[1]) * 1000);
    }
    execvp(argv[2], argv + 2);
    err(1, "running %s", argv[2]);
}
