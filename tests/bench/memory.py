"""`run.py bench memory`: the resident memory for each item, in quorate and in Valkey."""

import os
import shutil
import subprocess
import time
from typing import List, NamedTuple, Tuple

from cluster.resp import Connection
from developer import build, servers
from developer.command_options import UsageError

from . import usage
from .progress import Progress
from .report.table import Table, figure, mebibytes
from .systems.quorate import Quorate
from .systems.redis import Redis
from .systems.system import Route, System

VALKEY = ("valkey-server", servers.VERSIONS["valkey-server"])
# Servers return unused memory after a delay.
SETTLE_SECONDS = 3.0
IDLE_SECONDS = 10.0
QUICK_DIVISOR = 100


class Data(NamedTuple):
    """`command` creates `step` of the items. It is formatted with a serial number."""

    title: str
    command: str
    items: int = 1_000_000
    step: int = 1


def repeated(pattern: str, count: int = 10) -> str:
    return " ".join(pattern.replace("#", str(digit)) for digit in range(count))


DATA = (
    Data("strings of 20 bytes", "SET key:{0:08} v{0:019}"),
    Data("such strings with an expiry time", "SET key:{0:08} v{0:019} EX 9000"),
    Data("strings of 100 bytes", "SET key:{0:08} v{0:099}"),
    Data("hashes of 5 fields, 13 bytes each", "HSET key:{0:08} " + repeated("field# value-#", 5)),
    Data("sets of 10 words of 8 bytes", "SADD key:{0:08} " + repeated("member-#")),
    Data("sets of 10 integers", "SADD key:{0:08} " + repeated("{0}#")),
    Data("sorted sets of 10 words", "ZADD key:{0:08} " + repeated("# member-#")),
    Data("elements of 20 bytes in a list", "RPUSH key " + repeated("v{0:018}#"), 10_000_000, 10),
    Data("members of a set", "SADD key " + repeated("m{0:010}#"), 3_000_000, 10),
    Data("members of a sorted set", "ZADD key " + repeated("{0}# m{0:010}#"), 2_000_000, 10),
)


def resident(system: System, after_seconds: float) -> int:
    time.sleep(after_seconds)
    return max(usage.resident_bytes(system.pids()))


def growth(system: System, commands: bytes, settle_seconds: float) -> List[int]:
    """The bytes that the data needs after loading, and after a restart."""
    client = os.path.join(os.path.dirname(servers.program(*VALKEY)), "valkey-cli")
    with system:
        empty, endpoint = resident(system, 0), system.endpoints(Route.TCP)[0]
        subprocess.run([client, *endpoint.words, "--pipe"], input=commands, check=True,
                       stdout=subprocess.DEVNULL)
        loaded = resident(system, settle_seconds)
    with system, Connection(system.endpoints(Route.TCP)[0].address, 60.0) as connection:
        # A read waits until the log is applied.
        connection.ask("DBSIZE")
        restarted = resident(system, settle_seconds)
    shutil.rmtree(system.home)
    return [loaded - empty, restarted - empty]


def run(home: str, options: List[str], is_quick: bool, progress: Progress) -> Tuple[Table, str]:
    """Returns the table, and a sentence about idle nodes."""
    reason = servers.install(*VALKEY)
    if reason:
        raise UsageError(f"cannot install Valkey: {reason}")
    divisor = QUICK_DIVISOR if is_quick else 1
    table = Table("bytes for each of", "quorate", "after a restart", "Valkey " + VALKEY[1],
                  "after a restart")
    for data in DATA:
        progress.say(data.title)
        count = data.items // divisor
        commands = "".join(map((data.command + "\r\n").format, range(count // data.step))).encode()
        systems = (Quorate(os.path.join(home, "quorate"), build.BINARY, options=options, nodes=1),
                   Redis(os.path.join(home, "valkey"), "valkey", True, servers.program(*VALKEY)))
        table.add(f"{count:,} {data.title}", *(
            figure(size / count, 0) for system in systems
            for size in growth(system, commands, SETTLE_SECONDS / divisor)))
    with Quorate(os.path.join(home, "idle"), build.BINARY, options=options) as cluster:
        idle = resident(cluster, IDLE_SECONDS / divisor)
    return table, f"The largest of three empty, idle nodes needs {mebibytes(idle)} MiB."
