"""`run.py cluster`: builds the program if necessary and executes `quorate demo`."""

import contextlib
import os
import subprocess
import sys
from typing import List

from developer import build
from developer.command_options import EXIT_FAILED, EXIT_PASSED, BuildFailed, Parser

from .cluster import Demo, StartFailed
from .ports import HOST

DIRECTORY = os.path.join(build.REPOSITORY, "data", "cluster")
# Leads to the program of the last cluster, whichever build that was. The README uses this path.
LINK = os.path.join(build.REPOSITORY, "target", "quorate")

HELP = """\
run.py cluster: build quorate if necessary, and start a cluster on this machine

Usage: ./run.py cluster [--quick] [--exec COMMAND] [OPTIONS] [-- SERVE-OPTIONS]

  --quick         build with little optimization: a shorter wait for a much slower program
  --exec COMMAND  run this shell command, then stop the nodes and exit with its status. The command
                  gets the addresses of the nodes in the variables CLUSTER_TCP (HOST:PORT,...),
                  CLUSTER_UNIX (PATH,...) and CLUSTER_CONNECT (for 'quorate status --connect'), and
                  the path of the program in CLUSTER_PROGRAM

The other options are those of 'quorate demo', whose help describes them: --nodes N, --shards N,
--dir DIR (default: data/cluster), --port PORT, --etcd, --tcp, --tls, --control and --program PATH.

Without --exec, target/quorate becomes a link to the program: target/quorate status shows the nodes.
"""

BUILD_NOTICES = {
    "cluster": "building quorate. The first time, this takes a few minutes on two cores.\n"
               "On a weak machine, './run.py cluster --quick' builds a slower program sooner.",
    "quick": "building quorate with little optimization. The first time, this takes about 2 "
             "minutes on two cores.\nDo not use this program for benchmarks.",
}


def program(profile: str) -> str:
    """The release build if it is up to date, otherwise a build with this profile."""
    if build.FOLDER_VARIABLE in os.environ or not build.is_outdated([build.BINARY]):
        return build.BINARY
    if build.build_profile_if_needed(profile, BUILD_NOTICES[profile]) != 0:
        raise BuildFailed()
    return build.binary_of(profile)


def link_program(binary: str) -> None:
    """Lets LINK lead to the program. A cluster also runs without the link."""
    try:
        with contextlib.suppress(FileNotFoundError):
            os.remove(LINK)
        os.symlink(os.path.abspath(binary), LINK)
    except OSError as error:
        print("run.py cluster: cannot create the link %s (%s); the program is %s" % (
            LINK, error.strerror, binary), file=sys.stderr)


def run_command(binary: str, command: str, directory: str, options: List[str]) -> int:
    """Runs a shell command with a cluster, and returns its exit status."""
    with Demo(binary, directory, options) as cluster:
        try:
            cluster.start()
        except StartFailed as error:
            print("run.py cluster: the cluster did not start: %s" % error, file=sys.stderr)
            return EXIT_FAILED
        environment = dict(
            os.environ,
            CLUSTER_TCP=",".join("%s:%d" % (HOST, node.client_port) for node in cluster.nodes),
            CLUSTER_UNIX=",".join(node.client_socket for node in cluster.nodes),
            CLUSTER_CONNECT=",".join("tcp:%s:%d" % (HOST, node.client_port)
                                     for node in cluster.nodes),
            CLUSTER_PROGRAM=binary)
        status = subprocess.call(command, shell=True, env=environment)
    return status if status >= 0 else 128 - status


def main(arguments: List[str]) -> int:
    """Replaces this process with `quorate demo`, except with `--exec`."""
    split = arguments.index("--") if "--" in arguments else len(arguments)
    parser = Parser(prog="run.py cluster", add_help=False, allow_abbrev=False)
    parser.add_argument("-h", "--help", action="store_true")
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--exec", dest="command")
    parser.add_argument("--dir", default=DIRECTORY)
    options, others = parser.parse_known_args(arguments[:split])
    others += arguments[split:]
    if options.help:
        print(HELP, end="")
        return EXIT_PASSED
    binary = program("quick" if options.quick else "cluster")
    if options.command is not None:
        return run_command(binary, options.command, options.dir, others)
    link_program(binary)
    os.execv(binary, [binary, "demo", "--dir", options.dir, *others])
    return EXIT_FAILED
