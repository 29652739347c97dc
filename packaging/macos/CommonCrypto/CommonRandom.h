/* mimalloc needs this function of macOS. zig can link it, but has no header for it. */
#include <stddef.h>
int CCRandomGenerateBytes(void *buffer, size_t length);
