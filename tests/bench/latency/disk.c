/* A simulated disk, for LD_PRELOAD: delays and counts fsync and fdatasync.
 *
 * With a bandwidth, a sync first transfers what this process has written to the file since the last
 * one. All transfers share one queue, so a large one delays those that come after it.
 *
 * SIMULATED_DISK names a file with a `struct disk`, which hardware.py and all threads and child
 * processes of one server share. Times are nanoseconds of CLOCK_MONOTONIC. */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define SECOND 1000000000
#define FILES 65521

static struct disk {
    _Atomic int64_t sync_time;
    _Atomic int64_t is_serial;
    _Atomic int64_t megabytes_per_second; /* 0: no limit, and no bytes are counted */
    _Atomic int64_t stall_time;
    _Atomic int64_t stall_interval;
    _Atomic int64_t first_stall; /* 0: the disk does not stall */
    _Atomic int64_t syncs;
    _Atomic int64_t bytes;
    _Atomic int64_t busy_until;
    _Atomic int64_t transfers_until;
} *disk;

/* The bytes that await their transfer, by the remainder of the inode number. */
static _Atomic int64_t unsynced[FILES];

__attribute__((constructor)) static void attach(void) {
    const char *path = getenv("SIMULATED_DISK");
    int file = open(path ? path : "", O_RDWR);
    if (file < 0) err(1, "SIMULATED_DISK");
    disk = mmap(NULL, sizeof *disk, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (disk == MAP_FAILED) err(1, "mmap");
    close(file);
}

/* NULL unless this is a regular file on a disk with a bandwidth. */
static _Atomic int64_t *unsynced_of(int file) {
    struct stat status;
    if (!disk || !disk->megabytes_per_second || fstat(file, &status) != 0) return NULL;
    return S_ISREG(status.st_mode) ? &unsynced[status.st_ino % FILES] : NULL;
}

static ssize_t counted(int file, ssize_t bytes) {
    _Atomic int64_t *count = bytes > 0 ? unsynced_of(file) : NULL;
    if (count) *count += bytes;
    return bytes;
}

/* Queues the unsynced bytes of a file. Returns the end of their transfer. */
static int64_t transfer(int file) {
    struct timespec clock;
    clock_gettime(CLOCK_MONOTONIC, &clock);
    int64_t now = (int64_t)clock.tv_sec * SECOND + clock.tv_nsec;
    _Atomic int64_t *count = unsynced_of(file);
    if (!count) return now;

    int64_t bytes = atomic_exchange(count, 0), busy = disk->transfers_until, end;
    disk->bytes += bytes;
    do {
        end = (busy > now ? busy : now) + bytes * 1000 / disk->megabytes_per_second;
    } while (!atomic_compare_exchange_weak(&disk->transfers_until, &busy, end));
    return end;
}

/* No sync ends during a stall. */
static int64_t after_stall(int64_t end) {
    int64_t first = disk->first_stall;
    if (first == 0 || end < first) return end;
    int64_t remaining = disk->stall_time - (end - first) % disk->stall_interval;
    return remaining > 0 ? end + remaining : end;
}

/* Returns the end of a sync that can begin at `start`. */
static int64_t schedule(int64_t start) {
    int64_t busy = disk->busy_until, end;
    do {
        end = after_stall((disk->is_serial && busy > start ? busy : start) + disk->sync_time);
    } while (!atomic_compare_exchange_weak(&disk->busy_until, &busy, end));
    return end;
}

static void sleep_until(int64_t nanoseconds) {
    struct timespec end = {.tv_sec = nanoseconds / SECOND, .tv_nsec = nanoseconds % SECOND};
    /* By default, a timer may be 50 microseconds late. The server's own timers keep that slack. */
    unsigned long slack = prctl(PR_GET_TIMERSLACK);
    prctl(PR_SET_TIMERSLACK, 1UL);
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) {}
    prctl(PR_SET_TIMERSLACK, slack);
}

static int delayed(long call, int file) {
    int64_t end = schedule(transfer(file));
    if (syscall(call, file) != 0) return -1;
    sleep_until(end);
    disk->syncs++;
    return 0;
}

int fsync(int file) { return delayed(SYS_fsync, file); }

int fdatasync(int file) { return delayed(SYS_fdatasync, file); }

/* Valkey and Redis send a snapshot to the disk in parts, with this call. The real call returns before
 * the transfer ends, so they have up to two parts in the queue. Here they have only one. */
int sync_file_range(int file, off64_t offset, off64_t size, unsigned flags) {
    if (flags == SYNC_FILE_RANGE_WRITE) sleep_until(transfer(file));
    return syscall(SYS_sync_file_range, file, offset, size, flags);
}

ssize_t write(int file, const void *data, size_t size) {
    return counted(file, syscall(SYS_write, file, data, size));
}

ssize_t writev(int file, const struct iovec *parts, int count) {
    return counted(file, syscall(SYS_writev, file, parts, count));
}

ssize_t pwrite64(int file, const void *data, size_t size, off64_t offset) {
    return counted(file, syscall(SYS_pwrite64, file, data, size, offset));
}

ssize_t pwritev64(int file, const struct iovec *parts, int count, off64_t offset) {
    return counted(file, syscall(SYS_pwritev, file, parts, count, offset, 0L));
}

/* The C library does not call the functions above for its streams. */
size_t fwrite(const void *data, size_t size, size_t count, FILE *stream) {
    flockfile(stream);
    size_t written = (fwrite_unlocked)(data, size, count, stream);
    funlockfile(stream);
    counted(fileno(stream), written * size);
    return written;
}
