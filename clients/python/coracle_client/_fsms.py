"""Creates, lists and removes fsms."""

import contextlib
import hashlib
import json
import os
import re
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from ._cluster import Cluster, Flow, Response, fsm_path
from ._errors import REPEAT, BadCall, CoracleError, NotApplied, Problem, Unknown

# The timeout in seconds for uploading a plugin and creating an fsm, including compilation.
CREATE_TIMEOUT = 300.0

Plugin = bytes | str | os.PathLike[str]


@dataclass(frozen=True)
class FsmInfo:
    """Describes an fsm. `plugin` is a SHA-256 digest, and `state` is the state on the responding node."""

    name: str
    plugin: str
    # Omitted from `repr`, because the values may be secrets.
    config: dict[str, str] = field(repr=False)
    limits: dict[str, int]
    state: str


def create(
    cluster: Cluster,
    name: str,
    plugin: Plugin,
    config: Mapping[str, str] | None,
    limits: Mapping[str, int] | None,
    replicas: int | None,
    timeout: float,
) -> Flow[FsmInfo]:
    path, deadline = fsm_path(name), time.monotonic() + timeout
    digest, file = _read(plugin)
    try:
        spec = {"plugin": digest, "config": dict(config or {}), "limits": dict(limits or {})}
        body = json.dumps(spec if replicas is None else {**spec, "replicas": replicas}).encode()
    except (TypeError, ValueError) as error:
        raise BadCall(f"expected strings in config, and integers in limits and replicas: {error}", "bad-call") from None

    def put(path: str, body: bytes, kind: str, writes: bool) -> Flow[Response]:
        headers = {"Content-Type": "application/" + kind}
        return cluster.repeat(
            lambda: cluster.request(path, body, deadline, headers, method="PUT", timeout=timeout), deadline, writes
        )

    try:
        # An unreachable cluster should fail after the normal timeout, rather than the long compilation timeout.
        yield from cluster.read(path, None, min(deadline, cluster.deadline()))
    except NotApplied as error:
        if error.code != "not-found":
            raise
    try:
        response = yield from put(path, body, "json", True)
    except CoracleError as error:
        if error.code != "not-found" or file is None:
            raise
        yield from put(f"/v1/plugins/{digest}", file, "wasm", False)
        response = yield from put(path, body, "json", True)
    return _infos(response)[0]


def listed(cluster: Cluster) -> Flow[list[FsmInfo]]:
    return _infos((yield from cluster.read("/v1/fsms", None, cluster.deadline())), "fsms")


def remove(cluster: Cluster, name: str) -> Flow[None]:
    path, deadline = fsm_path(name), cluster.deadline()
    try:
        response = yield from cluster.repeat(
            lambda: cluster.request(path, None, deadline, method="DELETE"), deadline, True
        )
    except Unknown as error:
        # "not-found" means that an earlier attempt removed the fsm, and its response was lost.
        if error.code != "not-found":
            raise
        return
    # A proxy may send its own page with status 200. The tenant is not compared, because it may be implied.
    with contextlib.suppress(ValueError, KeyError, TypeError, RecursionError):
        if str(json.loads(response.body)["name"]).rpartition("/")[2] == name.rpartition("/")[2]:
            return
    raise Problem("bad-reply", f"the response is not from a Coracle node: {response.body[:80]!r}").error(True, REPEAT)


def _read(plugin: Plugin) -> tuple[str, bytes | None]:
    """Returns the plugin's digest and its bytes. The bytes are None if only a digest was given."""
    if isinstance(plugin, str) and re.fullmatch(r"[0-9a-f]{64}", plugin):
        return plugin, None
    try:
        file = Path(plugin).read_bytes() if isinstance(plugin, (str, os.PathLike)) else bytes(memoryview(plugin))
    except (OSError, TypeError, ValueError) as error:
        raise BadCall(
            f"cannot read the plugin: {error}; expected a path, bytes or a SHA-256 digest", "bad-call"
        ) from None
    return hashlib.sha256(file).hexdigest(), file


def _infos(response: Response, member: str | None = None) -> list[FsmInfo]:
    try:
        document: Any = json.loads(response.body)
        fsms = document[member] if member else [document]
        return [FsmInfo(fsm["name"], fsm["plugin"], fsm["config"], fsm["limits"], fsm["state"]) for fsm in fsms]
    except (ValueError, KeyError, TypeError, RecursionError):
        raise CoracleError(f"the response is not from a Coracle node: {response.body[:80]!r}", "bad-reply") from None
