"""Runs the tests of memory limits on a kernel with control groups of version 2.

Run it with `PYTHONPATH=tests python3 -m developer.cgroup_v2`. It boots Debian's user-mode-linux,
which needs no KVM. That kernel has no network but its loopback, and cannot change our files.
"""

import argparse
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from . import build, interruption, jobs, levels, rust_tests
from .command_options import EXIT_FAILED, EXIT_PASSED
from .report import Report
from .rust_tests import Test

KERNEL = "linux.uml"
# Each kernel has one processor.
KERNELS = jobs.Queue("kernels", jobs.CORES)
# The modules whose tests create control groups.
MODULES = ["entry_memory", "full_memory", "last_defence", "small_memory", "small_restarts", "soak"]
# The five nodes of this test share one processor, so their requests time out unless their clocks
# are much slower. Only a build with assertions allows that.
WITH_SLOW_CLOCKS = "::a_script_leaves_memory_for_the_next_burst_of_large_writes"
# Nodes in a control group have their data here.
DATA = Path(build.REPOSITORY, "target", "tmp")

# As under systemd or in a container, the test begins in a group that has other processes.
# That group reads the program of the tests first, whose code is too large to run beside the data in
# 64 MiB. It stays open, or hostfs would drop its pages. The code of QUORATE_PROGRAM counts for the
# group of its node, as in a container.
INIT = """#!/bin/sh -e
export PATH=/usr/sbin:/usr/bin:/sbin:/bin TMPDIR=/run {variables}
trap 'echo o > /proc/sysrq-trigger; sleep 60' EXIT
mount -t proc none /proc
mount -t sysfs none /sys
mount -t cgroup2 none /sys/fs/cgroup
mount -t tmpfs none /run
mount /dev/ubda {data}
ip link set lo up
ulimit -n 20000
echo +memory > /sys/fs/cgroup/cgroup.subtree_control
mkdir /sys/fs/cgroup/session
echo $$ > /sys/fs/cgroup/session/cgroup.procs
exec 9< {program}
cat <&9 > /dev/null
{command}
"""
# Without this library, the kernel cannot start a process on a processor with AMX.
REGISTERS = Path(__file__).with_name("whole_registers.c")
# The exit status of the kernel says nothing about the test.
BOOT = f"""mkfs.ext4 -q disk 4G
cc -O2 -shared -fPIC -o registers.so {shlex.quote(str(REGISTERS))} -ldl
LD_PRELOAD="$PWD/registers.so" \\
{KERNEL} mem=2G root=/dev/root rootfstype=hostfs ro ubd0=disk init="$PWD/init" uml_dir=. quiet \\
    con=null ssl=null con0=null,fd:1 2>&1 | tr -d '\\r' | tee output
rm disk
grep -q '^test result: ok' output
"""


def _job(test: Test, parent: str) -> jobs.Job:
    variables = [f"{name}={value}" for name, value in os.environ.items()
                 if name.startswith(("QUORATE_PROGRAM", "SOAK_", "TEST_"))]
    if test.name.endswith(WITH_SLOW_CLOCKS):
        variables = ["TEST_SLOW_CLOCK=16"]

    init = Path(tempfile.mkdtemp(dir=parent), "init")
    init.write_text(INIT.format(variables=shlex.join(variables), data=shlex.quote(str(DATA)),
                                program=shlex.quote(build.binary_of(levels.CHECKED)),
                                command=shlex.join([*test.command, "--color=never"])))
    init.chmod(0o755)
    return jobs.Job(test.name, ["sh", "-ec", BOOT], KERNELS, levels.STEP_SECONDS,
                    folder=str(init.parent))


def main() -> int:
    parser = argparse.ArgumentParser(prog="python3 -m developer.cgroup_v2", description=__doc__)
    parser.add_argument("names", metavar="NAME", nargs="*", help="a part of the name of a test",
                        default=[f"memory::{module}::" for module in MODULES])
    names = parser.parse_args().names
    if shutil.which(KERNEL) is None:
        sys.exit("as root, run: apt-get install user-mode-linux iproute2 e2fsprogs")

    builder = levels.builder(levels.CHECKED)
    output = subprocess.check_output(builder.command, cwd=builder.folder, text=True,
                                     env={**os.environ, **builder.environment})
    tests = [test for test in rust_tests.find(output)
             if test.ignored in (None, levels.SLOW) and any(name in test.name for name in names)]
    if not tests:
        parser.error("no test has such a name")

    interruption.install()
    DATA.mkdir(exist_ok=True)
    report = Report(may_skip=False)
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder:
        jobs.run([_job(test, folder) for test in tests], report.add)

    print(*report.summary(), report.totals, sep="\n")
    return EXIT_FAILED if report.failed else EXIT_PASSED


if __name__ == "__main__":
    sys.exit(main())
