"""Chromium without a window, controlled with the DevTools protocol over a pipe."""

import base64
import json
import os
import select
import signal
import subprocess
import time
from typing import Any, Callable, Dict, List

from clients.install import system_package
from clients.results import expect_true

TIMEOUT = 60.0
POLL_INTERVAL = 0.25
# Chromium reads commands from descriptor 3, and writes to descriptor 4.
LAUNCH = 'exec chromium "$@" 3<&0 4>&1 </dev/null >/dev/null'
OPTIONS = ["--headless", "--disable-gpu", "--disable-quic", "--remote-debugging-pipe",
           "--hide-scrollbars", "--no-first-run", "--disable-background-networking",
           "--disable-component-update", "--disable-sync", "--no-proxy-server",
           "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
if os.geteuid() == 0:
    OPTIONS.append("--no-sandbox")  # Chromium does not start as root without it


def install() -> None:
    system_package("chromium", "chromium")


class Browser:
    """One tab. Use it in a `with` statement."""

    def __init__(self, profile: str):
        self._process = subprocess.Popen(
            ["sh", "-c", LAUNCH, "chromium", *OPTIONS, "--user-data-dir=" + profile],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
            start_new_session=True)
        self._input, self._last_id = b"", 0
        self._session: Dict[str, str] = {}
        # Exceptions of scripts, and violations of the Content-Security-Policy.
        self.errors: List[str] = []

    def __enter__(self) -> "Browser":
        try:
            target = self.call("Target.createTarget", url="about:blank")["targetId"]
            session = self.call("Target.attachToTarget", targetId=target, flatten=True)
            self._session = {"sessionId": session["sessionId"]}
            for domain in ("Runtime", "Log", "Network"):
                self.call(domain + ".enable")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.communicate()

    def call(self, method: str, **parameters: Any) -> Any:
        """Executes a command of the protocol, and returns its result."""
        assert self._process.stdin is not None
        self._last_id += 1
        command = {"id": self._last_id, "method": method, "params": parameters, **self._session}
        self._process.stdin.write(json.dumps(command).encode() + b"\0")
        self._process.stdin.flush()
        while True:
            message = self._receive()
            if message.get("id") == self._last_id:
                expect_true("%s: %s" % (method, message), "result" in message)
                return message["result"]
            is_violation = message.get("params", {}).get("entry", {}).get("source") == "security"
            if is_violation or message.get("method") == "Runtime.exceptionThrown":
                self.errors.append(str(message["params"]))

    def _receive(self) -> Any:
        assert self._process.stdout is not None
        while b"\0" not in self._input:
            is_ready = bool(select.select([self._process.stdout], [], [], TIMEOUT)[0])
            chunk = os.read(self._process.stdout.fileno(), 1 << 20) if is_ready else b""
            expect_true("Chromium does not answer", bool(chunk))
            self._input += chunk
        message, self._input = self._input.split(b"\0", 1)
        return json.loads(message)

    def open(self, port: int, credentials: str = "") -> None:
        """Loads the dashboard. `credentials` is empty, or `user:password`."""
        basic = "Basic " + base64.b64encode(credentials.encode()).decode()
        self.call("Network.setExtraHTTPHeaders",
                  headers={"Authorization": basic} if credentials else {})
        self.call("Page.navigate", url="http://127.0.0.1:%d/" % port)

    def resize(self, width: int, height: int) -> None:
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height,
                  deviceScaleFactor=1, mobile=False)

    def evaluate(self, script: str) -> Any:
        result = self.call("Runtime.evaluate", expression=script, returnByValue=True)
        expect_true("%s: %s" % (script, result), "exceptionDetails" not in result)
        return result["result"].get("value")

    def wait(self, script: str, is_expected: Callable[[Any], object] = bool) -> Any:
        """Evaluates a script until its value is as expected, and returns the value."""
        deadline = time.monotonic() + TIMEOUT
        while not is_expected(value := self.evaluate(script)):
            expect_true("%s is still %.1000r" % (script, value), time.monotonic() < deadline)
            time.sleep(POLL_INTERVAL)
        return value

    def screenshot(self, path: str) -> None:
        """Saves a picture of the whole page."""
        size = self.call("Page.getLayoutMetrics")["cssContentSize"]
        picture = self.call("Page.captureScreenshot", clip={**size, "scale": 1},
                            captureBeyondViewport=True)
        with open(path, "wb") as file:
            file.write(base64.b64decode(picture["data"]))
