"""Prints the calls a second of one process, with asyncio.

    calls.py coracle|etcd IN_FLIGHT SECONDS ENDPOINT
"""

import asyncio
import os
import sys
import time
from collections.abc import Awaitable, Callable
from importlib import import_module

VALUE = "x" * 128


async def rate(put: Callable[[str], Awaitable[object]], in_flight: int, seconds: float) -> float:
    await put("first")
    made, began = 0, time.monotonic()

    async def call() -> None:
        nonlocal made
        while time.monotonic() - began < seconds:
            made += 1
            await put(f"k{made % 10_000:04}")

    await asyncio.gather(*(call() for _ in range(in_flight)))
    return made / (time.monotonic() - began)


async def main(system: str, in_flight: int, seconds: float, endpoint: str) -> float:
    # Each run loads only the library that it measures.
    if system == "coracle":
        async with import_module("coracle_client").AsyncClient([endpoint]) as ours:
            fsm = ours.fsm(os.environ["FSM"])
            return await rate(lambda key: fsm.command("put", {"key": key, "value": VALUE}), in_flight, seconds)
    host, port = endpoint.removeprefix("http://").split(":")
    async with import_module("aetcd").Client(host, int(port)) as etcd:
        return await rate(lambda key: etcd.put(key.encode(), VALUE.encode()), in_flight, seconds)


print(asyncio.run(main(sys.argv[1], int(sys.argv[2]), float(sys.argv[3]), sys.argv[4])))
