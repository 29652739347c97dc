"""Runs the real control plane of Kubernetes on three nodes, which fail meanwhile.

It has two kube-apiservers, kube-controller-manager and kube-scheduler. `kube_components` stands for
the kubelets. Everything listens on the loopback address only.
"""

import contextlib
import json
import os
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from bench.systems.process import ServerProcess, StartFailed, wait_until
from cluster.ports import HOST
from developer import build, interruption

from bench import usage

from .etcd_failover import ELECTION_TIMEOUT
from .install import NotAvailable, kube_apiserver
from .kube_apiserver import TOKEN, Apiserver, Objects, TlsNodes
from .kube_components import GONE, METADATA, PODS, Api, Informer, Kubelets, Loop
from .results import Mismatch, Results, expect, expect_true

NAME = "control-plane"
POD_COUNT = 300
OBJECTS = Objects("ConfigMap", 30_000, 3_700)
WRITERS = 8
LOST_COUNT = 500
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
PATIENCE = 1_800.0
OPTIONS = ["--etcd-compaction-interval=30s"]


class RestorableNodes(TlsNodes):
    """Three nodes that can be replaced by a new cluster with the same addresses."""

    is_restored = False

    def command(self, name: str) -> list[str]:
        words = super().command(name)
        return ["--join" if word == "--auto-membership" and self.is_restored else word
                for word in words]

    def _run(self, *words: str) -> None:
        done = subprocess.run([build.BINARY, *words], check=False, capture_output=True, text=True)
        expect(f"the exit code of {words}: {done.stderr}", done.returncode, 0)

    def _run_on_first(self, *words: str) -> None:
        self._run(*words, "--connect", f"tcp:{HOST}:{self.sentinels()[0][1]}")

    def back_up(self) -> None:
        self._run_on_first("backup", os.path.join(self.data, "backup"))

    def restore(self) -> None:
        """Replaces the data of all nodes by that of the backup."""
        for name in self.names():
            self.kill(name)
            shutil.rmtree(os.path.join(self.data, name))
        self._run("restore", os.path.join(self.data, "backup"),
                  "--data", os.path.join(self.data, self.names()[0]))
        self.is_restored = True
        for name in self.names():
            self.start(name)
        wait_until(lambda: self.leader() is not None, list(self._running.values()), PATIENCE)
        for peer in self._peers[1:]:
            self._run_on_first("member", "add", *peer.split("="))


