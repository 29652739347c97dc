"""Where the scheduler puts the pods. The machines are only objects, so no pod starts."""

import json
from typing import Optional

from clients.results import expect

from .namespace import Namespace
from .node import wait_for

# The label and the taint of these machines.
MARK = "imaginary"
# The zone of each machine, and how many machines and zones the three pods must use.
LAYOUTS: list[tuple[list[Optional[str]], int, int]] = [
    ([None, None, None], 3, 1),
    (["a", None, None], 3, 2),
    (["a", "a", "b"], 3, 2),
    (["a", "a", "a", "b", "c"], 3, 3),
    ([None], 1, 1),
]


def add_machine(namespace: Namespace, name: str, zone: Optional[str], cores: int) -> None:
    labels = {MARK: "machine", "kubernetes.io/hostname": name}
    if zone:
        labels["topology.kubernetes.io/zone"] = zone
    namespace.run("kubectl create -f -", json.dumps({
        "apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": labels},
        "spec": {"taints": [{"key": MARK, "effect": "NoSchedule"}]},
        "status": {"capacity": {"cpu": str(cores), "memory": f"{2 * cores}Gi", "pods": "100"}}}))


def machines_of_pods(namespace: Namespace) -> Optional[set[str]]:
    names = [pod["spec"].get("nodeName") for pod in namespace.get("pods")["items"]]
    return set(names) if len(names) == 3 and all(names) else None


def spread(namespace: Namespace) -> None:
    """The first machine is much larger, so the scheduler would prefer it for all pods."""
    values = f"nodeSelector.{MARK}=machine tolerations[0].operator=Exists secret=none"
    for layout, machine_count, zone_count in LAYOUTS:
        zones = {f"machine-{number}": zone for number, zone in enumerate(layout)}
        try:
            for name, zone in zones.items():
                add_machine(namespace, name, zone, 64 if name == "machine-0" else 2)
            namespace.run(namespace.helm("template --no-hooks", values) + " | kubectl apply -f -")
            used = wait_for("the pods have machines", lambda: machines_of_pods(namespace))
            expect(f"machines and zones in use with {layout}",
                   (len(used), len({zones[name] for name in used})), (machine_count, zone_count))
        finally:
            namespace.run("kubectl delete statefulset --all --cascade=orphan; "
                          f"kubectl delete pod --all --force; kubectl delete node -l {MARK}")
