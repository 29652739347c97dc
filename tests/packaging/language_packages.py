"""Builds a wheel for each program, and one npm package with all of them."""

import argparse
import base64
import gzip
import hashlib
import io
import json
import re
import stat
import struct
import tarfile
import zipfile
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from developer import build

from . import notices

ROOT = Path(build.REPOSITORY)
PAGES = (ROOT / "docs" / "build" / "testing.md", ROOT / "docs" / "application-tests.md")
LICENSES = ("LICENSE-APACHE", "LICENSE-MIT")
PT_INTERP = 3


class Platform(NamedTuple):
    # The names in Node.js.
    os: str
    cpu: str
    # Matches the beginning of a program.
    header: bytes


PLATFORMS = {
    "x86_64": Platform("linux", "x64", rb"\x7fELF\x02.{13}\x3e\x00"),
    "aarch64": Platform("linux", "arm64", rb"\x7fELF\x02.{13}\xb7\x00"),
    "macos": Platform("darwin", "arm64", rb"\xcf\xfa\xed\xfe\x0c\x00\x00\x01"),
}


def version() -> str:
    manifest = (ROOT / "Cargo.toml").read_text("utf-8")
    return str(re.findall('^version = "(.*)"$', manifest, re.MULTILINE)[0])


def _read_program(path: Path, platform: str) -> bytes:
    program = path.read_bytes()
    if not re.match(PLATFORMS[platform].header, program, re.DOTALL):
        raise ValueError(f"{path} is not a program for {platform}")
    return program


def _wheel_platforms(program: bytes, platform: str) -> list[str]:
    """Only a static program may claim to run on every Linux."""
    if platform == "macos":
        return ["macosx_13_0_arm64"]
    first, size, count = struct.unpack_from("<Q14xHH", program, 32)
    segments = [struct.unpack_from("<I", program, first + size * i)[0] for i in range(count)]
    systems = ["linux"] if PT_INTERP in segments else ["manylinux_2_17", "musllinux_1_1"]
    return [f"{system}_{platform}" for system in systems]


def manual() -> str:
    """The guide and the reference for these packages."""
    return "\n".join(page.read_text("utf-8") for page in PAGES)


def _description() -> str:
    """The pages of the manual, without their links to other pages."""
    return re.sub(r"\[([^][]*)\]\(\S*\.md\S*?\)", r"\1", manual())


def _licenses() -> dict[str, bytes]:
    own = {name: (ROOT / name).read_bytes() for name in LICENSES}
    return {**own, notices.FILE_NAME: notices.collect()}


def _mode(name: str) -> int:
    return 0o755 if name.endswith("/quorate") else 0o644


def build_wheel(path: Path, platform: str, folder: Path, compression: int = 9) -> Path:
    source, program = ROOT / "packaging" / "python", _read_program(path, platform)
    stem, tags = f"quorate_server-{version()}", _wheel_platforms(program, platform)
    info = f"{stem}.dist-info"
    metadata = (source / "METADATA.in").read_text("utf-8").replace("@VERSION@", version())
    header = ["Wheel-Version: 1.0", "Generator: quorate", "Root-Is-Purelib: false",
              *(f"Tag: py3-none-{tag}" for tag in tags), ""]
    files = {
        **{f"quorate_server/{file.name}": file.read_bytes()
           for file in sorted(source.glob("quorate_server/*.py"))},
        "quorate_server/py.typed": b"",
        "quorate_server/bin/quorate": program,
        **{f"{info}/licenses/{name}": text for name, text in _licenses().items()},
        f"{info}/entry_points.txt": (source / "entry_points.txt").read_bytes(),
        f"{info}/METADATA": f"{metadata}\n{_description()}".encode(),
        f"{info}/WHEEL": "\n".join(header).encode(),
    }
    record = ""
    for name, content in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
        record += f"{name},sha256={digest},{len(content)}\n"
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
    wheel = folder / f"{stem}-py3-none-{'.'.join(tags)}.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (stat.S_IFREG | _mode(name)) << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED, compression)
    return wheel


def build_npm_package(programs: Mapping[str, Path], folder: Path, compression: int = 9) -> Path:
    """One file for all platforms, because a team shares the package.json that names it."""
    source = ROOT / "packaging" / "npm"
    manifest = json.loads((source / "package.json").read_bytes())
    manifest.update(version=version(), os=sorted({PLATFORMS[name].os for name in programs}),
                    cpu=sorted({PLATFORMS[name].cpu for name in programs}))
    files = {
        "package.json": json.dumps(manifest, indent=2).encode(),
        "README.md": _description().encode(),
        **_licenses(),
        **{name: (source / name).read_bytes()
           for name in ("index.js", "index.d.ts", "bin/quorate")},
        **{f"bin/{PLATFORMS[name].os}-{PLATFORMS[name].cpu}/quorate": _read_program(path, name)
           for name, path in programs.items()},
    }
    package = folder / f"quorate-server-{version()}.tgz"
    with gzip.GzipFile(package, "wb", compression, mtime=0) as compressed, \
            tarfile.open(fileobj=compressed, mode="w") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(f"package/{name}")
            entry.size, entry.mode = len(content), _mode(name)
            archive.addfile(entry, io.BytesIO(content))
    return package


def build_all(programs: Mapping[str, Path], folder: Path) -> None:
    """The keys of `programs` are those of PLATFORMS."""
    folder.mkdir(parents=True, exist_ok=True)
    for name, path in programs.items():
        print(build_wheel(path, name, folder))
    print(build_npm_package(programs, folder))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="where to write the packages")
    for name in PLATFORMS:
        parser.add_argument(f"--{name}", type=Path, metavar="PROGRAM")
    options = parser.parse_args()
    programs = {name: path for name in PLATFORMS if (path := getattr(options, name))}
    if not programs:
        parser.error("no program given")
    try:
        build_all(programs, options.folder)
    except (OSError, ValueError) as error:
        parser.exit(1, f"{error}\n")


if __name__ == "__main__":
    main()
