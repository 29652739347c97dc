"""Finds a Rust compiler for another system: the usual one, or else one from conda-forge."""

import os
import shutil
import subprocess
from pathlib import Path

from clients.install import NotAvailable

from .build import REPOSITORY

MACOS = "aarch64-apple-darwin"
# The latest at conda-forge. It is older than our `rust-version`, so cargo needs `CARGO_OPTIONS`.
VERSION = "1.96.0"
CARGO_OPTIONS = ["--ignore-rust-version"]
FOLDER = Path(REPOSITORY, "target", "toolchains")
TIMEOUT = 600.0


def _ask_rustc(*options: str) -> str:
    if shutil.which("rustc") is None:
        raise NotAvailable("rustc is not installed (https://rustup.rs)")
    return subprocess.check_output(["rustc", *options], cwd=REPOSITORY, text=True).strip()


def _install(library: str) -> dict[str, str]:
    """Installs a compiler with this package. Returns the variables that select it, or none."""
    prefix = FOLDER / f"{library}-{VERSION}"
    if not (prefix / "done").exists():
        packages = ["rust", "rust-std-" + _ask_rustc("--print", "host-tuple"), library]
        # The dependencies would include a C compiler.
        command = ["micromamba", "create", "--yes", "--quiet", "--no-deps", "--prefix", str(prefix),
                   "--override-channels", "--channel", "conda-forge",
                   *(f"{name}={VERSION}" for name in packages)]
        try:
            subprocess.run(command, stdin=subprocess.DEVNULL, timeout=TIMEOUT, check=True)
        except (OSError, subprocess.SubprocessError):
            return {}
        (prefix / "done").touch()
    return {"PATH": f"{prefix / 'bin'}{os.pathsep}{os.environ['PATH']}"}


def environment(triple: str) -> dict[str, str]:
    """The environment in which cargo can compile for this target."""
    if any(Path(_ask_rustc("--print", "target-libdir", "--target", triple)).glob("libstd-*")):
        return dict(os.environ)
    if variables := _install(f"rust-std-{triple}"):
        return os.environ | variables
    # Where the compiled standard library is not available, cargo compiles it.
    if variables := _install("rust-src"):
        return os.environ | variables | {"CARGO_UNSTABLE_BUILD_STD": "std", "RUSTC_BOOTSTRAP": "1"}
    raise NotAvailable(f"Rust has no standard library for {triple}, and micromamba is missing or "
                       f"has failed; run: rustup target add {triple}")
