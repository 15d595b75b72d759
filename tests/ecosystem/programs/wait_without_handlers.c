// Becomes another user, and waits with timeouts while its children exit. It has no signal handler, so it treats EINTR as fatal.
#include <err.h>
#include <errno.h>
#include <signal.h>
#include <sys/epoll.h>
#include <sys/wait.h>
#include <unistd.h>

static void exit_soon(void) {
  if (fork() == 0) _exit(usleep(50 * 1000));
}

int main(void) {
  if (setgid(12) || setuid(34)) err(1, "setuid");
  struct epoll_event event;
  exit_soon();
  if (epoll_wait(epoll_create1(0), &event, 1, 300) != 0) err(1, "epoll_wait");
  wait(NULL);

  sigset_t none;
  sigemptyset(&none);
  exit_soon();
  if (sigtimedwait(&none, NULL, &(struct timespec){.tv_nsec = 300 * 1000 * 1000}) < 0 && errno != EAGAIN) err(1, "sigtimedwait");
  return 0;
}
