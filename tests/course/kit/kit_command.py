"""`run.py kit`: writes the archive."""

import argparse
import gzip
import io
import re
import shlex
import tarfile
import time
from pathlib import Path
from typing import Any, Collection, Dict, List

from course.simulator import config, places
from course.simulator.course_runs import ALL
from course.simulator.dialect import DIALECTS, Dialect, names, schedule, thresholds
from course.simulator.random_runs import KEPT_SEEDS
from developer import command_options
from developer.command_options import EXIT_PASSED, UsageError

DESCRIPTION = """\
Writes an archive for students that needs only Python: the simulator with its scenarios and configs,
an assignment, and a starter. It contains no solution. See docs/start/teachers.md.
"""
FOLDER = "raft-kit"
EXTENSIONS = (".tar.gz", ".tgz")
USUAL_FILE = Path(places.ROOT, "target", FOLDER + EXTENSIONS[0])
PROGRAMS = ("run.py", "3700kvstore")
TEMPLATES = Path(__file__).with_name("files")
SIMULATOR = "lib/course/simulator/"
# Lines of a template that only the named dialects get.
SECTION = re.compile(r"^ *# if ([a-z ]+)\n(.*?)^ *# end\n", re.MULTILINE | re.DOTALL)


def parser() -> argparse.ArgumentParser:
    made = command_options.Parser(prog="run.py kit", description=DESCRIPTION)
    made.add_argument("file", metavar="FILE", nargs="?", type=Path, default=USUAL_FILE,
                      help="the archive (default: %s)" % places.shown(str(USUAL_FILE)))
    made.add_argument("--dialect", choices=names(), default=places.DIALECT,
                      help="protocol of the starter and the assignment (default: %(default)s)")
    made.add_argument("--configs", metavar="DIRECTORY", type=Path,
                      help="use the JSON files in this directory as the graded tests (default: the "
                      "17 of the course)")
    return made


def config_files(directory: Path) -> List[Path]:
    """In the order in which the kit runs them."""
    found = [path for path in directory.glob("*.json") if not path.name.startswith(".")]
    if not found:
        raise UsageError("--configs: is %s, must be a directory with JSON files" % directory)
    return sorted(found, key=lambda path: ((*ALL, path.stem).index(path.stem), path.stem))


def check_names(path: Path, prefix: str, fields: Dict[str, Any], known: Collection[str]) -> None:
    for name, value in fields.items():
        if name not in known:
            raise config.ConfigError(str(path), prefix + name, value,
                                     "absent: the names are " + ", ".join(sorted(known)))


def load_strictly(path: Path) -> config.Config:
    """Also refuses what a run accepts, as the course does: unknown fields and descending limits."""
    document = config.read_document(str(path))
    test = config.parse(str(path), document)

    tables = {"benchmarks": test.benchmarks, "benchmarks_0_8": test.benchmarks_old}
    check_names(path, "", document, config.TOP_LEVEL)
    check_names(path, "tests.", document["tests"], [*tables, *config.FRACTIONS])
    for place, event in enumerate(document.get("events", [])):
        check_names(path, "events[%d]." % place, event, ("type", "time"))

    for name, table in tables.items():
        for grade, limits in table.items():
            if limits != sorted(limits):
                raise config.ConfigError(str(path), "tests.%s.%s" % (name, grade), limits,
                                         "in ascending order: bonus, full credit, partial credit")
    return test


def grades_row(name: str, test: config.Config, dialect: Dialect) -> str:
    limits = thresholds(test, dialect)
    cells = [name, " ".join(test.description.split())]
    for grade in config.BENCHMARKS:
        unit = 1000 if grade == "median_latency" else 1
        cells.append(" / ".join("%g" % (unit * limit) for limit in limits[grade]))
    return "| %s |" % " | ".join(cell.replace("|", "\\|") for cell in cells)


def fill(template: str, dialect: str, values: Dict[str, str]) -> bytes:
    text = (TEMPLATES / template).read_text("utf-8")
    text = SECTION.sub(lambda found: found[2] if dialect in found[1].split() else "", text)
    return re.sub(r"\{\{(\w+)\}\}", lambda found: values[found[1]], text).encode()


def contents(dialect: Dialect, configs: List[Path]) -> Dict[str, bytes]:
    """The files of the kit, by their paths in it. Checks the configs."""
    tests = {path.stem: load_strictly(path) for path in configs}
    values = {
        "dialect": dialect.name,
        "example": "%-17s" % shlex.quote(configs[0].stem),
        "start_wait": "%g" % min(schedule(test, dialect).start_wait for test in tests.values()),
        "grades": "\n".join(grades_row(name, test, dialect) for name, test in tests.items()),
    }

    source = Path(places.IMPORTS)
    copies = {
        "": list(Path(places.ROOT).glob("LICENSE-*")),
        "configs/": [*configs, Path(KEPT_SEEDS)],
        "lib/developer/": [source / "developer" / name
                           for name in ("command_options.py", "interruption.py")],
        SIMULATOR: list(source.glob("course/simulator/*.py")),
        SIMULATOR + "page/": list(Path(places.PAGE).iterdir()),
    }
    files = {folder + path.name: path.read_bytes()
             for folder, paths in copies.items() for path in paths}
    # Without these files, installed packages of the same names would win.
    files.update({"lib/course/__init__.py": b"", "lib/developer/__init__.py": b""})

    for name, template in (("run.py", "run.py"), ("3700kvstore", "3700kvstore.in"),
                           ("README.md", "README.md.in"), (SIMULATOR + "places.py", "places.py")):
        files[name] = fill(template, dialect.name, values)
    return files


def archive(files: Dict[str, bytes]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for name, data in sorted(files.items()):
            member = tarfile.TarInfo("%s/%s" % (FOLDER, name))
            member.size = len(data)
            member.mode = 0o755 if name in PROGRAMS else 0o644
            member.mtime = int(time.time())
            tar.addfile(member, io.BytesIO(data))
    return gzip.compress(buffer.getvalue())


def main(arguments: List[str]) -> int:
    options = parser().parse_args(arguments)
    if not options.file.name.endswith(EXTENSIONS):
        raise UsageError("FILE: is %s, must end with %s" % (options.file, " or ".join(EXTENSIONS)))

    configs = [Path(places.CONFIGS, name + ".json") for name in ALL]
    if options.configs is not None:
        configs = config_files(options.configs)
    data = archive(contents(DIALECTS[options.dialect], configs))

    try:
        options.file.parent.mkdir(exist_ok=True)
        options.file.write_bytes(data)
    except OSError as error:
        raise UsageError("%s: %s" % (options.file, error.strerror)) from error
    print("Wrote %s (%d KiB): the dialect %s, and %d graded tests." % (
        options.file, len(data) // 1024, options.dialect, len(configs)))
    return EXIT_PASSED
