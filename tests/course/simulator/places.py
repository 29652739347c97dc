"""The files and commands around the simulator. A kit has its own version of this module."""

import os
from typing import Optional, Sequence

from developer import build
from developer.command_options import BuildFailed

ROOT = build.REPOSITORY
# The directory from which `course.simulator` can be imported.
IMPORTS = build.TESTS
CONFIGS = os.path.join(build.TESTS, "course")
PICTURES = os.path.join(ROOT, "target", "pictures")
PAGE = os.path.join(ROOT, "src", "sim", "picture", "page")
REPLICA = build.LAUNCHER
FLOOR: Optional[str] = build.FLOOR
# For programs that speak several dialects, or none.
DIALECT = "udp"
# A program that need not be asked for its dialects.
SPEAKS_ALL: Optional[str] = REPLICA

USAGE = ("run.py CONFIG [CONFIG...] | all | random | scenarios | kit | cluster | clients | "
         "monitoring | patroni | queue | shards | sim | compare | bench | profile | build | test")
COMMANDS = """\
Builds, tests, benchmarks and runs quorate.

  ./run.py build       build the release binaries
  ./run.py test        run the tests
  ./run.py cluster     start a local cluster with 'quorate demo'
  ./run.py clients     test real Redis clients with a cluster
  ./run.py monitoring  test Prometheus and other monitoring tools with a cluster
  ./run.py patroni     test Patroni and PostgreSQL with a cluster, with faults
  ./run.py queue       compare lost writes and jobs with Valkey and Sentinel while leaders fail
  ./run.py shards      move slots under load, and compare that with a cluster of Valkey
  ./run.py sim         test simulated clusters with random faults (deterministic simulation)
  ./run.py compare     check that this build is no worse than earlier releases
  ./run.py bench       compare the performance with Redis and etcd
  ./run.py profile     create flame graphs of a cluster under load
  ./run.py package     build the static program and the packages
  ./run.py packages    test the packages and the container image
  ./run.py pods        test the Helm chart on a Kubernetes node with real pods

Simulations of the networks course (docs/course.md):

  ./run.py CONFIG...   run configs: JSON files, or names from tests/course such as simple-1
  ./run.py all         run all 17 configs of the course and print a table
  ./run.py random      run random configs and check only correctness
  ./run.py scenarios   look for the classic mistakes in Raft
  ./run.py kit         write an archive for students: the simulator, an assignment and a starter

'./run.py COMMAND --help' describes the options of a command. Those below are for CONFIG and all.
"""


def shown(path: str) -> str:
    return os.path.relpath(path, ROOT)


def default_replica() -> str:
    if build.build_if_needed() != 0:
        raise BuildFailed()
    return REPLICA


def graded_tests(usual: Sequence[str]) -> Sequence[str]:
    """The names of the configs that `all` runs."""
    return usual
