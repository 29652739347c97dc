/* Linked into the static program only. To look up a host name, glibc loads the modules in /etc/nsswitch.conf,
 * and these crash in a static program. "files" and "dns" are built in from glibc 2.34 on.
 * src/system/hosts.rs asks the other sources through getent. */

#include <nss.h>

#if !__GLIBC_PREREQ(2, 34)
#warning "with this glibc, the static program needs the same version to look up host names"
#endif

__attribute__((constructor)) static void use_built_in_sources(void) {
    __nss_configure_lookup("hosts", "files dns");
}
