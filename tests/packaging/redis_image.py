"""The image that replaces Redis, in the services of redis_services/compose.yaml.

Real servers fill the volumes. Then one service grows into a cluster, as in docs/migration.md.
"""

import os
import re
import shutil
import subprocess
from typing import NamedTuple

from clients.install import NotAvailable, system_package
from clients.results import Mismatch, expect, expect_true
from developer import build, servers

from .build_command import PACKAGES
from .image import Podman
from .machine import run, wait_for

SERVICES = os.path.join(os.path.dirname(os.path.abspath(__file__)), "redis_services")
CONTEXT = os.path.join(PACKAGES, "redis-image")
PASSWORD = "a-password-for-tests"
PROJECT = "podman"
APPEND_ONLY = ("--appendonly", "yes")
WRITES = ("set greeting hello", "set session a ex 100000", "hset user name Ada",
          "rpush jobs 1 2 3", "zadd scores 1.5 a", "xadd events 1-1 kind login",
          "-n 3 sadd tags red")
# These follow the last SAVE, so only the append-only files have them.
LAST_WRITE = "set late yes"
READS = {"get greeting": "hello", "get session": "a", "expire session 9 nx": "0",
         "hget user name": "Ada", "lindex jobs 2": "3", "zscore scores a": "1.5",
         "xlen events": "1", "-n 3 smembers tags": "red"}


class Service(NamedTuple):
    """How the volume of a service is filled, and how clients reach the service."""

    name: str
    # "redis-server" or "valkey-server" of `servers`, or "debian".
    source: str
    options: tuple[str, ...] = ()
    has_password: bool = False
    # The owner of the volume, and the user that runs the server.
    owner: int = 999
    user: int = 999
    port: int = 6379


GROWING = Service("redis", "redis-server", APPEND_ONLY, has_password=True)
ALL = (
    Service("plain", "redis-server"),
    Service("options", "debian"),
    GROWING,
    Service("cache", "valkey-server", has_password=True, port=6380),
    Service("shell", "debian", APPEND_ONLY, has_password=True, owner=0, user=0),
    Service("configured", "redis-server", ("--dbfilename", "application.rdb"), has_password=True),
    Service("piped", "debian", has_password=True, owner=0, user=0),
    Service("hardened", "redis-server", APPEND_ONLY),
    Service("valkey", "valkey-server", APPEND_ONLY, has_password=True),
    Service("socket", "redis-server", owner=0, port=0),
)


def server_program(source: str) -> str:
    if source == "debian":
        system_package("redis-server", "/usr/bin/redis-server")
        return "/usr/bin/redis-server"
    reason = servers.install(source, servers.VERSIONS[source])
    if reason:
        raise NotAvailable(reason)
    return servers.program(source, servers.VERSIONS[source])


def fill(service: Service, directory: str, socket: str) -> None:
    """Lets a real server write its files."""
    def send(command: str) -> str:
        return run("/usr/bin/redis-cli", "-e", "-s", socket, *command.split())

    words = [server_program(service.source), "--port", "0", "--unixsocket", socket, "--save", "",
             "--dir", directory, *service.options]
    with subprocess.Popen(words, stdout=subprocess.DEVNULL) as server:
        try:
            wait_for(lambda: send("ping"))
            for command in (*WRITES, "save", LAST_WRITE):
                send(command)
        finally:
            server.terminate()
    run("chown", "-R", f"{service.owner}:{service.owner}", directory)


class Project:
    """The services, with their volumes."""

    def __init__(self, podman: Podman):
        self.podman = podman
        shutil.copytree(SERVICES, podman.folder, dirs_exist_ok=True)
        self.write(".env", f"REDIS_PASSWORD={PASSWORD}\n")
        self.write("password", PASSWORD)
        podman.run("podman", "build", "--tag", "quorate-redis", CONTEXT)

    def write(self, name: str, text: str) -> None:
        with open(os.path.join(self.podman.folder, name), "w", encoding="utf-8") as file:
            file.write(text)

    def volume(self, service: Service) -> str:
        """The directory of the volume, which is created if it is missing."""
        if service.port == 0:
            path = os.path.join(self.podman.folder, service.name)
            os.makedirs(path, exist_ok=True)
            return path
        name = f"{PROJECT}_{service.name}"
        if name not in self.podman.run("podman", "volume", "ls", "--quiet").split():
            self.podman.run("podman", "volume", "create", name)
        return self.podman.run("podman", "volume", "inspect", "--format", "{{.Mountpoint}}", name)

    def compose(self, *words: str) -> str:
        return self.podman.run("podman-compose", *words)

    def execute(self, name: str, *words: str) -> str:
        return self.podman.run("podman", "exec", container(name), *words)

    def await_health(self, name: str) -> None:
        try:
            wait_for(lambda: self.podman.run("podman", "healthcheck", "run", container(name)))
        except Mismatch as error:
            raise Mismatch(f"{error}\n{self.log(name)}") from error

    def log(self, name: str) -> str:
        return self.podman.run("podman", "logs", container(name))

    def ask(self, service: Service, *commands: str, password: str = PASSWORD) -> list[str]:
        """The replies to a client in another container, or at the Unix socket."""
        client, place = "plain", f"-h {service.name} -p {service.port}"
        if service.port == 0:
            client, place = service.name, "-s /data/redis.sock"
        login = f"--no-auth-warning -a {password}" if service.has_password and password else ""
        script = "; ".join(f"redis-cli {place} {login} {command}" for command in commands)
        return [line for line in self.execute(client, "sh", "-ec", script).splitlines() if line]


