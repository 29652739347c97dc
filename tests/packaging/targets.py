"""Builds for one system, and installs the tools for that if it is not this machine's."""

import os
import platform
import shutil
import subprocess
import sys
from pathlib import Path

from clients.install import NotAvailable, python_environment, system_package
from developer import build, toolchains

from . import profile_guided

ROOT = Path(build.REPOSITORY)
DEBIAN_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
NAMES = [*DEBIAN_ARCHITECTURES, "macos"]
NATIVE = "macos" if sys.platform == "darwin" else platform.machine()


def folder(target: str) -> Path:
    """Where the packages are. packaging/build.sh has the same rule."""
    return ROOT / "target" / ("package" if target == NATIVE else f"package-{target}")


def _build_linux(machine: str, profile: str, is_guided: bool) -> Path:
    if sys.platform != "linux":
        raise NotAvailable("the packages for Linux can only be built on Linux")
    environment = profile_guided.environment(profile) if is_guided else None
    if machine != NATIVE:
        system, architecture = f"{machine}-linux-gnu", DEBIAN_ARCHITECTURES[machine]
        system_package(f"gcc-{system.replace('_', '-')} libc6-dev-{architecture}-cross qemu-user "
                       "dpkg-dev", f"{system}-gcc", f"/usr/{system}/lib/libc.a", f"qemu-{machine}",
                       "dpkg-shlibdeps")
        environment = toolchains.environment(f"{machine}-unknown-linux-gnu")
    subprocess.run([ROOT / "packaging" / "build.sh", machine, profile], env=environment, check=True)
    return folder(machine) / "image" / "quorate"


def _build_macos(profile: str) -> Path:
    environment, cargo = toolchains.environment(toolchains.MACOS), ["cargo", "build"]
    if NATIVE != "macos":
        files = ROOT / "packaging" / "macos"
        python = python_environment("zig", str(files / "requirements.txt"))
        cargo = [os.path.join(os.path.dirname(python), "cargo-zigbuild"), "zigbuild"]
        environment.update(CARGO_ZIGBUILD_PYTHON_PATH=python, CPATH=str(files))
    subprocess.run([*cargo, "--profile", profile, "--target", toolchains.MACOS, "--locked",
                    "--target-dir", "target", "--package", "quorate", "--no-default-features",
                    *toolchains.CARGO_OPTIONS],
                   cwd=ROOT, env=environment, check=True)
    shutil.rmtree(folder("macos"), ignore_errors=True)
    folder("macos").mkdir()
    built = ROOT / "target" / toolchains.MACOS / profile / "quorate"
    return Path(shutil.copy(built, folder("macos")))


def build_for(target: str, profile: str, is_guided: bool = False) -> Path:
    """Fills the folder of a target. Returns the program, which is static on Linux."""
    if is_guided and (target != NATIVE or target == "macos"):
        raise NotAvailable("a profile-guided build runs the program, so it needs Linux on the "
                           "processor that it is for")
    return _build_macos(profile) if target == "macos" else _build_linux(target, profile, is_guided)
