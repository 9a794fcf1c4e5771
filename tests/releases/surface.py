#!/usr/bin/env python3
"""Writes what a release offers into its folder here, by asking its binary.

Usage: surface.py COMMIT BINARY KV_WASM PORT

It runs three nodes on the six ports from PORT on, on loopback.
"""

import hashlib
import http.client
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent

# No help page shows it.
HIDDEN = "start: --trace-events VALUE"

# Words in a path that the router takes for a parameter.
WORDS = {
    "{action}": ["transfer", "step-down", "campaign", "forget", "verify"],
    "{operation}": ["promote", "demote", "replace", "address", "priority"],
}

# Settings that a node shows only if they are set; all limits get the same value.
OPTIONAL = {"tls.ca_key": '"ca.key"', "tls.names": '["db.example"]'}
OPTIONAL_AT_TOP = {"zone": '"a"', "allowed_origins": '["https://app.example"]'}
LIMIT = "1048576"

FLAG = re.compile(r"^  (?:(-\w), |    )(--[a-z-]+)(?:\[=<\S+>\])?( <\S+>)?(?:\.\.\.)?(?:  |$)", re.MULTILINE)


def git(*arguments: str) -> bytes:
    return subprocess.check_output(["git", *arguments], cwd=HERE.parent.parent)


def help_pages(binary: str, words: list[str]) -> Iterator[tuple[list[str], str]]:
    page = subprocess.check_output([binary, *words, "--help"], text=True)
    yield words, page
    listed = "".join(re.findall(r"^(?:Commands|For .*):\n((?:  .*\n)+)", page, re.MULTILINE))
    for name in re.findall(r"^  ([a-z-]+)", listed, re.MULTILINE):
        if name != "help":
            yield from help_pages(binary, [*words, name])


def offered(page: str) -> list[str]:
    """The flags and the environment variables of one help page."""
    found = []
    for short, long, value in FLAG.findall(page):
        found += [flag + (" VALUE" if value else "") for flag in (short, long) if flag]
    return found + sorted(set(re.findall(r"CORACLE_[A-Z_]+", page)))


def commands(pages: list[tuple[list[str], str]]) -> list[str]:
    """Lists the commands and their options. Global options appear once, without a command."""
    everywhere = offered(pages[0][1])
    lines = [f": {it}" for it in everywhere]
    for words, page in pages[1:]:
        name = " ".join(words)
        lines += [f"{name}:"] + [f"{name}: {it}" for it in offered(page) if it not in everywhere]
    return [*lines, HIDDEN]


def examples(pages: list[tuple[list[str], str]]) -> list[str]:
    lines = (line for _, page in pages for line in page.splitlines())
    shown = (line for line in lines if re.match(r"  (\S+=\S+ )?coracle ", line))
    return sorted({"$ " + line.strip().partition("   ")[0] for line in shown})


@dataclass
class Node:
    port: int
    token: str

    def ask(self, method: str, path: str, body: bytes = b"") -> tuple[int, str, str]:
        """The status, the header Allow and the body."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=120)
        connection.request(method, path, body, {"Authorization": f"Bearer {self.token}"})
        answer = connection.getresponse()
        return answer.status, answer.getheader("allow", ""), answer.read().decode()

    def ok(self, method: str, path: str, body: bytes = b"") -> str:
        status, _, text = self.ask(method, path, body)
        if status != 200:
            sys.exit(f"{method} {path}: {status} {text}")
        return text

    def wait(self) -> None:
        for _ in range(300):
            try:
                if self.ask("GET", "/readyz")[0] == 200:
                    return
            except ConnectionError:
                pass
            time.sleep(0.1)
        sys.exit("the node is not ready")


def routes(node: Node, commit: str) -> list[str]:
    """Takes candidate paths from the source, and asks the node which methods each supports."""
    quoted = git("grep", "-hoE", '"/[a-z0-9./{}-]+"', commit, "--", "host/*src/api/*", ":!*tests*")
    lines = set()
    # Omit format strings, and the paths of unit tests.
    for path in {it for it in quoted.decode().replace('"', "").split() if not re.search(r"\{(rest)?\}|/kv/", it)}:
        allowed = node.ask("OPTIONS", re.sub(r"\{\w+\}", "x", path))[1].split(",")
        last = path.rpartition("/")[2]
        for word in WORDS.get(last, [last]):
            whole = path.removesuffix(last) + word
            lines |= {f"{whole} {method}" for method in allowed if method not in ("", "HEAD")}
    return sorted(lines)


def fields(node: Node) -> list[str]:
    """Lists the body fields in the OpenAPI document."""
    schemas = json.loads(node.ok("GET", "/openapi.json"))["components"]["schemas"]
    return [f"{name}.{it}" for name, schema in schemas.items() for it in schema.get("properties", {})]


def metrics(nodes: list[Node], wasm: bytes) -> list[str]:
    """Lists each metric's name, type and labels. Some metrics exist only on a leader."""
    node = nodes[0]
    digest = hashlib.sha256(wasm).hexdigest()
    node.ok("PUT", f"/v1/plugins/{digest}", wasm)
    node.ok("PUT", "/v1/fsms/kv", json.dumps({"plugin": digest}).encode())
    node.ok("POST", "/v1/fsms/kv/apply", b"put a 1")
    node.ok("POST", "/v1/fsms/kv/query", b"get a")
    node.ok("POST", "/v1/fsms/kv/snapshot")
    text = "".join(it.ok("GET", "/metrics") for it in nodes)
    lines = []
    for name, kind in set(re.findall(r"^# TYPE (\S+) (\S+)$", text, re.MULTILINE)):
        sample = re.search(rf"^{name}(?:_total|_count)?\{{(.*)\}} ", text, re.MULTILINE)
        labels = re.findall(r'(\w+)="', sample[1]) if sample else []
        lines.append(" ".join([name, kind, *labels]))
    return sorted(lines)


