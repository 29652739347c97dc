"""Collects the licence files of the crates in the program, also those of code that they bundle.

Rust's standard library and glibc follow, which are no crates.
`PYTHONPATH=tests python3 -m packaging.notices` prints them. cargo-bundle-licenses looks only at
the top of each crate, and so would miss the notice of the allocator.
"""

import html
import json
import platform
import re
import subprocess
import sys
from pathlib import Path

from developer import build

FILE_NAME = "THIRD-PARTY-NOTICES"
TARGETS = ["x86_64-unknown-linux-gnu", "aarch64-unknown-linux-gnu", "aarch64-apple-darwin"]
LICENCE_PATH = re.compile(r"(^|/)(licen[cs]e|copying|copyright|notice)", re.IGNORECASE)
# These crates have no such file, and come from the same repository as another one.
COVERED_BY = {"mimalloc": "libmimalloc-sys"}

RUST = """\
The Rust standard library of {compiler}: MIT OR Apache-2.0

Copyright The Rust Project Developers. Its source is at https://github.com/rust-lang/rust.
"""
GLIBC = """\
The GNU C Library {version}: LGPL-2.1-or-later

Copyright Free Software Foundation, Inc., and others. The static program for Linux contains this
library; the other programs do not. Its source is at https://sourceware.org/glibc/. To link quorate
with another version of it, run packaging/build.sh in the source of quorate.
"""
# Where Debian, and Fedora and its relatives, keep the notices of glibc.
GLIBC_FILES = ["/usr/share/doc/libc6/copyright", "/usr/share/common-licenses/LGPL-2.1",
               "/usr/share/licenses/glibc/LICENSES", "/usr/share/licenses/glibc/COPYING.LIB"]


def _cargo(*words: str) -> str:
    return subprocess.check_output(["cargo", *words, "--locked"], cwd=build.REPOSITORY,
                                   encoding="utf-8")


def _texts(folder: Path) -> list[str]:
    paths = [path for path in sorted(folder.rglob("*"))
             if path.is_file() and LICENCE_PATH.search(str(path.relative_to(folder)))]
    if not paths:
        raise ValueError(f"{folder} has no licence file")
    return [path.read_text("utf-8") for path in paths]


def _rustc(*words: str) -> str:
    return subprocess.check_output(["rustc", *words], cwd=build.REPOSITORY,
                                   encoding="utf-8").strip()


def _as_text(page: str) -> str:
    """Rust's page of notices without its markup, and without repetitions of a licence text."""
    seen: set[str] = set()

    def once(block: "re.Match[str]") -> str:
        words = " ".join(block[1].split())
        text = "(This text stands above.)" if words in seen else block[1]
        seen.add(words)
        return text

    page = re.sub(r"<pre>(.*?)</pre>", once, page, flags=re.DOTALL)
    return re.sub(r"\n\s*\n", "\n\n", html.unescape(re.sub(r"<[^>]*>", "", page))).strip() + "\n"


def _section(summary: str, texts: list[str]) -> str:
    """Not every toolchain has the files. That must not prevent a package for one's own use."""
    if not texts:
        print("warning: this machine lacks the licence files of:", summary.splitlines()[0],
              file=sys.stderr)
    return "\n".join(["=" * 79, summary, *texts])


def _toolchain() -> list[str]:
    """The sections for the libraries that the compiler and the linker add."""
    page = Path(_rustc("--print=sysroot"), "share/doc/rust/COPYRIGHT-library.html")
    rust = [_as_text(page.read_text("utf-8"))] if page.exists() else []
    glibc = [path.read_text("utf-8") for path in map(Path, GLIBC_FILES) if path.exists()]
    return [_section(RUST.format(compiler=_rustc("--version")), rust),
            _section(GLIBC.format(version=platform.libc_ver()[1]), glibc)]


def collect() -> bytes:
    """Each text stands once, below the crates that have it."""
    tree = _cargo("tree", *build.WITHOUT_SIMULATOR, "--prefix=none", "--edges=normal,no-proc-macro",
                  *(f"--target={target}" for target in TARGETS))
    linked = set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE))
    metadata = _cargo("metadata", "--format-version=1",
                      *(f"--filter-platform={target}" for target in TARGETS))
    crates = [crate for crate in json.loads(metadata)["packages"]
              if crate["source"] and (crate["name"], crate["version"]) in linked]
    by_name = {crate["name"]: crate for crate in crates}

    users: dict[str, list[str]] = {}
    for crate in crates:
        owner = by_name[COVERED_BY[crate["name"]]] if crate["name"] in COVERED_BY else crate
        for text in _texts(Path(owner["manifest_path"]).parent):
            users.setdefault(text, []).append("{name} {version}: {license}".format(**crate))

    sections = ("\n".join(["=" * 79, *names, "", text]) for text, names in users.items())
    return "\n".join(["Quorate contains these libraries.\n", *sections, *_toolchain()]).encode()


if __name__ == "__main__":
    sys.stdout.buffer.write(collect())
