"""Reads the pages of the manual."""

import re
import textwrap
from pathlib import Path

from developer import build

DOCS = Path(build.REPOSITORY, "docs")
PARTS = ("start", "build", "run", "repair")


def text(page: str) -> str:
    return (DOCS / page).read_text("utf-8")


def blocks(page: str, language: str) -> list[str]:
    """The blocks of code in this language, without the indentation of their step."""
    found = re.findall(rf"^ *```{language}\n(.*?)^ *```$", text(page), re.MULTILINE | re.DOTALL)
    return [textwrap.dedent(block) for block in found]


def words(*pages: Path) -> int:
    """Counts as `wc -w` does."""
    return sum(len(page.read_text("utf-8").split()) for page in pages)


def guides() -> list[Path]:
    return sorted(page for part in PARTS for page in (DOCS / part).glob("*.md"))
