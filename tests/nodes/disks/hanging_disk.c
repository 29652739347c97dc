/* For LD_PRELOAD: while the file HANG_FILE exists, a sync adds a byte to it and does not return. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int descriptor) {
    const char *path = getenv("HANG_FILE");
    int file = open(path, O_WRONLY | O_APPEND);
    if (file >= 0) {
        if (write(file, "x", 1) != 1 || close(file) != 0) abort();
        while (access(path, F_OK) == 0) usleep(5000);
    }
    return syscall(SYS_fdatasync, descriptor);
}
