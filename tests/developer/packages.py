"""Debian packages for individual tests, which are skipped without them."""

import os
import shutil
import subprocess
from typing import Dict, List

PACKAGES: Dict[str, str] = {
    "etcd": "etcd-server",
    "faketime": "faketime",
    "ip": "iproute2",
    "linux.uml": "user-mode-linux",
    "mkfs.ext4": "e2fsprogs",
    "nft": "nftables",
    "redis-server": "redis-server",
    "strace": "strace",
    "systemd-analyze": "systemd",
    "valgrind": "valgrind",
}
# These settings keep packages from starting their servers, with and without systemd.
QUIET = {"DEBIAN_FRONTEND": "noninteractive", "SYSTEMD_OFFLINE": "1", "RUNLEVEL": "1"}
TIMEOUT = 300.0


def _apt_get(words: List[str]) -> bool:
    try:
        done = subprocess.run(["apt-get"] + words, stdin=subprocess.DEVNULL,
                              stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                              timeout=TIMEOUT, check=False, env=dict(os.environ, **QUIET))
    except (OSError, subprocess.TimeoutExpired):
        return False
    return done.returncode == 0


def install_missing() -> None:
    """Installs missing packages if this user may do so."""
    missing = sorted(package for program, package in PACKAGES.items()
                     if shutil.which(program) is None)
    if not missing:
        return
    command = ["install", "-y", "--no-install-recommends"] + missing
    words = "apt-get " + " ".join(command)
    if os.geteuid() != 0 or shutil.which("apt-get") is None:
        print("run.py test: some tests cannot run; as root, run: %s" % words, flush=True)
        return
    print("run.py test: %s" % words, flush=True)
    # A new system has no package lists.
    if not _apt_get(command) and not (_apt_get(["update"]) and _apt_get(command)):
        print("run.py test: that failed; some tests cannot run", flush=True)
