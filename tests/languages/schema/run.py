"""Changes the schema of an fsm under load, and compares the fsm with the model. See README.md."""

import json
import os
import subprocess
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from copy import deepcopy
from http.client import HTTPConnection
from pathlib import Path
from random import Random
from typing import Any

from model import Model

from plugins import SCHEMAS, build

ROWS = 300
TIMEOUT_SECONDS = 300
MAX_CANCEL_ATTEMPTS = 10

# A language and a schema.
Plugin = tuple[str, int]
coverage: Counter[str] = Counter()


def cli(*words: str) -> str:
    return subprocess.check_output([os.environ["CORACLE"], *words, "--timeout", "10m"], text=True).strip()


def request(method: str, path: str, body: object = None) -> tuple[bool, Any]:
    address = os.environ["CORACLE_ENDPOINTS"].removeprefix("http://")
    headers = {
        "Authorization": f"Bearer {os.environ['CORACLE_TOKEN']}",
        "Content-Type": "application/json",
        "Coracle-Timeout": f"{TIMEOUT_SECONDS}s",
    }
    with closing(HTTPConnection(address, timeout=TIMEOUT_SECONDS)) as connection:
        connection.request(method, f"/v1/fsms/{path}", None if body is None else json.dumps(body), headers)
        response = connection.getresponse()
        return response.status == 200, json.loads(response.read())


class Subject:
    """An fsm and its model."""

    def __init__(self, name: str, plugin: Plugin, digests: dict[Plugin, str]) -> None:
        self.name, self.plugin, self.digests = name, plugin, digests
        self.random, self.model, self.pings = Random(name), Model(), 0
        # The model as it would be without the last upgrade.
        self.without_upgrade, self.previous = Model(), plugin
        pair = [name, f"{name}-peer"]
        for fsm in pair:
            cli("fsm", "create", fsm, digests[plugin])
        for sender, receiver in (pair, pair[::-1]):
            cli("fsm", "link", sender, "peer", "--to", receiver)
        for first in range(0, ROWS, 50):
            self.write({key: f"m{key}" for key in range(first, first + 50)})
        self.write({ROWS: "anchor"})

    def call(self, method: str, **arguments: object) -> Any:
        succeeded, result = request("POST", f"{self.name}/call/{method}", arguments)
        assert succeeded, (method, arguments, result)
        return result

    def observe(self, schema: int) -> None:
        """Every write returns its plugin's schema, which places the switch among the writes."""
        is_rollback = (self.model.schema, schema) == (3, 2)
        assert is_rollback or self.model.can_upgrade(schema), "the upgrade has accepted invalid rows"
        self.model.convert(schema)

    def write(self, mails: dict[int, str], score: int = 0) -> None:
        arguments = {"ids": list(mails), "mails": list(mails.values()), "score": score}
        succeeded, result = request("POST", f"{self.name}/call/write", arguments)
        if succeeded:
            self.observe(result)
            self.model.write(mails, score)
            self.without_upgrade.write(mails, score)
        else:
            assert "anchor" in mails.values() or "twin" in mails.values(), result
            assert result["code"] == "refused", result
            self.write({})
            assert self.model.schema > 1, result

    def write_randomly(self) -> None:
        first, second = self.random.sample(range(1, ROWS), 2)
        choice = self.random.random()
        if choice < 0.4 and first in self.model.rows and second in self.model.rows:
            mails = {first: self.model.mail(second), second: self.model.mail(first)}
        else:
            mails = {first: "" if choice > 0.9 else f"m{self.random.getrandbits(64)}"}
        self.write(mails, self.random.randrange(100))

    def ping(self) -> None:
        self.call("ping", number=self.pings)
        self.pings += 1

    def check(self) -> None:
        for indexed in (False, True):
            self.model.compare(self.call("rows", indexed=indexed), indexed)
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while min(map(len, arrivals := self.call("arrivals"))) < self.pings and time.monotonic() < deadline:
            time.sleep(0.05)
        assert sorted(arrivals[0]) == arrivals[1] == list(range(self.pings)), "a timer or message is lost or repeated"

    def operate(self, route: str, body: object, load: str) -> tuple[bool, Any]:
        """Sends a request, and keeps the fsm busy until the response arrives."""
        with ThreadPoolExecutor() as pool:
            response = pool.submit(request, "POST", f"{self.name}/{route}", body)
            while not response.done():
                if load == "cancel":
                    request("DELETE", f"{self.name}/upgrade")
                    continue
                self.ping()
                if load == "pings":
                    continue
                self.write_randomly()
                if request("GET", f"{self.name}/upgrade")[1].get("pending"):
                    coverage["writes during a conversion"] += 1
                    # Row 0 is converted first, so only the tracking of writes can find these.
                    if load == "duplicate":
                        self.write({-1: "twin", 0: "twin"})
                    elif load == "null":
                        self.write({0: "m0"}, -1)
            return response.result()

    def upgrade(self, plugin: Plugin, load: str = "writes") -> bool:
        print(f"{self.name}: {self.plugin} to {plugin} with {load}", flush=True)
        self.without_upgrade, was_valid = deepcopy(self.model), self.model.can_upgrade(plugin[1])
        succeeded, result = self.operate("upgrade", {"plugin": self.digests[plugin]}, load)
        if succeeded:
            assert was_valid, "an invalid upgrade was accepted"
            self.previous, self.plugin = self.plugin, plugin
        elif load == "cancel":
            assert "cancel" in str(result), result
        else:
            assert not self.model.can_upgrade(plugin[1]), result
            assert "users" in str(result), result
        coverage[f"{'upgraded' if succeeded else 'aborted'} with {load}"] += 1
        self.write({})
        assert self.model.schema == self.plugin[1]
        self.check()
        return succeeded

    def roll_back(self, way: str) -> None:
        print(f"{self.name}: rollback by {way}", flush=True)
        body = {"way": way, "accept_losses": True}
        if way == "replay" or (self.previous[1], self.plugin[1]) == (1, 2):
            succeeded, result = request("POST", f"{self.name}/rollback", body)
            self.model = deepcopy(self.without_upgrade)
        else:
            succeeded, result = self.operate("rollback", body, "writes")
            self.model.convert(self.previous[1])
        assert succeeded, result
        coverage[f"rollback by {way}"] += 1
        self.plugin = self.previous
        self.check()


