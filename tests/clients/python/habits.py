"""Tests Python-specific behaviour on the fsm `probe`, given a token and a node's address. See tests/habits.rs."""

import asyncio
import contextlib
import gc
import os
import pickle
import signal
import socket
import sys
import time
import traceback
import unittest
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from urllib.request import ProxyHandler, Request, build_opener
from uuid import UUID

from coracle_client import (
    AsyncClient,
    BadCall,
    Client,
    NotApplied,
    NotYet,
    Unknown,
    _calls,
)

TOKEN, NODE = sys.argv[1:3]
PATIENCE = 60


def forked(work):
    """Gives a function that waits for the process, and says whether it has succeeded."""
    if child := os.fork():
        return lambda: os.waitpid(child, 0)[1] == 0
    signal.alarm(PATIENCE)
    try:
        work()
        os._exit(0)
    finally:
        traceback.print_exc()
        os._exit(1)


def watchers():
    request = Request(NODE + "/metrics", headers={"Authorization": "Bearer " + TOKEN})
    with build_opener(ProxyHandler({})).open(request) as metrics:
        return sum(int(it.split()[-1]) for it in metrics if b"watchers " in it and not it.startswith(b"#"))


class Size(Enum):
    SMALL = "s"


@dataclass(slots=True)
class Emitted:
    topic: str
    data: object


class Countries:
    """Like a `RootModel` of pydantic."""

    def model_dump(self):
        return ["de", "fr"]


