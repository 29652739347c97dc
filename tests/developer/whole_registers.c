/* Lets user-mode-linux 6.1 run on processors with AMX; see cgroup_v2.py.
 *
 * That kernel knows the registers up to AVX-512, and sets only those. The host accepts only a
 * complete set, so this adds the present values of the others.
 */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <elf.h>
#include <linux/ptrace.h>
#include <string.h>
#include <sys/types.h>
#include <sys/uio.h>

static long (*original)(int request, pid_t pid, void *address, void *data);

/* The stacks of that kernel are too small for it. Only one thread calls ptrace. */
static char registers[64 << 10];

__attribute__((constructor)) static void find_original(void) {
    original = dlsym(RTLD_NEXT, "ptrace");
}

long ptrace(int request, pid_t pid, void *address, void *data) {
    if (request != PTRACE_SETREGSET || (int)(long)address != NT_X86_XSTATE) {
        return original(request, pid, address, data);
    }

    const struct iovec *known = data;
    struct iovec all = {registers, sizeof registers};
    if (original(PTRACE_GETREGSET, pid, address, &all) < 0) {
        return -1;
    }

    memcpy(registers, known->iov_base, known->iov_len);
    return original(request, pid, address, &all);
}