def detour(subject: Subject, kind: str, language: str) -> None:
    """Tries the next schema, and ends in the schema in which it began."""
    schema = subject.plugin[1]
    target = (language, schema + 1)
    if kind == "cancel":
        for _ in range(MAX_CANCEL_ATTEMPTS):
            if not subject.upgrade(target, "cancel"):
                break
            subject.roll_back("code")
    elif kind == "code":
        # After a higher version, the first write prevents a code rollback.
        subject.upgrade(target, "pings" if schema == 1 else "writes")
        if schema > 1:
            subject.write_randomly()
        subject.roll_back("code")
    elif kind == "replay":
        subject.upgrade(target)
        subject.write_randomly()
        subject.roll_back("replay")
    elif kind == "incompatible":
        subject.write({0: f"m{subject.pings}-0"})
        subject.upgrade((language, 3 if schema == 1 else 1))
    else:
        subject.write(*({0: "m0"}, -1) if kind == "null" else ({-1: "twin", 0: "twin"}, 0))
        subject.upgrade(target)
        subject.write({-1: "", 0: "m0"})


def play(seed: int, language: str, digests: dict[Plugin, str]) -> None:
    """Takes one language through all schemas. The detours also lead to the other languages."""
    name = f"{language}-{seed}"
    random, languages = Random(name), sorted({plugin[0] for plugin in digests})
    subject = Subject(name, (language, 1), digests)
    for schema in (1, 2):
        kinds = ["cancel", "code", "replay", "incompatible"] + (["duplicate", "null"] if schema == 1 else [])
        for kind in random.sample(kinds, len(kinds)):
            # A replay must send the same bytes, which only the same SDK guarantees.
            detour(subject, kind, language if kind == "replay" else random.choice(languages))
        # The invalid row races with the switch. Either the upgrade aborts, or the new schema handles the write.
        races = random.sample(["duplicate", "null"], 2) if schema == 1 else []
        for load in [*races, "writes"]:
            if subject.upgrade((language, schema + 1), load):
                break
            subject.write({-1: "", 0: "m0"})
        subject.write({0: "anchor"})
    for other in random.sample(languages, len(languages)):
        if other != language:
            subject.upgrade((other, 3))
    subject.check()


def main() -> None:
    projects = dict(argument.split("=") for argument in sys.argv[1:])
    digests = {
        (language, schema): cli("plugin", "add", str(build(language, Path(project), schema)))
        for language, project in projects.items()
        for schema in SCHEMAS
    }
    for seed in os.environ.get("SCHEMA_SEEDS", "1 2").split():
        for language in projects:
            play(int(seed), language, digests)
    print(dict(coverage))
    for outcome in ("writes during a conversion", "aborted with cancel"):
        assert coverage[outcome], f"the run had no case of: {outcome}"


if __name__ == "__main__":
    main()
