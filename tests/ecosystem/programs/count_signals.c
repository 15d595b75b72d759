// Appends numbers to a file, syncs it and maps it, until it has handled this many signals: count_signals COUNT
// The handler lacks SA_RESTART, and stdio does not repeat a write.
#include <err.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

static atomic_long handled;

static void count(int number) {
  (void)number;
  handled++;
}

int main(int argc, char **argv) {
  if (argc != 2) errx(2, "usage: count_signals COUNT");
  const int signals[] = {SIGHUP, SIGUSR1, SIGUSR2, SIGALRM};
  const struct sigaction action = {.sa_handler = count};
  for (size_t index = 0; index < sizeof signals / sizeof *signals; index++) {
    if (sigaction(signals[index], &action, NULL)) err(1, "sigaction");
  }
  FILE *file = fopen("rounds", "a+");
  if (!file) err(1, "fopen");
  if (printf("began %d\n", getpid()) < 0 || fflush(stdout)) err(1, "printf");
  long rounds = 0;
  while (handled < atol(argv[1])) {
    if (fprintf(file, "%ld\n", ++rounds) < 0 || fflush(file)) err(1, "fprintf");
    // Only some rounds sync, because the disk would otherwise decide how long the test takes.
    if (rounds % 200 == 0 && fsync(fileno(file))) err(1, "fsync");
    void *mapping = mmap(NULL, 1, PROT_READ, MAP_SHARED, fileno(file), 0);
    if (mapping == MAP_FAILED || munmap(mapping, 1)) err(1, "mmap");
  }
  if (fclose(file)) err(1, "fclose");
  if (printf("handled %ld in %ld rounds\n", handled, rounds) < 0 || fflush(stdout)) err(1, "printf");
  return 0;
}