def start_component(program: str, nodes: TlsNodes, apiserver: Apiserver,
                    folder: str) -> ServerProcess:
    """Starts kube-controller-manager or kube-scheduler. It exits if it loses its lease."""
    cluster = {"server": f"https://{HOST}:{apiserver.port}",
               "certificate-authority": f"{nodes.certificates}/ca.crt"}
    settings = {"apiVersion": "v1", "kind": "Config", "current-context": "test",
                "clusters": [{"name": "test", "cluster": cluster}],
                "users": [{"name": "test", "user": {"token": TOKEN}}],
                "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}
    name = os.path.basename(program)
    path = os.path.join(folder, name + ".json")
    with open(path, "w", encoding="utf-8") as file:
        json.dump(settings, file)
    return ServerProcess([program, f"--kubeconfig={path}", "--secure-port=0", "--kube-api-qps=200",
                          "--leader-elect-lease-duration=120s",
                          "--leader-elect-renew-deadline=90s"], folder, name)


class ControlPlane:
    """The running programs, and the steps of the test."""

    def __init__(self, program: str, folder: str, stack: contextlib.ExitStack):
        self.nodes = nodes = RestorableNodes(folder)
        stack.enter_context(nodes)
        nodes.start_all()
        access = nodes.access()
        self.apiservers = [stack.enter_context(Apiserver(program, access, folder, *OPTIONS))
                           for _ in range(2)]
        self.components = []
        for name in ("kube-controller-manager", "kube-scheduler"):
            with interruption.deferred():
                path = os.path.join(os.path.dirname(program), name)
                self.components.append(start_component(path, nodes, self.apiservers[0], folder))
                stack.callback(self.components[-1].end)
        for namespace in ("default", "kube-node-lease"):
            self.apiservers[0].await_success(f"/api/v1/namespaces/{namespace}")
        self.api = Api(self.apiservers[0])
        self.kubelets = Kubelets(self.apiservers[1])
        self.informer = Informer(self.apiservers[0], OBJECTS.path())
        steps = [(self.kubelets.report_machines, 10.0), (self.kubelets.report_pods, 3.0),
                 (self.informer.step, 0.1)]
        self.loops = [stack.enter_context(Loop(step, pause)) for step, pause in steps]

    def check_programs(self) -> None:
        self.nodes.check()
        for loop in self.loops:
            loop.check()
        for component in self.components:
            if (ended := component.ended()) is not None:
                raise StartFailed(component.report(ended))

    def await_true(self, what: str, holds: Callable[[], bool]) -> None:
        deadline = time.monotonic() + PATIENCE
        while not holds():
            self.check_programs()
            expect_true(f"not within {PATIENCE:.0f} s: {what}", time.monotonic() < deadline)
            time.sleep(1)

    def find_leader(self) -> str:
        leaders: list[str | None] = []

        def is_found() -> bool:
            leaders.append(self.nodes.leader())
            return leaders[-1] is not None
        wait_until(is_found, self.components, ELECTION_TIMEOUT)
        return str(leaders[-1])

    def await_pods(self, count: int, image: str) -> None:
        def are_running() -> bool:
            found = [(pod["spec"]["containers"][0]["image"], pod["status"]["phase"])
                     for pod in self.api.call("GET", PODS)["items"]]
            return found == [(image, "Running")] * count
        self.await_true(f"{count} pods run {image}", are_running)

    def check_caches(self) -> int:
        """Checks that both kube-apiservers and the informer agree. Returns the number of objects.
        """
        first, second = (Api(it).versions(OBJECTS.path())[0] for it in self.apiservers)
        expect("different objects", set(first.items()) ^ set(second.items()), set())
        self.await_true("the informer has all changes", lambda: self.informer.cache == first)
        return sum(name.startswith("object-") for name in first)

    def start_pods(self) -> str:
        labels = {"app": "web"}
        template = {"metadata": {"labels": labels},
                    "spec": {"containers": [{"name": "web", "image": "web:1"}]}}
        spec = {"replicas": POD_COUNT, "selector": {"matchLabels": labels}, "template": template}
        self.api.create(DEPLOYMENTS, {"metadata": {"name": "web"}, "spec": spec})
        self.await_true("a pod exists", lambda: bool(self.api.versions(PODS)[0]))
        self.nodes.restart(self.find_leader())
        self.await_pods(POD_COUNT, "web:1")
        return f"{self.kubelets.started} pods were started"

    def create_objects(self) -> str:
        def write(first: int) -> int:
            api = Api(self.apiservers[first % 2])
            for number in range(first, OBJECTS.count, WRITERS):
                api.create(OBJECTS.path(), OBJECTS.body(f"object-{number}"))
            return api.repetitions
        with ThreadPoolExecutor(WRITERS) as writers:
            running = [writers.submit(write, first) for first in range(WRITERS)]
            for quarter in (1, 2, 3):
                while len(self.informer.cache) < OBJECTS.count * quarter // 4:
                    if any(writer.done() for writer in running):
                        break
                    time.sleep(0.2)
                if quarter == 2:
                    self.nodes.stall(self.find_leader(), 3.0)
                else:
                    self.nodes.restart(self.find_leader())
            repetitions = sum(writer.result() for writer in running)
        expect("the number of objects", self.check_caches(), OBJECTS.count)
        return f"{repetitions} requests were repeated"

    def compact(self) -> str:
        version = int(self.api.versions(PODS)[1])
        path = f"{PODS}?limit=1&resourceVersionMatch=Exact&resourceVersion={version}"
        self.await_true("an old version is gone", lambda: self.api.call(
            "GET", path, None, METADATA % "List", (GONE,)).get("code") == GONE)
        metrics = self.apiservers[0].send("GET", "/metrics").read().decode()
        sizes = re.findall(r"^apiserver_storage_size_bytes\S* (\S+)", metrics, re.MULTILINE)
        data = OBJECTS.count * OBJECTS.size
        expect_true(f"the size of the data is {sizes}",
                    bool(sizes) and data < float(sizes[0]) < 1.5 * data)
        return f"{float(sizes[0]) / 2**20:.0f} MiB of data; {self.describe_memory()}"

    def describe_memory(self) -> str:
        return f"a node has up to {max(usage.resident_bytes(self.nodes.pids())) / 2**20:.0f} MiB"

    def restart(self) -> str:
        for name in self.nodes.names():
            self.nodes.kill(name)
        for name in self.nodes.names():
            self.nodes.start(name)
        wait_until(self.nodes.is_ready, self.components, PATIENCE)
        self.apiservers[1].__exit__()
        self.apiservers[1].__enter__()
        api = Api(self.apiservers[1])
        api.call("PUT", f"{OBJECTS.path()}/object-0", OBJECTS.body("object-0"))
        api.call("DELETE", f"{OBJECTS.path()}/object-1")
        expect("the number of objects", self.check_caches(), OBJECTS.count - 1)
        return f"{self.describe_memory()}; {self.informer.new_lists} watches could not continue"

    def restore(self) -> str:
        """No program of Kubernetes is restarted, and neither is the informer."""
        path = OBJECTS.path()
        self.nodes.back_up()
        expected = self.api.versions(path)[0]
        for number in range(LOST_COUNT):
            self.api.create(path, OBJECTS.body(f"object-lost-{number}"))
        self.api.call("PUT", f"{path}/object-2", OBJECTS.body("object-2"))
        self.api.call("DELETE", f"{path}/object-3")
        self.api.call("PATCH", f"{DEPLOYMENTS}/web", {"spec": {"replicas": POD_COUNT - 10}})
        self.await_pods(POD_COUNT - 10, "web:1")
        expect("the number of objects", self.check_caches(), OBJECTS.count - 2 + LOST_COUNT)
        self.nodes.restore()
        began = time.monotonic()
        new = self.api.call("POST", path, OBJECTS.body("object-new"))
        expected["object-new"] = new["metadata"]["resourceVersion"]
        self.await_true("the informer has the backup", lambda: self.informer.cache == expected)
        seconds = time.monotonic() - began
        expect("the number of objects", self.check_caches(), OBJECTS.count)
        self.await_pods(POD_COUNT, "web:1")
        return f"the informer was right after {seconds:.0f} s"

    def replace_pods(self) -> str:
        template = {"spec": {"containers": [{"name": "web", "image": "web:2"}]}}
        started = self.kubelets.started
        self.api.call("PATCH", f"{DEPLOYMENTS}/web", {"spec": {"template": template}})
        self.await_true("a new pod runs", lambda: self.kubelets.started > started)
        self.nodes.restart(self.find_leader())
        self.await_pods(POD_COUNT, "web:2")
        self.api.call("DELETE", f"{DEPLOYMENTS}/web")
        self.await_pods(0, "")
        return f"{self.kubelets.started - started} pods were started"


STEPS: dict[str, Callable[[ControlPlane], str]] = {
    f"starts {POD_COUNT} pods during a failover": ControlPlane.start_pods,
    f"creates {OBJECTS.count} objects during failovers": ControlPlane.create_objects,
    "compacts the history": ControlPlane.compact,
    "restarts all nodes and a kube-apiserver": ControlPlane.restart,
    "restores a backup": ControlPlane.restore,
    "replaces the pods during a failover": ControlPlane.replace_pods,
}


def run(results: Results) -> None:
    """Runs the steps until one fails."""
    try:
        program = kube_apiserver()
    except NotAvailable as error:
        results.skip(NAME, f"skipped: {error}")
        return
    name, began = "starts", time.monotonic()
    try:
        with tempfile.TemporaryDirectory(prefix="quorate-") as folder, \
                contextlib.ExitStack() as stack:
            plane = ControlPlane(program, folder, stack)
            for name, step in STEPS.items():
                began = time.monotonic()
                outcome = step(plane)
                plane.check_programs()
                results.check(NAME, name, 1, [], time.monotonic() - began)
                print("      " + outcome, flush=True)
    except (Mismatch, OSError, StartFailed) as error:
        results.check(NAME, name, 1, [str(error)], time.monotonic() - began)
