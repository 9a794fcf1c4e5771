"""The two places in which the matrix runs a machine: its language's test kit, and a node."""

import json
import os
import subprocess
import sys
from http.client import HTTPResponse
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import ProxyHandler, Request, build_opener

TIMEOUT_SECONDS = 120
# A node sends a heartbeat after five quiet seconds.
MAX_HEARTBEATS = TIMEOUT_SECONDS // 5
DRIVERS = {
    "rust": ["cargo", "run", "--quiet", "--example", "kit"],
    "go": ["sh", "-c", "go test -c -o kit.test && exec ./kit.test -test.run TestKit"],
    "javascript": ["node", "kit.js"],
    "python": [sys.executable, "kit.py"],
}


class CallFailed(Exception):
    """The machine did not return a result."""


class Kit:
    """Talks to a driver, which answers each line `METHOD {ARGUMENTS}` with one line of JSON."""

    def __init__(self, language: str) -> None:
        self.language = language
        self.last: dict[str, Any] = {}
        folder = Path(os.environ["VALUES_PROJECTS"], language)
        self.driver = subprocess.Popen(DRIVERS[language], cwd=folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def call(self, method: str, arguments: str) -> Any:
        assert self.driver.stdin and self.driver.stdout
        self.driver.stdin.write(f"{method} {arguments}\n".encode())
        self.driver.stdin.flush()
        self.last = json.loads(self.driver.stdout.readline())
        if "error" in self.last:
            raise CallFailed(self.last["error"])
        return self.last["result"]

    def event(self, *topics: str) -> Any:
        """The data of the first event on one of the topics, from the last call on."""
        return next(data for topic, data in self.last["events"] if topic in topics)

    def timers(self) -> int:
        return int(self.last["timers"])


class Node:
    """Talks to the fsm that is named after the language."""

    def __init__(self, language: str) -> None:
        self.language = language
        self.index = 0
        self.opener = build_opener(ProxyHandler({}))

    def request(self, path: str, body: bytes | None = None) -> HTTPResponse:
        url = f"http://{os.environ['VALUES_NODE']}/v1/fsms/{self.language}/{path}"
        headers = {"Authorization": f"Bearer {os.environ['VALUES_TOKEN']}", "Coracle-Timeout": f"{TIMEOUT_SECONDS}s"}
        try:
            response: HTTPResponse = self.opener.open(Request(url, body, headers), timeout=TIMEOUT_SECONDS)
        except HTTPError as error:
            raise CallFailed(error.read().decode()) from None
        return response

    def call(self, method: str, arguments: str) -> Any:
        # Unlike `call`, this route leaves all checks to the SDK, as a message does.
        with self.request("apply", f"{method} {arguments}".encode()) as response:
            self.index = int(response.headers["Coracle-Index"])
            return json.load(response)

    def event(self, *topics: str) -> Any:
        """The data of the first event on one of the topics, from the last call on."""
        with self.request(f"watch?index={self.index - 1}" + "".join(f"&topic={topic}" for topic in topics)) as lines:
            events = (json.loads(line.removeprefix(b"data:")) for line in lines if line.startswith(b"data:"))
            return next(event["data"] for event, _ in zip(events, range(MAX_HEARTBEATS)) if "topic" in event)

    def timers(self) -> int:
        with self.request("timers") as response:
            counts = json.load(response)
        return int(counts["pending"] + counts["dormant"])