def container(name: str) -> str:
    return f"{PROJECT}_{name}_1"


def check_data(project: Project, service: Service) -> None:
    late = "1" if service.options == APPEND_ONLY else "0"
    expect(service.name, project.ask(service, *READS, "exists late"), [*READS.values(), late])


def check_service(project: Project, service: Service) -> None:
    """It has the data, is not more open than Redis, and has left no old file for a backup job."""
    project.await_health(service.name)
    check_data(project, service)
    [reply] = project.ask(service, "get greeting", password="")
    expect_true(f"{service.name}: {reply}", reply.startswith("NOAUTH") == service.has_password)
    volume = project.volume(service)
    names = set(os.listdir(volume)) - {"redis.sock"}
    # The node may have reached a point of `save`. Its files name no version of a server.
    for name in names & {"appendonly.aof", "dump.rdb", "application.rdb"}:
        with open(os.path.join(volume, name), "rb") as file:
            expect_true(f"{service.name}: the node has written {name}", b"-ver" not in file.read())
        names.remove(name)
    [note] = [name for name in names if re.fullmatch(r"quorate\.\w+\.rdb\.[0-9a-f]{16}", name)]
    expect(service.name, names, {"quorate", "before-quorate", note})
    expect(f"the user of {service.name}", os.stat(f"{volume}/quorate/identity").st_uid,
           service.user)
    expect(service.name, project.ask(service, "set after swap"), ["OK"])


def check_configuration(project: Project) -> None:
    [service] = [service for service in ALL if service.name == "configured"]
    replies = project.ask(service, "flushall", "config get timeout", "config get notify-*")
    expect_true(replies[0], replies[0].startswith("NOPERM"))
    expect("settings", replies[1:], ["timeout", "300", "notify-keyspace-events", "xE"])
    expect_true("the password is hidden", PASSWORD not in project.execute("redis", "ps"))


def manual_blocks() -> list[str]:
    """The blocks of code in the section about more nodes."""
    with open(os.path.join(build.REPOSITORY, "docs", "migration.md"), encoding="utf-8") as page:
        section = page.read().split("### Grow to three nodes\n")[1].split("\n#")[0]
    return re.findall(r"^```\w+\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)


def check_growth(project: Project) -> None:
    """Follows the manual. Then the first node loses its volume, and is added again."""
    def follow(commands: str) -> None:
        project.podman.run("sh", "-ec", commands.replace("docker compose", "podman-compose"))

    compose, growth, replacement = manual_blocks()
    project.compose("down")
    project.write("compose.yaml", compose)
    follow(growth)

    def ask(node: str, command: str) -> str:
        words = ["redis-cli", "-e", "--no-auth-warning", "-a", PASSWORD, *command.split()]
        return wait_for(lambda: project.execute(node, *words))

    expect("voters", ask("redis2", "raft.members").split().count("voter"), 3)
    project.podman.run("podman", "rm", "--force", container(GROWING.name))
    project.podman.run("podman", "volume", "rm", f"{PROJECT}_{GROWING.name}")
    expect("without the first node", ask("redis2", "set grown yes"), "OK")
    project.compose("up", "--detach", "--no-recreate", GROWING.name)
    wait_for(lambda: project.podman.run(
        "sh", "-c", f"podman logs {container(GROWING.name)} 2>&1 | grep 'waiting to be added'"))
    follow(replacement)
    for node in (GROWING.name, "redis2", "redis3"):
        project.await_health(node)
        for command, reply in {**READS, "get after": "swap", "get grown": "yes"}.items():
            expect(f"{node}: {command}", ask(node, command), reply)


def check_services(folder: str) -> None:
    if not os.path.exists(CONTEXT):
        raise NotAvailable("the image was not built (apt-get install busybox-static bash-static)")
    system_package("redis-tools", "/usr/bin/redis-cli")
    with Podman(folder) as podman:
        project = Project(podman)
        for service in ALL:
            fill(service, project.volume(service), os.path.join(folder, "fill.sock"))
        project.compose("up", "--detach")
        for service in ALL:
            check_service(project, service)
        check_configuration(project)
        project.compose("down")
        project.compose("up", "--detach")
        for service in ALL:
            project.await_health(service.name)
            check_data(project, service)
            expect(service.name, project.ask(service, "get after"), ["swap"])
        check_growth(project)
