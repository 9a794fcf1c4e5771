"""What only Python has, on the fsm `probe`. It takes the token and the first node's address. See tests/habits.rs."""

import asyncio
import gc
import os
import signal
import sys
import time
import traceback
import unittest
from urllib.request import ProxyHandler, Request, build_opener

from coracle_client import AsyncClient, Client, NotApplied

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


class Habits(unittest.TestCase):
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
