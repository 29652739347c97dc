"""Other ways to use the chart than `helm install`. Each scenario runs with each of them."""

import json
import os
import re
import shutil
from pathlib import Path

from clients.results import expect, expect_true

from .namespace import CHART, SMALL, Namespace, as_options, manual_commands
from .node import SECONDS_MAX, wait_for

APPLICATION = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "shop"},
               "spec": {"ports": [{"port": 80}]}}
NO_MAJORITY_YET = "the remaining pods are no majority yet"


def write_parent(folder: str, chart: str, aliases: tuple[str, ...] = ()) -> str:
    """Returns the path of a chart `shop` that depends on `chart`."""
    parent = Path(folder, "shop")
    shutil.rmtree(parent, ignore_errors=True)
    shutil.copytree(chart, parent / "charts" / "quorate")
    dependency = {"name": "quorate", "version": "*"}
    dependencies = [{**dependency, "alias": alias} for alias in aliases] or [dependency]
    (parent / "Chart.yaml").write_text(json.dumps(
        {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": dependencies}))
    (parent / "templates").mkdir()
    (parent / "templates" / "service.yaml").write_text(
        "{{ if not .Values.withoutService }}\n# JSON\n" + json.dumps(APPLICATION) + "\n{{ end }}")
    return str(parent)


class Dependency(Namespace):
    """The chart is a part of the release `shop`, which has a Service of that name."""

    release, prefix = "shop", "shop-quorate"

    def use_chart(self, chart: str) -> None:
        self.chart = write_parent(self.folder, chart)

    def options(self, values: str) -> str:
        own = "withoutService=true " if self.prefix == self.release else ""
        return as_options(own + " ".join("quorate." + value for value in values.split()))

    def install(self, values: str = "") -> None:
        super().install(values)
        if self.prefix != self.release:
            ports = self.get("service shop")["spec"]["ports"]
            expect("ports of the application", [port["port"] for port in ports], [80])

    def follow_manual(self, heading: str) -> None:
        commands = manual_commands(heading).replace("quorate packaging/helm/quorate", "shop ./shop")
        commands = re.sub(r"(?<=[ =])quorate", self.prefix, commands)
        self.run(commands.replace("--set ", "--set quorate."))


class Rendered(Namespace):
    """`helm template | kubectl apply`, which also deletes what is no longer rendered."""

    def __init__(self, node: str, name: str, folder: str):
        super().__init__(node, name, folder)
        # The values of each revision.
        self._history: list[str] = []

    def _render(self, values: str) -> str:
        policy = "admissionPolicy=true " if self.chart == CHART else ""
        return f"helm template quorate {self.chart} {as_options(policy + values)}"

    def _apply(self, values: str) -> tuple[bool, str]:
        line = (f"{self._render(values)} | "
                "kubectl apply --prune -l app.kubernetes.io/instance=quorate -f -")
        is_done, output = self.attempt(line)
        if 'its-keys-have-moved" is invalid' in output:
            self.run("kubectl get statefulset/quorate-shard1 service/quorate-shard1-0")
            self.follow_manual("Fewer shards")
            is_done, output = self.attempt(line)
        if is_done:
            self._history.append(values)
        return is_done, output

    def _change(self, values: str) -> None:
        is_done, output = self._apply(values)
        if NO_MAJORITY_YET in output:
            self._await_job()
            is_done = wait_for("fewer replicas are accepted", lambda: self._apply(values)[0])
        expect_true(f"{values} is applied: {output}", is_done)
        self._await_change()

    def _await_change(self) -> None:
        self.run(f"kubectl rollout status statefulset --timeout {SECONDS_MAX}s")
        self._await_job()

    def _await_job(self) -> None:
        wait_for("the Job has ended", lambda: not self.get("jobs -l quorate/job=resize")["items"])

    def begin(self, values: str) -> tuple[bool, str]:
        return self._apply(f"{self._history[-1] if self._history else ''} {values}")

    def install(self, values: str = "") -> None:
        self._change(f"{SMALL} {values}")

    def upgrade(self, values: str) -> None:
        self._change(f"{self._history[-1]} {values}")

    def roll_back(self, revision: int) -> None:
        self._change(self._history[revision - 1])

    roll_back_crashing_pod = roll_back

    def uninstall(self) -> None:
        self.run(f"{self._render(self._history[-1])} | kubectl delete --ignore-not-found -f -")
        self._history.clear()

    def follow_manual(self, heading: str) -> None:
        own = {"Install on Kubernetes": "With helm template", "The majority is lost": "Recovery"}
        if heading not in own:
            super().follow_manual(heading)
            return
        with open(os.path.join(self.folder, "values.yaml"), "w", encoding="utf-8") as file:
            file.write("admissionPolicy: true\n")
        super().follow_manual(own[heading])
        self._history.append("")
        self._await_change()


WAYS: dict[str, type[Namespace]] = {"helm": Namespace, "template": Rendered,
                                    "dependency": Dependency}
