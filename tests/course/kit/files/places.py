"""The files and commands around the simulator."""

import os
from typing import Optional, Sequence

HERE = os.path.dirname(os.path.abspath(__file__))
# The directory from which `course.simulator` can be imported.
IMPORTS = os.path.dirname(os.path.dirname(HERE))
ROOT = os.path.dirname(IMPORTS)
CONFIGS = os.path.join(ROOT, "configs")
PICTURES = os.path.join(ROOT, "pictures")
PAGE = os.path.join(HERE, "page")
REPLICA = os.path.join(ROOT, "3700kvstore")
FLOOR: Optional[str] = None
# For programs that speak several dialects, or none.
DIALECT = "{{dialect}}"
SPEAKS_ALL: Optional[str] = None

USAGE = "run.py scenarios | all | CONFIG [CONFIG...] | random"
COMMANDS = """\
Tests and grades a replicated key-value store. README.md has the assignment.

  ./run.py scenarios   look for the classic mistakes in Raft, and say what to repair first
  ./run.py all         run all graded tests in configs, and print a table
  ./run.py CONFIG...   run some of them: JSON files, or names from configs
  ./run.py random      run random configs and check only correctness

'./run.py COMMAND --help' describes the options of a command. Those below are for CONFIG and all.
"""


def shown(path: str) -> str:
    return os.path.relpath(path, ROOT)


def default_replica() -> str:
    return REPLICA


def graded_tests(usual: Sequence[str]) -> Sequence[str]:
    """The names of the configs that `all` runs: all that are there, the usual ones first."""
    names = os.listdir(CONFIGS) if os.path.isdir(CONFIGS) else []
    found = {name[:-len(".json")] for name in names if name.endswith(".json") and name[0] != "."}
    ordered = [name for name in usual if name in found] + sorted(found - set(usual))
    # Without any, the first one is reported as missing.
    return ordered or usual