def settings(node: Node, start: list[str], config: Path) -> list[str]:
    """Lists each setting with a valid value (`own` if it differs per node), and whether it can change at run time."""
    lines = {}
    for it in json.loads(node.ok("GET", "/v1/config"))["settings"]:
        value = "own" if it["origin"] == "file" else json.dumps(it["value"])
        lines[it["key"]] = value + (" hot" if it["hot"] else "")
    lines |= OPTIONAL_AT_TOP
    # A node that refuses a name says which ones it knows.
    wrong = config.with_name("wrong.toml")
    for section in ("tls", "fsm", "ceilings"):
        text = config.read_text()
        head = f"[{section}]\n"
        wrong.write_text((text if head in text else text + head).replace(head, head + "zzz = 1\n"))
        said = subprocess.run([*start, wrong], capture_output=True, text=True, check=False).stderr
        known = re.search(r"zzz`?[,;] (?:expected one of|there are) (.*)", said)
        for name in re.findall(r"\w+", known[1]) if known else []:
            key = f"{section}.{name}"
            if section != "tls" or key in OPTIONAL:
                lines[key] = OPTIONAL.get(key, LIMIT)
    return sorted(f"{key} {value}" for key, value in lines.items())


def golden(commit: str) -> list[str]:
    """Lists checksums in the format of sha256sum."""
    paths = git("ls-tree", "-r", "--name-only", commit).decode().splitlines()
    kept = (it for it in paths if re.search(r"(?<!^tests)/golden/|/contract-[0-9.]+/", it))
    return [f"{hashlib.sha256(git('show', f'{commit}:{it}')).hexdigest()}  {it}" for it in kept]


def main(commit: str, binary: str, wasm: str, port: str) -> None:
    def write(name: str, lines: list[str]) -> None:
        (HERE / commit / name).write_text("".join(f"{line}\n" for line in lines))

    pages = list(help_pages(binary, []))
    write("commands.txt", commands(pages))
    write("examples.txt", examples(pages))
    write("golden.sha256", golden(commit))
    with tempfile.TemporaryDirectory() as folder:
        os.environ["CORACLE_CONTEXTS"] = f"{folder}/contexts.toml"
        cluster = Path(folder, "cluster")
        init = [binary, "init", "--base-port", port]
        subprocess.run([*init, cluster], check=True, capture_output=True)
        start = [binary, "start"]
        configs = sorted(cluster.glob("n?/coracle.toml"))
        token = (cluster / "admin.token").read_text().strip()
        nodes = [Node(int(port) + offset, token) for offset in (1, 3, 5)]
        processes = [subprocess.Popen([*start, it], stderr=subprocess.DEVNULL) for it in configs]
        try:
            for node in nodes:
                node.wait()
            write("metrics.txt", metrics(nodes, Path(wasm).read_bytes()))
            write("routes.txt", routes(nodes[0], commit))
            write("fields.txt", fields(nodes[0]))
            write("settings.txt", settings(nodes[0], start, configs[0]))
        finally:
            for process in processes:
                process.kill()
                process.wait()


if __name__ == "__main__":
    if len(sys.argv) != 5:
        sys.exit(__doc__)
    main(*sys.argv[1:])
