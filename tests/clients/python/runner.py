"""Runs test steps with the blocking client or, given `asyncio`, the asyncio client. See tests/runner.rs."""

import asyncio
import contextlib
import dataclasses
import json
import os
import sys
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor

from coracle_client import AsyncClient, Client, CoracleError

MAX_THREADS = 512
writing = threading.Lock()


def some(step, *names):
    return {name: step[name] for name in names if name in step}


def settings(step):
    return some(step, "endpoints", "token", "ca", "context") | {"timeout": step["timeout_ms"] / 1000}


def waiting(step, *names):
    return some(step, *names) | {"wait": step.get("wait_ms", 0) / 1000}


def watching(step):
    patience = {"patience": step["patience_ms"] / 1000} if "patience_ms" in step else {}
    return some(step, "after", "index") | patience | ({"prefix": step["prefixes"]} if "prefixes" in step else {})


def creating(step):
    plugin = step.get("file") or step["digest"]
    return some(step, "config", "limits", "replicas") | {"name": step["fsm"], "plugin": plugin}


def tell(step, answer):
    with writing:
        print(json.dumps({"id": step["id"], **answer}), flush=True)


def failure(error):
    if not isinstance(error, CoracleError):
        traceback.print_exception(error)
        os._exit(1)
    return {"error": type(error).__name__, "message": str(error), **vars(error)}


class Plain:
    client = watch = None

    def do(self, step):
        if step["verb"] == "connect":
            if self.client:
                self.client.close()
            self.client = Client(**settings(step))
            return {}
        fsm = self.client.fsm(step["fsm"])
        match step["verb"]:
            case "command":
                return fsm.command_at(step["method"], step.get("args"), **waiting(step, "idempotency_key"))._asdict()
            case "query":
                options = waiting(step, "consistency", "min_index")
                return fsm.query_at(step["method"], step.get("args"), **options)._asdict()
            case "apply":
                return {"value": fsm.apply(step["text"].encode(), **some(step, "idempotency_key")).decode()}
            case "create_fsm":
                return vars(self.client.create_fsm(**creating(step)))
            case "list_fsms":
                return {"fsms": [vars(it) for it in self.client.list_fsms()]}
            case "remove_fsm":
                return self.client.remove_fsm(step["fsm"]) or {}
            case "watch":
                if self.watch:
                    self.watch.close()
                self.watch = fsm.watch(*step.get("topics", []), **watching(step))
                return {}
            case "next":
                events = [dataclasses.asdict(next(self.watch)) for _ in range(step.get("skip", 0) + step["count"])]
                return {"events": events[step.get("skip", 0) :]}

    def answer(self, step):
        try:
            tell(step, self.do(step))
        except Exception as error:  # noqa: BLE001 - the suite judges whatever was raised
            tell(step, failure(error))

    def run(self):
        with ThreadPoolExecutor(MAX_THREADS) as threads:
            for line in sys.stdin:
                threads.submit(self.answer, json.loads(line))
            if self.client:
                self.client.close()


class Async:
    client = watch = None

    async def do(self, step):
        if step["verb"] == "connect":
            if self.client:
                await self.client.close()
            self.client = AsyncClient(**settings(step))
            return {}
        fsm = self.client.fsm(step["fsm"])
        match step["verb"]:
            case "command":
                options = waiting(step, "idempotency_key")
                return (await fsm.command_at(step["method"], step.get("args"), **options))._asdict()
            case "query":
                options = waiting(step, "consistency", "min_index")
                return (await fsm.query_at(step["method"], step.get("args"), **options))._asdict()
            case "apply":
                return {"value": (await fsm.apply(step["text"].encode(), **some(step, "idempotency_key"))).decode()}
            case "create_fsm":
                return vars(await self.client.create_fsm(**creating(step)))
            case "list_fsms":
                return {"fsms": [vars(it) for it in await self.client.list_fsms()]}
            case "remove_fsm":
                return await self.client.remove_fsm(step["fsm"]) or {}
            case "watch":
                if self.watch:
                    await self.watch.close()
                self.watch = await fsm.watch(*step.get("topics", []), **watching(step))
                return {}
            case "next":
                events = []
                while len(events) < step.get("skip", 0) + step["count"]:
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(step["poll_ms"] / 1000 if "poll_ms" in step else None):
                            events.append(dataclasses.asdict(await anext(self.watch)))
                return {"events": events[step.get("skip", 0) :]}

    async def answer(self, step):
        try:
            tell(step, await self.do(step))
        except Exception as error:  # noqa: BLE001 - the suite judges whatever was raised
            tell(step, failure(error))

    async def run(self):
        lines = asyncio.StreamReader(limit=1 << 24)
        await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
        async with asyncio.TaskGroup() as tasks:
            async for line in lines:
                tasks.create_task(self.answer(json.loads(line)))
            if self.client:
                await self.client.close()


if sys.argv[1:] == ["asyncio"]:
    asyncio.run(Async().run())
else:
    Plain().run()
