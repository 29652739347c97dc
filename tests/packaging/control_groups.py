"""Keeps containers below the control groups of the test, so that its limits hold for them, too."""

import ctypes
import os
import subprocess
from typing import List, Tuple

ROOT = "/sys/fs/cgroup"
CLONE_NEWNS, CLONE_NEWCGROUP = 0x20000, 0x2000000


def _hierarchies() -> List[Tuple[str, str, str]]:
    """Controllers (empty in version 2), mount point, and the group of this process."""
    if os.path.exists(os.path.join(ROOT, "cgroup.controllers")):
        unified = ROOT
    else:
        unified = os.path.join(ROOT, "unified")
    with open("/proc/self/cgroup", encoding="utf-8") as lines:
        rows = [line.rstrip("\n").split(":", 2) for line in lines]
    found = [(kind, os.path.join(ROOT, kind.removeprefix("name=")) if kind else unified, group)
             for _, kind, group in rows]
    return [hierarchy for hierarchy in found if os.path.isdir(hierarchy[1])]


def for_systemd() -> List[str]:
    """The directories of this process's groups in the hierarchies that systemd needs."""
    return [mount + group for kind, mount, group in _hierarchies() if kind in ("", "name=systemd")]


def make_own_groups_the_roots() -> None:
    """Podman creates its groups at the roots. This gives this process and its children new roots.

    That is impossible with only version 2, where a group with processes passes on no controllers.
    """
    hierarchies = _hierarchies()
    if not any(kind for kind, _, _ in hierarchies):
        return
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS | CLONE_NEWCGROUP) != 0:
        raise OSError(ctypes.get_errno(), "cannot create a namespace for control groups")
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    for kind, mount, group in hierarchies:
        if group != "/":
            options = ["-t", "cgroup", "-o", kind] if kind else ["-t", "cgroup2"]
            subprocess.run(["umount", mount], check=True)
            subprocess.run(["mount", *options, "cgroup", mount], check=True)
