"""Clients of kube-apiserver that stand for kubelets and for an informer."""

import http.client
import json
import threading
import time
from collections.abc import Callable, Iterable
from datetime import datetime, timezone
from typing import Any

from .kube_apiserver import TIMEOUT, TOKEN, Apiserver
from .results import Mismatch

PODS = "/api/v1/namespaces/default/pods"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
METADATA = "application/json;as=PartialObjectMetadata%s;g=meta.k8s.io;v=v1"
MACHINES = [f"machine-{number}" for number in range(10)]
READY = {"type": "Ready", "status": "True"}
NOT_FOUND, CONFLICT, GONE, TOO_MANY_REQUESTS = 404, 409, 410, 429
CONNECTION_ERRORS = (OSError, http.client.HTTPException)


class Api:
    """A connection to kube-apiserver that repeats requests, as the clients of Kubernetes do."""

    def __init__(self, apiserver: Apiserver):
        self._connection = apiserver.connect()
        self.repetitions = 0

    def open(self, method: str, path: str, body: Any = None,
             accept: str = "application/json") -> http.client.HTTPResponse:
        """Sends a request once."""
        kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind, "Accept": accept}
        text = body if body is None or isinstance(body, str) else json.dumps(body)
        self._connection.request(method, path, text, headers)
        return self._connection.getresponse()

    def close(self) -> None:
        self._connection.close()

    def call(self, method: str, path: str, body: Any = None, accept: str = "application/json",
             allowed: tuple[int, ...] = ()) -> Any:
        """The response to a request, which must succeed or have one of the `allowed` codes."""
        deadline = time.monotonic() + TIMEOUT
        while True:
            try:
                response = self.open(method, path, body, accept)
                status, text = response.status, response.read()
            except CONNECTION_ERRORS as error:
                status, text = 503, str(error).encode()
                self.close()
            if status < 300 or status in allowed:
                return json.loads(text)
            if status < 500 and status != TOO_MANY_REQUESTS or time.monotonic() > deadline:
                raise Mismatch(f"{method} {path}: {status} {text[:200]!r}")
            self.repetitions += 1
            time.sleep(0.2)

    def create(self, path: str, body: Any) -> None:
        """Creates an object. An attempt that has failed may have done that already."""
        self.call("POST", path, body, METADATA % "", (CONFLICT,))

    def versions(self, path: str) -> tuple[dict[str, str], str]:
        """The version of each object in a list, which is read in pages, and that of the list."""
        found: dict[str, str] = {}
        token = ""
        while True:
            page = self.call("GET", f"{path}?limit=500&continue={token}", None, METADATA % "List")
            found.update((item["metadata"]["name"], item["metadata"]["resourceVersion"])
                         for item in page["items"] or [])
            token = page["metadata"].get("continue")
            if not token:
                return found, page["metadata"]["resourceVersion"]


class Loop:
    """Repeats a step in a thread during a `with` statement."""

    def __init__(self, step: Callable[[], None], pause: float):
        self._must_end = threading.Event()
        self._thread = threading.Thread(target=self._run, args=(step, pause))
        self._error: Exception | None = None

    def __enter__(self) -> "Loop":
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._must_end.set()
        self._thread.join()
        self.check()

    def check(self) -> None:
        """Raises the failure of the step, if there was one."""
        if self._error is not None:
            raise self._error

    def _run(self, step: Callable[[], None], pause: float) -> None:
        try:
            while not self._must_end.wait(pause):
                step()
        except Exception as error:  # the main thread raises it
            self._error = error


class Kubelets:
    """Registers machines, and reports that they are ready, and that their pods run or have ended.
    """

    def __init__(self, apiserver: Apiserver):
        self._api, self._heartbeats = Api(apiserver), Api(apiserver)
        self.started = 0
        resources = {"cpu": "64", "memory": "256Gi", "pods": "110"}
        status = {"capacity": resources, "allocatable": resources, "conditions": [READY]}
        for name in MACHINES:
            self._api.create("/api/v1/nodes", {"metadata": {"name": name}, "status": status})
            self._api.create(LEASES, {"metadata": {"name": name}, "spec": {"holderIdentity": name}})

    def report_machines(self) -> None:
        now = datetime.now(timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        for name in MACHINES:
            self._heartbeats.call("PATCH", f"{LEASES}/{name}", {"spec": {"renewTime": now}})
            # After a long outage, Kubernetes takes the machine for lost.
            self._heartbeats.call("PATCH", f"/api/v1/nodes/{name}/status",
                                  {"status": {"conditions": [READY]}})

    def report_pods(self) -> None:
        running = {"phase": "Running", "conditions": [READY]}
        for pod in self._api.call("GET", PODS)["items"]:
            path = f"{PODS}/{pod['metadata']['name']}"
            is_ready = any(READY.items() <= condition.items()
                           for condition in pod["status"].get("conditions", []))
            if "deletionTimestamp" in pod["metadata"]:
                self._api.call("DELETE", f"{path}?gracePeriodSeconds=0", allowed=(NOT_FOUND,))
            elif pod["spec"].get("nodeName") and not is_ready:
                self._api.call("PATCH", f"{path}/status", {"status": running}, allowed=(NOT_FOUND,))
                self.started += pod["status"]["phase"] == "Pending"


class Informer:
    """Keeps the versions of objects up to date with one list and a watch."""

    def __init__(self, apiserver: Apiserver, path: str):
        self._api, self._path = Api(apiserver), path
        self.cache, self._version = self._api.versions(path)
        # How often kube-apiserver could not continue the watch.
        self.new_lists = 0

    def step(self) -> None:
        query = f"watch=1&timeoutSeconds=5&allowWatchBookmarks=1&resourceVersion={self._version}"
        try:
            response = self._api.open("GET", f"{self._path}?{query}", None, METADATA % "")
            lines: Iterable[bytes] = response if response.status == 200 else []
            is_complete = all(self._apply(json.loads(line)) for line in lines if line[-1:] == b"\n")
        except CONNECTION_ERRORS:
            is_complete = True
        self._api.close()
        if not is_complete:
            self.new_lists += 1
            self.cache, self._version = self._api.versions(self._path)

    def _apply(self, event: dict[str, Any]) -> bool:
        """Returns whether the watch can continue."""
        if event["type"] == "ERROR":
            return bool(event["object"]["code"] != GONE)
        metadata = event["object"]["metadata"]
        if event["type"] != "BOOKMARK":
            name, version = metadata["name"], metadata["resourceVersion"]
            is_new = name not in self.cache
            if int(version) <= int(self._version) or is_new != (event["type"] == "ADDED"):
                raise Mismatch(f"after version {self._version}: {event['type']} {name} {version}")
            self.cache[name] = version
            if event["type"] == "DELETED":
                del self.cache[name]
        self._version = metadata["resourceVersion"]
        return True
