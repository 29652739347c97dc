"""Updates the generated parts of the pages of measurements, between two HTML comments."""

import os

from developer import build

from .table import Table

FOLDER = os.path.join(build.REPOSITORY, "docs", "measurements")
PICTURE = os.path.join(FOLDER, "latency.svg")
SWEEP_PICTURE = os.path.join(FOLDER, "memory.svg")
README = os.path.join(build.REPOSITORY, "README.md")
# The page of each part.
PAGES = {"comparison": "benchmarks.md", "small": "small-machines.md", "scaling": "scaling.md",
         "pauses": "scaling.md", "commands": "benchmarks.md", "threads": "benchmarks.md",
         "cloud": "latency.md", "profiles": "latency.md", "conditions": "latency.md",
         "memory": "scaling.md", "sweep": "scaling.md", "eviction": "eviction.md",
         "application": "page-and-job.md", "instructions": "benchmarks.md",
         "core": "core.md", "queue": "applications.md", "steady": "latency.md",
         "flushes": "latency.md"}


class NoMarks(Exception):
    """The page has no generated part with this name."""


def between_marks(page: str, name: str, text: str) -> str:
    """Replaces the text between `<!-- NAME -->` and `<!-- end of NAME -->`."""
    first, last = "<!-- %s -->" % name, "<!-- end of %s -->" % name
    before, found_first, rest = page.partition(first)
    _, found_last, after = rest.partition(last)
    if not found_first or not found_last:
        raise NoMarks("the page does not contain %s and %s" % (first, last))
    return "%s%s\n%s\n%s%s" % (before, first, text, last, after)


def put(name: str, text: str) -> None:
    """Updates the generated part with this name."""
    path = os.path.join(FOLDER, PAGES[name])
    with open(path, encoding="utf-8") as source:
        page = source.read()
    with open(path, "w", encoding="utf-8") as target:
        target.write(between_marks(page, name, text))


def with_rows(page: str, table: Table) -> str:
    """Replaces the rows of a page that have the same titles as those of the table."""
    lines = page.split("\n")
    for row in table.rows:
        places = [at for at, line in enumerate(lines) if line.startswith("| %s |" % row[0])]
        if len(places) != 1:
            raise NoMarks("the page does not contain one row with the title %s" % row[0])
        lines[places[0]] = "| %s |" % " | ".join(row)
    return "\n".join(lines)


def put_in_readme(table: Table) -> None:
    """Updates rows of the README's table, which has figures from several commands."""
    with open(README, encoding="utf-8") as source:
        page = with_rows(source.read(), table)
    with open(README, "w", encoding="utf-8") as target:
        target.write(page)
