"""The container image, the compose file and the Kubernetes manifests."""

import json
import os
import shutil
import tempfile
from typing import Any, Dict, List

from clients.install import python_environment, system_package
from clients.results import expect
from developer import build

from . import control_groups
from .build_command import PACKAGES
from .machine import Network, run, wait_for

COMPOSE = os.path.join(build.REPOSITORY, "packaging", "container", "compose.yaml")
MANIFESTS = os.path.join(build.REPOSITORY, "packaging", "kubernetes", "quorate.yaml")
# Storage and networks of its own, and nothing that needs systemd or high limits.
CONTAINERS = """\
[containers]
default_ulimits = ["nofile=20000:20000", "nproc=1000:1000"]
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
[network]
network_backend = "netavark"
network_config_dir = "%s/networks"
"""
STORAGE = """\
[storage]
driver = "vfs"
graphroot = "%s/storage"
runroot = "%s/run"
"""
TO_JSON = "import json, sys, yaml; print(json.dumps(list(yaml.safe_load_all(open(sys.argv[1])))))"


def tools() -> str:
    """The directory of the programs from PyPI."""
    recipe = os.path.join(os.path.dirname(os.path.abspath(__file__)), "requirements.txt")
    return os.path.dirname(python_environment("packaging", recipe))


class Podman:
    """Podman in a network namespace of its own, with the image. Use it in a `with` statement."""

    def __init__(self, folder: str):
        system_package("podman", "podman")
        system_package("runc", "runc")
        system_package("procps", "pgrep")
        system_package("iptables", "iptables")
        # Containers find each other by their names.
        system_package("netavark aardvark-dns", "/usr/lib/podman/aardvark-dns")
        control_groups.make_own_groups_the_roots()
        self.folder = os.path.join(folder, "podman")
        os.makedirs(self.folder)
        # Health checks would need systemd.
        self._environment = dict(os.environ, DISABLE_HC_SYSTEMD="true",
                                 PATH="%s:%s" % (tools(), os.environ["PATH"]))
        for name, text in (("CONTAINERS_CONF", CONTAINERS), ("CONTAINERS_STORAGE_CONF", STORAGE)):
            path = self._environment[name] = os.path.join(self.folder, name)
            with open(path, "w", encoding="utf-8") as file:
                file.write(text.replace("%s", self.folder))
        self._network = Network()

    def __enter__(self) -> "Podman":
        self._network.__enter__()
        self.run("podman", "build", "--tag", "docker.io/library/quorate",
                 os.path.join(PACKAGES, "image"))
        return self

    def __exit__(self, *words: Any) -> None:
        self.run("podman", "rm", "--all", "--force")
        # Helpers of the containers clean up in the background, and create files in the folder.
        wait_for(lambda: run("sh", "-c", '! pgrep --full --list-full "$FOLDER"',
                             env=dict(os.environ, FOLDER=self.folder)))
        self._network.__exit__(*words)

    def run(self, *words: str) -> str:
        """The output of a command."""
        return run("nsenter", "--net=/run/netns/" + self._network.switch, *words,
                   env=self._environment, cwd=self.folder)


class Cluster:
    """Three nodes with the compose file, and the commands in its first lines."""

    def __init__(self, podman: Podman):
        self._podman = podman
        shutil.copy(COMPOSE, podman.folder)
        with open(COMPOSE, encoding="utf-8") as compose:
            lines = [line[1:].strip() for line in compose if line.startswith("#   ")]
        secret, password, start, status = lines
        for command in (secret, password):
            podman.run("sh", "-c", command)
        self._start, self._status = [command.replace("docker compose", "podman-compose").split()
                                     for command in (start, status)]

    def start(self) -> None:
        self._podman.run(*self._start)

    def status(self) -> str:
        """Fails until all nodes work."""
        return self._podman.run(*self._status)

    def stop(self) -> None:
        self._podman.run("podman-compose", "down")

    def cli(self, node: str, *words: str) -> str:
        return self._podman.run("podman-compose", "exec", "-T", node, "/quorate", "cli", *words)

    def lose_volume(self, node: str) -> None:
        """Deletes the data of a node."""
        self._podman.run("podman", "volume", "rm", "podman_" + node)


