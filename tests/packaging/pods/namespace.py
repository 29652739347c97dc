"""A namespace with one release of the chart, and the commands of its administrator."""

import base64
import json
import os
import re
import shlex
import subprocess
import textwrap
from typing import Any

from clients.results import Mismatch
from developer import build
from manual import pages

from .node import SECONDS_MAX, TOOLS, wait_for

CHART = os.path.join(build.REPOSITORY, "packaging", "helm", "quorate")
HELM_WAIT = f"--wait --timeout {SECONDS_MAX}s"
SMALL = "resources.requests.memory=256Mi resources.limits.memory=256Mi resources.requests.cpu=10m"


def as_options(values: str) -> str:
    return " ".join("--set " + shlex.quote(value) for value in values.split())


def manual_commands(heading: str) -> str:
    """The first commands below a heading of the manual."""
    text = pages.text("run/kubernetes.md") + pages.text("kubernetes.md")
    found = re.search(rf"# {heading}\n.*?```sh\n(.*?)```", text, re.DOTALL)
    if not found:
        raise Mismatch(f"the manual has no commands below {heading}")
    return textwrap.dedent(found.group(1))


class Namespace:
    """The release is named `quorate`, as in the manual. `folder` is for the files of a test."""

    release = "quorate"
    # The names of the chart's objects begin with this.
    prefix = "quorate"

    def __init__(self, node: str, name: str, folder: str):
        self.name, self.folder = name, folder
        config = os.path.join(folder, "kubeconfig")
        with open(os.path.join(node, "kubeconfig"), encoding="utf-8") as original, \
                open(config, "w", encoding="utf-8") as copy:
            copy.write(original.read().replace("user: u}", f"user: u, namespace: {name}}}"))
        self.environment = {"PATH": f"{TOOLS}/bin:/usr/bin:/bin", "HOME": folder,
                            "KUBECONFIG": config}
        os.symlink(os.path.join(build.REPOSITORY, "packaging"), os.path.join(folder, "packaging"))
        self.run(f"kubectl create namespace {name}")
        self.run(f"kubectl label namespace {name} pod-security.kubernetes.io/enforce=restricted")
        self.use_chart(CHART)

    def use_chart(self, chart: str) -> None:
        self.chart = chart

    def pod(self, number: int) -> str:
        return f"{self.prefix}-{number}"

    def attempt(self, line: str, text: str = "") -> tuple[bool, str]:
        """Runs a shell command with `text` as its input. Returns its success and its output."""
        done = subprocess.run(["sh", "-e", "-c", line], input=text, text=True, check=False,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, cwd=self.folder,
                              env=self.environment, timeout=3 * SECONDS_MAX)
        return done.returncode == 0, done.stdout

    def run(self, line: str, text: str = "") -> str:
        is_done, output = self.attempt(line, text)
        if not is_done:
            raise Mismatch(f"{line}: {output}")
        return output

    def follow_manual(self, heading: str) -> None:
        self.run(manual_commands(heading))

    def get(self, what: str) -> Any:
        return json.loads(self.run(f"kubectl get {what} -o json"))

    def options(self, values: str) -> str:
        return as_options(values)

    def helm(self, command: str, values: str) -> str:
        return f"helm {command} {self.release} {self.chart} {self.options(values)}"

    def begin(self, values: str) -> tuple[bool, str]:
        """Attempts an install or an upgrade, and does not wait for the pods."""
        return self.attempt(self.helm("upgrade --install --reuse-values", values))

    def install(self, values: str = "") -> None:
        self.run(self.helm(f"install {HELM_WAIT}", f"{SMALL} {values}"))

    def upgrade(self, values: str) -> None:
        self.run(self.helm(f"upgrade --reuse-values {HELM_WAIT}", values))

    def roll_back(self, revision: int) -> None:
        self.run(f"helm rollback {self.release} {revision} {HELM_WAIT}")

    def roll_back_crashing_pod(self, revision: int) -> None:
        """With `--wait`, Helm 4 fails if it still sees the pod that the rollback replaces."""
        self.run(f"helm rollback {self.release} {revision}")
        self.run(f"kubectl rollout status statefulset/{self.prefix} --timeout {SECONDS_MAX}s")

    def uninstall(self) -> None:
        self.run(f"helm uninstall {self.release}")

    def set_secret(self, name: str, content: dict[str, str]) -> None:
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name},
                  "stringData": content}
        self.run("kubectl apply -f -", json.dumps(secret))

    def secret(self, key: str) -> str:
        return base64.b64decode(self.get(f"secret {self.prefix}")["data"][key]).decode()

    def address(self, service: str) -> str:
        return str(self.get(f"service {service}")["spec"]["clusterIP"])

    def ready_pods(self) -> dict[str, str]:
        """The unique ids of the ready nodes, by their names."""
        return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in self.get("pods")["items"]
                if "statefulset.kubernetes.io/pod-name" in pod["metadata"]["labels"]
                and "deletionTimestamp" not in pod["metadata"]
                and any(condition["type"] == "Ready" and condition["status"] == "True"
                        for condition in pod["status"].get("conditions", []))}

    def await_ready(self, count: int) -> None:
        wait_for(f"{count} nodes are ready", lambda: len(self.ready_pods()) == count)

    def await_log(self, pod: str, part: str) -> None:
        wait_for(f"{pod} logs {part!r}", lambda: part in self.attempt(f"kubectl logs {pod}")[1])

    def lose_volumes(self, *pods: str) -> None:
        self.run(f"kubectl delete pvc --wait=false {' '.join('data-' + pod for pod in pods)}")
        self.run(f"kubectl delete pod --now {' '.join(pods)}")

    def return_volume(self, pod: str, volume: str) -> None:
        """Restarts a pod with a volume that it has lost."""
        # Without the id of its old claim, the volume waits for the next claim of that name.
        patch = json.dumps({"spec": {"claimRef": {"uid": None}}})
        self.run(f"kubectl patch pv {volume} -p '{patch}'")
        self.lose_volumes(pod)

    def describe(self) -> str:
        """What helps to understand a failure."""
        return self.attempt("kubectl get pods,pvc; for pod in $(kubectl get pods -o name); do "
                            "echo $pod; kubectl logs --all-containers --ignore-errors --tail 25 "
                            "$pod || true; done")[1]

    def delete(self) -> None:
        self.run("kubectl delete statefulset,deployment,job --all --cascade=orphan; "
                 f"kubectl delete pod --all --now; kubectl delete --wait=false ns {self.name}")
