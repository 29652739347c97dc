/* A simulated disk, for LD_PRELOAD: delays and counts fsync and fdatasync.
 *
 * SIMULATED_DISK names a file with a `struct disk`, which hardware.py and all threads and child
 * processes of one server share. Times are nanoseconds of CLOCK_MONOTONIC. */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define SECOND 1000000000

static struct disk {
    _Atomic int64_t sync_time;
    _Atomic int64_t is_serial;
    _Atomic int64_t stall_time;
    _Atomic int64_t stall_interval;
    _Atomic int64_t first_stall; /* 0: the disk does not stall */
    _Atomic int64_t syncs;
    _Atomic int64_t busy_until;
} *disk;

__attribute__((constructor)) static void attach(void) {
    const char *path = getenv("SIMULATED_DISK");
    int file = open(path ? path : "", O_RDWR);
    if (file < 0) err(1, "SIMULATED_DISK");
    disk = mmap(NULL, sizeof *disk, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (disk == MAP_FAILED) err(1, "mmap");
    close(file);
}

/* No sync ends during a stall. */
static int64_t after_stall(int64_t end) {
    int64_t first = disk->first_stall;
    if (first == 0 || end < first) return end;
    int64_t remaining = disk->stall_time - (end - first) % disk->stall_interval;
    return remaining > 0 ? end + remaining : end;
}

/* Returns the end of a sync that is requested now. */
static struct timespec schedule(void) {
    struct timespec clock;
    clock_gettime(CLOCK_MONOTONIC, &clock);
    int64_t now = (int64_t)clock.tv_sec * SECOND + clock.tv_nsec, busy = disk->busy_until, end;
    do {
        end = after_stall((disk->is_serial && busy > now ? busy : now) + disk->sync_time);
    } while (!atomic_compare_exchange_weak(&disk->busy_until, &busy, end));
    return (struct timespec){.tv_sec = end / SECOND, .tv_nsec = end % SECOND};
}

static int delayed(long call, int file) {
    struct timespec end = schedule();
    if (syscall(call, file) != 0) return -1;
    /* By default, a timer may be 50 microseconds late. The server's own timers keep that slack. */
    unsigned long slack = prctl(PR_GET_TIMERSLACK);
    prctl(PR_SET_TIMERSLACK, 1UL);
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) {}
    prctl(PR_SET_TIMERSLACK, slack);
    disk->syncs++;
    return 0;
}

int fsync(int file) { return delayed(SYS_fsync, file); }

int fdatasync(int file) { return delayed(SYS_fdatasync, file); }
