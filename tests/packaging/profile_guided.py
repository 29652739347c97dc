"""Records where a cluster spends its time, so that the compiler can optimize for that."""

import contextlib
import os
import re
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from clients.install import NotAvailable
from developer import build, servers

ROOT = Path(build.REPOSITORY)
FOLDER = ROOT / "target" / "profile-guided"
NODES = (1, 2, 3)
PATIENCE_SECONDS = 60
CONNECTIONS = 20
ROUNDS = 60

# Options of `quorate bench`. Counts, unlike durations, give the same profile on every machine.
GENERATED_LOADS = [
    "--mix set --requests 60000",
    "--mix get --requests 60000",
    "--mix set,get,incr --requests 3000 --clients 1",
    "--mix set --requests 150000 --pipeline 20",
    "--mix get --requests 150000 --pipeline 20",
    "--mix set,get --requests 10000 --keys 1000 --value 100-10000",
]

# In each command, # becomes a number.
SCRIPT = "redis.call('set', KEYS[1], ARGV[1]) return redis.call('get', KEYS[1])"
COMMANDS = [
    "SET text:# # EX 100", "SET lock:# owner NX PX 50", "MGET text:# text:1# text:2#", "DEL text:#",
    "INCRBY count:# 2", "EXPIRE count:# 100", "HSET user:# name # mail #", "HGETALL user:#",
    "HSET users # #", "HGET users #", "LPUSH jobs job:#", "LRANGE jobs 0 30", "LPOP jobs",
    "SADD tags tag:#", "SISMEMBER tags tag:#", "ZINCRBY ranks # player:#", "ZRANGE ranks 0 9",
    "PUBLISH news #", f'EVAL "{SCRIPT}" 1 script:# #',
]


def _merger() -> str:
    """llvm-profdata, in the version of the compiler's LLVM."""
    about = subprocess.check_output(["rustc", "-vV"], cwd=ROOT, text=True)
    version = re.findall(r"LLVM version: (\d+)", about)[0]
    libraries = subprocess.check_output(["rustc", "--print", "target-libdir"], cwd=ROOT, text=True)

    installed = Path(libraries.strip()).parent / "bin" / "llvm-profdata"
    if installed.exists():
        return str(installed)
    if reason := servers.install("llvm-tools", version):
        raise NotAvailable(f"cannot install llvm-profdata {version}: {reason}; "
                           "run: rustup component add llvm-tools")
    return servers.program("llvm-tools", version)


def _with_flag(flag: str) -> dict[str, str]:
    return os.environ | {"RUSTFLAGS": f"{os.environ.get('RUSTFLAGS', '')} {flag}".strip()}


def _build_recording(profile: str) -> Path:
    """A program that counts its branches. Its options are those of packaging/build.sh."""
    subprocess.run(["cargo", "build", "--profile", profile, "--locked", *build.WITHOUT_SIMULATOR,
                    "--bin", "quorate", "--target-dir", FOLDER],
                   env=_with_flag("-Cprofile-generate"), cwd=ROOT, check=True)
    return FOLDER / profile / "quorate"


def _connect(path: Path) -> socket.socket:
    connection = socket.socket(socket.AF_UNIX)
    connection.settimeout(PATIENCE_SECONDS)
    connection.connect(str(path))
    return connection


def _await_replies(connection: socket.socket) -> None:
    """Reads up to the reply to a PING. A profile of errors would be worthless."""
    replies = b"\n"
    while not replies.endswith(b"+PONG\r\n"):
        if not (received := connection.recv(1 << 16)):
            raise NotAvailable("a node has closed the connection during the training")
        replies += received

    if error := re.search(rb"\n-(.*)\r", replies):
        raise NotAvailable(f"a node has answered the training with: {error[1].decode()}")


def _await_leader(path: Path) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while True:
        try:
            with _connect(path) as connection:
                connection.sendall(b"SET ready 1\r\nPING\r\n")
                return _await_replies(connection)
        except (OSError, NotAvailable):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.1)


@contextlib.contextmanager
def _cluster(program: Path, home: Path) -> Iterator[list[Path]]:
    """Yields the sockets for clients. Only a node that ends in order writes its counts."""
    peers = ",".join(f"{node}=unix:{home}/peer{node}" for node in NODES)
    clients = [home / f"client{node}" for node in NODES]
    environment = os.environ | {"LLVM_PROFILE_FILE": f"{home}/node-%p.profraw",
                                "QUORATE_LOG": "error"}
    processes = [
        subprocess.Popen([program, "serve", "--id", str(node), "--data", home / f"data{node}",
                          "--client", f"unix:{client}", "--peer", f"unix:{home}/peer{node}",
                          "--peers", peers, "--bootstrap"], env=environment)
        for node, client in zip(NODES, clients)
    ]

    try:
        for client in clients:
            _await_leader(client)
        yield clients
    finally:
        for process in processes:
            process.terminate()
        for process in processes:
            process.wait()


def _send_commands(path: Path) -> None:
    """Sends each command alone and in pipelines, over several connections at once."""
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(_connect(path)) for _ in range(CONNECTIONS)]
        number = 0

        for round_number in range(ROUNDS):
            for command in COMMANDS:
                for connection in connections:
                    count = 20 if round_number % 3 == 0 else 1
                    numbers = (str(it * 7919 % 20_000) for it in range(number, number + count))
                    lines = [command.replace("#", it) for it in numbers]
                    connection.sendall("\r\n".join([*lines, "PING\r\n"]).encode())
                    number += count
                for connection in connections:
                    _await_replies(connection)


def train(program: Path, home: Path) -> list[Path]:
    """Runs ordinary loads at two nodes, of which one is a follower. Returns the files of counts."""
    with _cluster(program, home) as clients:
        for client in clients[:2]:
            for load in GENERATED_LOADS:
                # The counts of the load generator are not wanted.
                subprocess.run([program, "bench", f"unix:{client}", *load.split()], check=True,
                               env=os.environ | {"LLVM_PROFILE_FILE": f"{home}/generator"},
                               stdout=subprocess.DEVNULL)
            _send_commands(client)

    return sorted(home.glob("node-*.profraw"))


def environment(profile: str) -> dict[str, str]:
    """Builds and trains a program. Returns the variables with which cargo uses the result."""
    merger, program = _merger(), _build_recording(profile)
    shutil.rmtree(FOLDER / "counts", ignore_errors=True)
    (FOLDER / "counts").mkdir()

    with tempfile.TemporaryDirectory() as home:
        counts = train(program, Path(home))
        if len(counts) < len(NODES):
            raise NotAvailable("a node has ended without writing its counts")

        # Cargo compiles again only if the name is new.
        merged = FOLDER / "counts" / f"{time.time_ns()}.profdata"
        subprocess.run([merger, "merge", "--output", merged, *counts], check=True)

    return _with_flag(f"-Cprofile-use={merged}")
