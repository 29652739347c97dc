"""The uses of the earlier releases. They are recorded, because rustdoc needs minutes for them.

The record counts only for the commits, the compiler and the generator that it was made with.
"""

import hashlib
import json
import lzma
import subprocess
from pathlib import Path
from typing import Optional

from ..build import REPOSITORY
from . import cargo
from .library import Library
from .uses import Name, Use, uses_of

# The newest release comes first.
RELEASES = ["90c9d7b4", "67f7793c", "3a6c1e92", "4b2a43a5", "06f8c339", "0f179cd8", "b60ec732"]
RECORD = Path(__file__).with_name("releases.json.xz")
GENERATOR = ["cargo.py", "library.py", "syntax.py", "uses.py"]

UsesByRelease = dict[str, set[Use]]


def _origin() -> list[str]:
    sources = b"".join(Path(__file__).with_name(name).read_bytes() for name in GENERATOR)
    compiler = subprocess.check_output(["rustc", "--version"], cwd=REPOSITORY, text=True)
    return [*RELEASES, compiler.strip(), hashlib.sha256(sources).hexdigest()]


def generated() -> UsesByRelease:
    return {commit: uses_of(Library(cargo.describe_release(commit))) for commit in RELEASES}


def recorded() -> Optional[UsesByRelease]:
    """`None` if the record has another origin."""
    saved = json.loads(lzma.decompress(RECORD.read_bytes()))
    if saved["origin"] != _origin():
        return None
    return {commit: {Use(Name(*name), code, is_path) for name, code, is_path in uses}
            for commit, uses in saved["uses"].items()}


def record(releases: UsesByRelease) -> None:
    uses = {commit: sorted(found) for commit, found in releases.items()}
    RECORD.write_bytes(lzma.compress(json.dumps({"origin": _origin(), "uses": uses}).encode()))