def check_image(folder: str) -> None:
    """Three nodes keep their data, also when one of them loses its volume."""
    with Podman(folder) as podman:
        cluster = Cluster(podman)
        cluster.start()
        wait_for(cluster.status)
        cluster.cli("node1", "set", "greeting", "hello")
        cluster.stop()
        cluster.lose_volume("node3")
        cluster.start()
        wait_for(cluster.status)
        for node in ("node1", "node2", "node3"):
            expect(node, wait_for(lambda: cluster.cli(node, "get", "greeting")), "hello")
        check_health(podman, cluster)
        cluster.stop()
        check_settings(podman)
        check_demo(podman)


def check_health(podman: Podman, cluster: Cluster) -> None:
    """A node stays healthy when its password is changed."""
    containers = podman.run("podman", "ps", "--format", "{{.Names}}").splitlines()
    [node] = [name for name in containers if "node1" in name]
    wait_for(lambda: podman.run("podman", "healthcheck", "run", node))
    cluster.cli("node1", "acl", "setuser", "default", "resetpass", ">another password")
    podman.run("podman", "healthcheck", "run", node)


def check_demo(podman: Podman) -> None:
    """`quorate demo` works without further options."""
    podman.run("podman", "run", "--detach", "--name", "demo", "quorate", "demo")
    demo = ("podman", "exec", "demo", "/quorate", "cli")
    expect("demo", wait_for(lambda: podman.run(*demo, "set", "greeting", "hello")), "OK")
    podman.run("podman", "rm", "--force", "demo")


def variables(manifests: List[Dict[str, Any]], node: int) -> Dict[str, str]:
    """The environment of a node in Kubernetes."""
    [stateful_set] = [found for found in manifests if found["kind"] == "StatefulSet"]
    [container] = stateful_set["spec"]["template"]["spec"]["containers"]
    found = {entry["name"]: entry.get("value", "secret") for entry in container["env"]}
    return dict(found, QUORATE_ID=str(node))


def check_settings(podman: Podman) -> None:
    """The nodes accept the settings in the manifests, and find the names in them."""
    manifests = json.loads(run(os.path.join(tools(), "python"), "-c", TO_JSON, MANIFESTS))
    # The file that Kubernetes creates from the secret.
    secret = os.path.join(podman.folder, "peer-secret")
    with open(secret, "w", encoding="utf-8") as file:
        file.write("a secret for this test\n")
    names = ["--add-host=quorate-%d:10.0.0.%d" % (node, 10 + node) for node in range(3)]
    for node in range(3):
        settings = ["--env=%s=%s" % pair for pair in variables(manifests, node).items()]
        podman.run("podman", "run", "--rm", "--network=none", *names, *settings,
                   "--volume=%s:/secrets/peer-secret:ro" % secret, "quorate",
                   "serve", "--check-config")


def check_manifests() -> None:
    """Also those of a further shard, which the command at the top of the file writes."""
    with tempfile.TemporaryDirectory() as folder:
        with open(shutil.copy(MANIFESTS, folder), encoding="utf-8") as file:
            [command] = [line[1:] for line in file if line.startswith("#   sed -E")]
        run("sh", "-c", command, cwd=folder)
        paths = [MANIFESTS, os.path.join(folder, "b.yaml")]
        run(os.path.join(tools(), "kubernetes-validate"), "--strict", *paths)
        first, second = [json.loads(run(os.path.join(tools(), "python"), "-c", TO_JSON, path))
                         for path in paths]
    names = [{found["metadata"]["name"] for found in manifests} for manifests in (first, second)]
    expect("names in both shards", names[0] & names[1], set())
    expect("the first peer", variables(second, 0)["QUORATE_PEERS"].split(",")[0],
           "0=tcp:quorate-b-0:16379")
