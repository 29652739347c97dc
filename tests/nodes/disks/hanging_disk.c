/* For LD_PRELOAD: while the file HANG_FILE exists, a sync adds a byte to it and does not return.
   If HANG_THREAD is set, this only concerns the threads of that name. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

static int is_concerned(void) {
    const char *wanted = getenv("HANG_THREAD");
    char name[16];
    if (prctl(PR_GET_NAME, name) != 0) abort();
    return wanted == NULL || strcmp(name, wanted) == 0;
}

int fdatasync(int descriptor) {
    const char *path = getenv("HANG_FILE");
    int file = is_concerned() ? open(path, O_WRONLY | O_APPEND) : -1;
    if (file >= 0) {
        if (write(file, "x", 1) != 1 || close(file) != 0) abort();
        while (access(path, F_OK) == 0) usleep(5000);
    }
    return syscall(SYS_fdatasync, descriptor);
}
