"""Services that register with leases and watch each other, while other objects come and go."""

import base64
import contextlib
import http.client
import json
import threading
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Optional

from cluster.ports import HOST
from patroni.json_api import decode, encode

from ..client import Aborted
from ..connections import TIMEOUT_SECONDS
from ..outcome import Harm
from .load import Load, chunks, small_batch, value

LEASE_SECONDS = 10
OPERATIONS_MAX = 100
# gRPC's DEADLINE_EXCEEDED and UNAVAILABLE.
TEMPORARY_CODES = (4, 14)
BROKEN = (OSError, http.client.HTTPException, json.JSONDecodeError)

Message = dict[str, Any]


def _key(number: int) -> str:
    return encode(f"/objects/{number:08}")


def _range(numbers: Sequence[int]) -> Message:
    return {"key": _key(numbers[0]), "range_end": _key(numbers[-1] + 1)}


class Etcd(Load):
    def fill(self) -> None:
        self._stored: set[int] = set()
        self._put(self.items)

    def work(self, turn: int) -> None:
        services = {"key": encode(f"/services/{turn}/"), "range_end": encode(f"/services/{turn}0")}
        # For each lease, the time until which it must exist.
        self._leases: dict[str, float] = {}
        has_ended = threading.Event()
        with contextlib.ExitStack() as cleanup:
            watches = [self._watch(services, cleanup) for _ in range(self.drawn["watches"])]
            renewals = cleanup.enter_context(ThreadPoolExecutor(1)).submit(self._renew, has_ended)
            cleanup.callback(has_ended.set)
            keys = [f"/services/{turn}/{number}" for number in range(self.drawn["leases"])]
            registered = list(filter(self._register, keys[1:]))
            self._replace_objects(turn)
            registered += filter(self._register, keys[:1])
            for watch in filter(None, watches):
                self._expect(watch, registered)
            has_ended.set()
            renewals.result()

    def check(self) -> None:
        for some in chunks(self.items, small_batch(self.size)):
            if (reply := self._call("check", "/kv/range", _range(some))) is not None:
                values = [base64.b64decode(pair["value"]) for pair in reply.get("kvs", [])]
                missing = self._stored.intersection(some).difference(self.numbers(values))
                self.count(Harm.LOST, "objects", len(missing))

    def _put(self, numbers: Sequence[int]) -> None:
        for some in chunks(numbers, min(OPERATIONS_MAX, small_batch(self.size))):
            pairs = [{"key": _key(each), "value": base64.b64encode(value(each, self.size)).decode()}
                     for each in some]
            if self._call("put", "/kv/txn", {"success": [{"request_put": each} for each in pairs]}):
                self._stored.update(some)

    def _replace_objects(self, turn: int) -> None:
        length = len(self.items) // (len(self.plan.events) + 1)
        if old := self.items[turn * length:(turn + 1) * length]:
            self._stored.difference_update(old)
            if self._call("delete", "/kv/deleterange", _range(old)):
                self._put(old[::4])

    def _register(self, key: str) -> bool:
        began = time.monotonic()
        lease = self._call("grant", "/lease/grant", {"TTL": LEASE_SECONDS})
        if lease is None:
            return False
        self._leases[lease["ID"]] = began + LEASE_SECONDS
        return bool(self._call("put", "/kv/put", {"key": encode(key), "lease": lease["ID"]}))

    def _renew(self, has_ended: threading.Event) -> None:
        is_last = False
        while not is_last:
            is_last = has_ended.wait(LEASE_SECONDS / 3)
            for lease, end in list(self._leases.items()):
                began = time.monotonic()
                reply = self._call("renew", "/lease/keepalive", {"ID": lease})
                if reply and int(reply.get("TTL", 0)) > 0:
                    self._leases[lease] = began + LEASE_SECONDS
                elif reply:
                    del self._leases[lease]
                    self.count(Harm.LOST if time.monotonic() < end else Harm.UNAVAILABLE, "leases")

    def _watch(self, keys: Message,
               cleanup: contextlib.ExitStack) -> Optional[http.client.HTTPResponse]:
        stream = self._post("watch", "/watch", {"create_request": keys}, cleanup)
        return stream if stream and self._read("watch", stream) else None

    def _expect(self, watch: http.client.HTTPResponse, keys: list[str]) -> None:
        seen: list[str] = []
        while keys and keys[-1] not in seen:
            message = self._read("watch", watch)
            if message is None:
                return
            if message.get("canceled"):
                cause = "compacted" if message.get("compact_revision") else "canceled"
                self.count(Harm.DISCONNECTED, "watch", detail=cause)
                return
            seen += [decode(event["kv"]["key"]) for event in message.get("events", [])
                     if event.get("type") != "DELETE"]
        if [key for key in seen if key in keys] != keys:
            self.count(Harm.LOST, "events")

    def _call(self, action: str, path: str, request: Message) -> Optional[Message]:
        with contextlib.ExitStack() as cleanup:
            response = self._post(action, path, request, cleanup)
            return self._read(action, response) if response else None

    def _post(self, action: str, path: str, request: Message,
              cleanup: contextlib.ExitStack) -> Optional[http.client.HTTPResponse]:
        if self.site.is_over.is_set():
            raise Aborted
        connection = http.client.HTTPConnection(HOST, self.site.etcd_port, timeout=TIMEOUT_SECONDS)
        cleanup.callback(connection.close)
        with self.client.timed():
            try:
                with self.site.route.origin():
                    connection.connect()
                connection.request("POST", "/v3" + path, json.dumps(request).encode())
                return cleanup.enter_context(connection.getresponse())
            except BROKEN:
                self.count(Harm.DISCONNECTED, action)
                return None

    def _read(self, action: str, response: http.client.HTTPResponse) -> Optional[Message]:
        with self.client.timed():
            try:
                message = json.loads(response.readline())
            except BROKEN:
                self.count(Harm.DISCONNECTED, action)
                return None
        if "error" not in message and response.status == http.client.OK:
            self.site.recorder.served()
            return dict(message.get("result", message))
        # A stream wraps its errors, like its results.
        error = message["error"] if isinstance(message.get("error"), dict) else message
        is_temporary = error.get("code", error.get("grpc_code")) in TEMPORARY_CODES
        if not is_temporary:
            self.site.recorder.served()
        self.count(Harm.UNAVAILABLE if is_temporary else Harm.REFUSED, action,
                   detail=error.get("message", ""))
        return None