class Habits(unittest.TestCase):
    def test_the_usual_types_are_arguments(self):
        identity = "12345678-1234-5678-1234-567812345678"
        pairs = [
            (Decimal("0.10000000000000000000001"), "0.10000000000000000000001"),
            (UUID(identity), identity),
            (datetime(2030, 1, 2, 3, 4, 5, 6, UTC), "2030-01-02T03:04:05.000006+00:00"),
            ([date(2030, 1, 2), timedelta(seconds=-1.5), timedelta(minutes=10)], ["2030-01-02", "-1.5", "600"]),
            ({UUID(identity): Size.SMALL, Size.SMALL: b"\xff", 7: None}, {identity: "s", "s": "/w==", "7": None}),
            ((set("hgfedcba"), frozenset([None, 1])), [list("abcdefgh"), [1, None]]),
            (Emitted("inner", {Decimal(1)}), {"topic": "inner", "data": ["1"]}),
            (Countries(), ["de", "fr"]),
        ]
        with Client(timeout=PATIENCE) as client, client.fsm("probe").watch("echo") as watch:
            for given, seen in pairs:
                client.fsm("probe").command("emit", Emitted("echo", given))
                self.assertEqual(next(watch).data, seen)
            for wrong in Decimal("NaN"), object(), Emitted, {Size.SMALL: 1, "s": 2}:
                self.assertRaises(BadCall, client.fsm("probe").command, "emit", Emitted("echo", wrong))

    def test_only_a_number_that_a_float_would_alter_is_a_decimal(self):
        floats = ["0.1", "1e300", "2.50", "0.30000000000000004", "0.10000000000000001"]
        decimals = ["0.1234567890123456789", "9007199254740993.0", "1e400", "1e-400"]
        read = _calls.value(f"[{','.join(floats + decimals)}]".encode(), 0)
        self.assertEqual(list(map(repr, read)), list(map(repr, [*map(float, floats), *map(Decimal, decimals)])))

    def test_half_a_surrogate_pair_is_sent_as_it_came_and_is_no_topic(self):
        text = rb'{"a":"\ud83d"}'
        self.assertEqual(_calls.command("put", _calls.value(text, 0)), b"put " + text)
        with Client() as client:
            self.assertRaises(BadCall, client.fsm("probe").watch, "\ud83d")

    def test_a_client_that_is_in_use_can_be_given_to_another_process(self):
        with Client(timeout=PATIENCE) as client:
            total = client.fsm("probe").command("add", {"n": 1})
            with pickle.loads(pickle.dumps(client)) as copy:
                self.assertEqual(copy.fsm("probe").command("add", {"n": 1}), total + 1)

    def test_forked_processes_get_their_own_answers_and_take_no_events_away(self):
        with Client(timeout=PATIENCE) as client, client.fsm("probe").watch("total") as watch:
            probe = client.fsm("probe")
            total = probe.command("add", {"n": 0})
            self.assertEqual(next(watch).data, total)

            def work():
                for _ in range(20):
                    probe.command("add", {"n": 1})
                self.assertEqual([next(watch).data - total for _ in range(60)], list(range(1, 61)))

            children = [forked(work), forked(work)]
            work()
            self.assertEqual([it() for it in children], [True, True])

    def test_an_async_client_outlasts_its_loop_and_its_process(self):
        client = AsyncClient(timeout=PATIENCE)

        def add():
            return asyncio.run(client.fsm("probe").command("add", {"n": 1}))

        first = add()
        self.assertTrue(forked(add)())
        self.assertEqual(add(), first + 2)

    def test_a_loop_that_is_left_gives_up_its_place_on_the_node(self):
        async def leave():
            async with AsyncClient(NODE, timeout=PATIENCE) as client:
                probe = client.fsm("probe")
                index = (await probe.command_at("add", {"n": 0})).index
                async for _ in probe.watch("total", index=index - 1):
                    self.assertGreater(watchers(), 0)
                    break
                gc.collect()
                deadline = time.monotonic() + PATIENCE
                while await asyncio.to_thread(watchers):
                    self.assertLess(time.monotonic(), deadline)
                    await asyncio.sleep(0.05)

        asyncio.run(leave())

    def test_cancelled_commands_give_no_other_their_answer(self):
        async def cancel():
            async with AsyncClient(timeout=PATIENCE) as client:
                probe, answers = client.fsm("probe"), []
                for turns in range(20):
                    calls = [asyncio.create_task(probe.command("add", {"n": 1})) for _ in range(20)]
                    for _ in range(turns):
                        await asyncio.sleep(0)
                    for call in calls[::2]:
                        call.cancel()
                    answers += await asyncio.gather(*calls[1::2])
                self.assertEqual(answers, sorted(set(answers)))
                self.assertEqual(answers[-1], (await probe.query("state"))["total"])

        asyncio.run(cancel())

    def test_concurrent_queries_see_earlier_writes_and_have_their_own_errors(self):
        async def ask(probe, key):
            value = f'{key}\n"\xf6\u2028'
            written = await probe.command_at("put", {"key": key, "value": value})
            read = await probe.query_at("get", {"key": key})
            self.assertEqual((read.value, read.index >= written.index), (value, True))
            with self.assertRaises(NotYet) as raised:
                await probe.query("reached", {"total": 1 << 30})
            self.assertEqual((raised.exception.topic, raised.exception.index >= written.index), ("total", True))
            for method in "add", "absent":
                with self.assertRaises(BadCall):
                    await probe.query(method, {"n": 1})

        async def ask_all():
            async with AsyncClient(timeout=PATIENCE) as client:
                await asyncio.gather(*(ask(client.fsm("probe"), f"batched {n}") for n in range(40)))

        asyncio.run(ask_all())

    def test_callers_with_less_time_than_an_attempt_leave_a_silent_node(self):
        async def ask(silent):
            async with AsyncClient([silent, NODE], token=TOKEN, timeout=PATIENCE) as client, asyncio.timeout(PATIENCE):
                while True:
                    with contextlib.suppress(TimeoutError):
                        return await asyncio.wait_for(client.fsm("probe").query("state"), 0.5)

        with socket.create_server(("127.0.0.1", 0)) as silent:
            asyncio.run(ask(f"http://127.0.0.1:{silent.getsockname()[1]}"))

    def test_an_empty_or_malformed_selection_is_refused(self) -> None:
        with Client() as client:
            for topics, prefix in ((), []), ((), ()), ((), None), ([None], ...), ([["total"]], ...):
                with self.assertRaises(BadCall):
                    client.fsm("probe").watch(*topics, prefix=prefix)

    def test_a_watch_that_is_not_awaited_has_the_events_of_later_commands(self) -> None:
        async def first_event(key: str | None) -> object:
            async with AsyncClient(timeout=PATIENCE) as watcher, AsyncClient(timeout=PATIENCE) as writer:
                probe = writer.fsm("probe")
                # With its session open, the writer would be faster than the watcher.
                await probe.command("add", {"n": 0})
                watch = watcher.fsm("probe").watch("early")
                await probe.command("emit", Emitted("early", "first"), idempotency_key=key)
                await watch
                await probe.command("emit", Emitted("early", "second"))
                return (await anext(watch)).data

        for key in None, "early":
            self.assertEqual(asyncio.run(first_event(key)), "first")
        self.assertRaises(BadCall, AsyncClient().fsm("probe").watch)

    def test_tasks_share_the_events_of_a_watch(self):
        async def share():
            async with AsyncClient(timeout=PATIENCE) as client, client.fsm("probe").watch("shared") as watch:
                readers = [asyncio.ensure_future(anext(watch, None)) for _ in range(5)]
                for number in range(3):
                    await client.fsm("probe").command("emit", Emitted("shared", number))
                ended = asyncio.as_completed(readers)
                self.assertEqual({(await next(ended)).data for _ in range(3)}, {0, 1, 2})
                await watch.close()
                self.assertEqual([await it for it in ended], [None, None])

        asyncio.run(share())

    def test_an_event_that_came_just_before_its_stream_broke_is_read(self):
        async def read():
            begun, broken = asyncio.Event(), asyncio.Event()
            event = b'id: b\ndata: {"topic":"t","data":7,"index":1,"time_ms":1,"cursor":"b"}\n\n'

            async def node(reader, writer):
                if b"/watch" not in await reader.readuntil(b"\r\n\r\n") or broken.is_set():
                    writer.write(b"HTTP/1.1 403 x\r\ncontent-length: 0\r\nconnection: close\r\n\r\n")
                else:
                    writer.write(b"HTTP/1.1 200 x\r\ntransfer-encoding: chunked\r\n\r\n7\r\nid: a\n\n\r\n")
                    await begun.wait()
                    writer.write(b"%x\r\n%b\r\n" % (len(event), event))
                    writer.write_eof()
                    await reader.read()
                    broken.set()
                writer.close()

            server = await asyncio.start_server(node, "127.0.0.1", 0)
            address = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
            async with server, AsyncClient(address, token=TOKEN) as client, client.fsm("probe").watch() as watch:
                begun.set()
                await broken.wait()
                self.assertEqual((await anext(watch)).data, 7)

        asyncio.run(asyncio.wait_for(read(), PATIENCE))

    def test_a_change_whose_node_dies_before_it_answers_is_unknown(self) -> None:
        async def change(method: bytes) -> None:
            async def node(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
                if (await reader.readuntil(b"\r\n\r\n")).startswith(method):
                    server.close()
                else:
                    writer.write(b"HTTP/1.1 200 x\r\ncontent-length: 0\r\nconnection: close\r\n\r\n")
                writer.close()

            server = await asyncio.start_server(node, "127.0.0.1", 0)
            address = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
            async with AsyncClient(address, token=TOKEN, timeout=3) as client:
                # On a busy machine the time may be up before the request has left.
                while server.is_serving():
                    with self.assertRaises((NotApplied, Unknown)) as raised:
                        if method == b"PUT":
                            await client.create_fsm("room", "0" * 64, timeout=3)
                        else:
                            await client.remove_fsm("room")
            self.assertIsInstance(raised.exception, Unknown)

        for method in b"PUT", b"DELETE":
            with self.subTest(method):
                asyncio.run(asyncio.wait_for(change(method), PATIENCE))

    def test_a_report_of_an_error_with_its_variables_has_no_token(self):
        with Client(token=TOKEN, timeout=PATIENCE) as client:
            self.assertNotIn(TOKEN, repr(client._cluster.settings))
            self.assertNotIn(TOKEN, repr(client._cluster.request("/", None, 0)))

    def test_arguments_that_hold_themselves_are_not_sent(self):
        arguments = {}
        arguments["n"] = arguments
        with Client() as client, self.assertRaises(NotApplied):
            client.fsm("probe").command("add", arguments)


# A process that waits for what another has failed to do must end too.
signal.alarm(10 * PATIENCE)
unittest.main(argv=sys.argv[:1])
