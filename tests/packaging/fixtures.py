"""The wheel and the npm package, installed from their files, with the examples of the manual."""

import contextlib
import os
import platform
import re
import shutil
import signal
import subprocess
import time
from pathlib import Path
from typing import Any

from clients.install import system_package
from clients.results import expect, expect_true

from .build_command import PACKAGES
from .language_packages import manual, version
from .machine import run

HERE = Path(__file__).parent
NOBODY = 65534
WORKERS = 8
TIMEOUT = 60.0
NPM_INSTALL = ("npm", "install", "--no-audit", "--no-fund", "--ignore-scripts")
# These tests print a line, and wait to be killed. The forked child keeps the pipes open.
PYTHON_HANGS = """import os, time, quorate_server
cluster = quorate_server.Cluster()
cluster.leader().freeze()
if os.fork():
    print("ready", flush=True)
time.sleep(600)"""
NODE_HANGS = """require("quorate-server").startCluster().then(async (cluster) => {
  await cluster.nodes[0].freeze();
  console.log("ready");
  setTimeout(() => {}, 600_000);
});"""
PYTEST_REDIS = """def test_redis(redisdb):
    assert redisdb.incr("visits") == 1 and redisdb.info("raft")["state"] == "leader"
"""
REDIS_MEMORY_SERVER = """import assert from "node:assert";
import { Redis } from "ioredis";
import { RedisMemoryServer } from "redis-memory-server";
const server = new RedisMemoryServer();
const client = new Redis(await server.getPort(), await server.getHost());
assert.equal(await client.incr("visits"), 1);
assert.match(await client.info("raft"), /state:leader/);
client.disconnect();
await server.stop();"""


def examples(language: str) -> list[str]:
    pattern = f"^```{language}\n(.*?)^```"
    return re.findall(pattern, manual(), re.MULTILINE | re.DOTALL)


def remains(folder: Path) -> list[str]:
    """The directories of clusters in this folder, and the processes that work in one."""
    found = [str(path) for path in folder.glob("quorate-*")]
    for link in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if os.readlink(link / "cwd").startswith(f"{folder}/quorate-"):
                found.append(str(link))
    return found


class Project:
    """The folder of an application. Its commands see neither this repository nor Rust."""

    def __init__(self, folder: str) -> None:
        self.folder = Path(folder).resolve()
        self.temporary = self.folder / "tmp"
        self.temporary.mkdir()
        node = os.path.dirname(shutil.which("node") or "/usr/bin/node")
        path = f"{folder}/venv/bin:{folder}/node_modules/.bin:{node}:/usr/bin:/bin"
        self._options: dict[str, Any] = {
            "cwd": folder, "env": {"PATH": path, "HOME": folder, "TMPDIR": str(self.temporary)}}

    def give_up_root(self) -> None:
        if os.geteuid() == 0:
            run("chown", "-R", str(NOBODY), str(self.folder))
            self._options.update(user=NOBODY, group=NOBODY, extra_groups=[])

    def write(self, name: str, text: str, copies: int = 1) -> None:
        for number in range(copies):
            (self.folder / name.format(number)).write_text(text, "utf-8")

    def run(self, *words: str) -> str:
        output = run(*words, **self._options)
        self._await_cleanup()
        return output

    def _await_cleanup(self) -> None:
        deadline = time.monotonic() + TIMEOUT
        while remains(self.temporary) and time.monotonic() < deadline:
            time.sleep(0.05)
        expect("remains", remains(self.temporary), [])

    def check_kill(self, *words: str) -> None:
        """Kills a test process that has a cluster: once alone, and once with its group."""
        for kill in (os.kill, os.killpg):
            with subprocess.Popen(words, stdout=subprocess.PIPE, start_new_session=True,
                                  **self._options) as test:
                try:
                    expect("output", test.stdout and test.stdout.readline(), b"ready\n")
                    expect("a directory and three nodes", len(remains(self.temporary)), 4)
                    kill(test.pid, signal.SIGKILL)
                    self._await_cleanup()
                finally:
                    os.killpg(test.pid, signal.SIGKILL)


def check_python_example(project: Project, python: str, workers: int) -> None:
    project.write("test_example_{}.py", examples("python")[0], workers)
    parallel = [f"--numprocesses={workers}"] if workers > 1 else []
    output = project.run(python, "-m", "pytest", "--strict-markers", *parallel)
    expect_true(output, f" {2 * workers} passed" in output)
    project.check_kill(python, "-c", PYTHON_HANGS)


def check_node_example(project: Project, workers: int) -> None:
    expect("the command", project.run("quorate", "version"), f"quorate {version()}")
    project.write("example{}.test.mjs", examples("js")[0], workers)
    project.write("interface.test.mjs", (HERE / "tests" / "interface.mjs").read_text("utf-8"))
    parallel = [f"--test-concurrency={workers}"] if workers > 1 else []
    output = project.run("node", "--test", "--test-reporter=tap", *parallel)
    expect(output, len(re.findall(r"^ *ok \d+ - a counter", output, re.MULTILINE)), workers)
    project.check_kill("node", "-e", NODE_HANGS)


def check_wheel(folder: str) -> None:
    [wheel] = Path(PACKAGES).glob(f"*_{platform.machine()}.whl")
    # The Python that runs this file may be in the home directory of root.
    system_package("python3-venv", "/usr/share/doc/python3-venv")
    run("/usr/bin/python3", "-I", "-m", "venv", f"{folder}/venv")
    run(f"{folder}/venv/bin/python", "-I", "-m", "pip", "install", "pytest==9.2.0", "redis==8.1.0",
        "pytest-xdist==3.9.0", "pytest-redis==5.0.1")
    shutil.copy(wheel, folder)
    project = Project(folder)
    project.give_up_root()
    project.run("pip", "install", "--no-index", wheel.name)
    project.write("test_redis.py", PYTEST_REDIS)
    project.run("sh", "-ec", examples("sh")[0])
    os.remove(f"{folder}/test_redis.py")
    check_python_example(project, "python", WORKERS)


def check_npm_package(folder: str) -> None:
    project = Project(folder)
    project.write("package.json", "{}")
    run(*NPM_INSTALL, "ioredis@6.2.0", "redis-memory-server@0.18.2", "typescript@7.1.2",
        "@types/node@26.6.13", cwd=folder)
    package = shutil.copy(f"{PACKAGES}/quorate-server-{version()}.tgz", folder)
    project.give_up_root()
    project.run(*NPM_INSTALL, "--offline", package)
    project.write("redis.test.mjs", REDIS_MEMORY_SERVER)
    project.run("sh", "-ec", examples("sh")[1])
    os.remove(f"{folder}/redis.test.mjs")
    check_node_example(project, WORKERS)
    # The declarations must fit both the example and the code.
    shutil.copytree(f"{folder}/node_modules/quorate-server", f"{folder}/source")
    project.run("tsc", "--noEmit", "--strict", "--checkJs", "--module", "nodenext",
                "example0.test.mjs", "source/index.js")
