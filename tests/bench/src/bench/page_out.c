// page_out DIRECTORY PID... drops the files below an absolute directory from the page cache, and nothing else.
//
// posix_fadvise skips mapped pages, such as etcd's database, so these are first paged out of the given processes.
// That needs CAP_SYS_NICE.

#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static void page_out_mappings(const char *directory, int pid) {
    char name[64], *line = NULL;
    size_t capacity = 0, length = strlen(directory);
    snprintf(name, sizeof name, "/proc/%d/maps", pid);
    FILE *maps = fopen(name, "r");
    int process = syscall(SYS_pidfd_open, pid, 0);
    if (maps == NULL || process < 0) err(1, "opening process %d", pid);
    while (getline(&line, &capacity, maps) > 0) {
        unsigned long start, end;
        const char *path = strchr(line, '/');
        if (path == NULL || strncmp(path, directory, length) != 0 || path[length] != '/') continue;
        if (sscanf(line, "%lx-%lx", &start, &end) != 2) errx(1, "%s has the line %s", name, line);
        // One call covers less than 2 GiB.
        while (start < end) {
            struct iovec range = {(void *)start, end - start};
            long done = syscall(SYS_process_madvise, process, &range, 1, MADV_PAGEOUT, 0);
            if (done <= 0) err(1, "paging out process %d, which needs CAP_SYS_NICE", pid);
            start += done;
        }
    }
    free(line);
    fclose(maps);
    close(process);
}

static int drop_file(const char *path, const struct stat *status, int kind, struct FTW *place) {
    (void)status, (void)place;
    // A running server may have deleted it.
    int file = kind == FTW_F ? open(path, O_RDONLY) : -1;
    if (file < 0) return 0;
    int error = posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED);
    if (error != 0) errx(1, "dropping %s: %s", path, strerror(error));
    return close(file);
}

int main(int argc, char **argv) {
    if (argc < 2) errx(2, "usage: page_out DIRECTORY PID...");
    // Dirty pages cannot be dropped.
    int directory = open(argv[1], O_RDONLY | O_DIRECTORY);
    if (directory < 0 || syncfs(directory) != 0) err(1, "syncing %s", argv[1]);
    for (int at = 2; at < argc; at++) page_out_mappings(argv[1], atoi(argv[at]));
    if (nftw(argv[1], drop_file, 16, FTW_PHYS) != 0) err(1, "walking %s", argv[1]);
    return 0;
}
