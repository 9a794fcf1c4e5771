"""Batches of queries, against a simulated node. See tests/habits.rs."""

import asyncio
import contextlib
import json
import signal
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest.mock import patch

from coracle_client import AsyncClient, Client, Refused

PATIENCE = 60
BATCH = 16


def problem(code, retryable=False):
    return {"type": code, "detail": code, "reply": "no", "outcome": "not_applied", "retryable": retryable}


class Handler(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def respond(self, status, *lines):
        with contextlib.suppress(OSError):
            self.send_response(status)
            self.send_header("Coracle-Index", 7)
            self.send_header("Content-Length", len(body := "\n".join(map(json.dumps, lines)).encode()))
            self.end_headers()
            self.wfile.write(body)

    def do_GET(self):
        self.respond(403, problem("forbidden"))

    def do_POST(self):
        node, body = self.server, self.rfile.read(int(self.headers["Content-Length"])).decode()
        if self.path.endswith("/queries"):
            calls = [line.partition(" ")[2] for line in body.split("\n")]
            node.batches.append((self.headers["Coracle-Consistency"], len(calls)))
            lines = [{"line": at + 1, "index": 7, "reply": call} for at, call in enumerate(calls)]
            return self.respond(*node.answer(lines))
        if self.path.endswith("/slow"):
            node.hang()
        else:
            node.singles.append(json.loads(body)["n"])
        self.respond(200, json.loads(body))


class Node(ThreadingHTTPServer):
    """Answers each query with its arguments."""

    request_queue_size = 128

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"http://127.0.0.1:{self.server_port}"
        self.batches, self.singles = [], []
        self.hanging, self.released = threading.Semaphore(0), threading.Event()
        self.answer = lambda lines: (200, *lines)
        threading.Thread(target=self.serve_forever, args=[0.01]).start()

    def hang(self):
        self.hanging.release()
        self.released.wait()

    def __exit__(self, *_):
        self.released.set()
        self.shutdown()
        self.server_close()


class Tasks(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        self.node = self.enterContext(Node())
        client = await self.enterAsyncContext(AsyncClient(self.node.address, token="test", timeout=PATIENCE))
        self.fsm = client.fsm("probe")
        for _ in range(2):
            self.addCleanup(asyncio.create_task(self.fsm.query("slow")).cancel)
            await asyncio.to_thread(self.node.hanging.acquire)

    async def ask(self, count, **options):
        answers = await asyncio.gather(*(self.fsm.query("echo", {"n": n}, **options) for n in range(count)))
        self.assertEqual(answers, [{"n": n} for n in range(count)])

    async def test_batches_are_limited_and_do_not_wait_for_slow_queries(self):
        await self.ask(2 * BATCH + 3)
        self.assertEqual((sorted(size for _, size in self.node.batches), self.node.singles), ([3, BATCH, BATCH], []))

    async def test_a_batch_has_one_consistency_and_no_minimum_index_or_large_query(self):
        large = self.fsm.query("echo", {"n": "x" * 20_000})
        await asyncio.gather(self.ask(3), self.ask(6, consistency="stale"), self.ask(2, min_index=1), large)
        self.assertEqual(sorted(self.node.batches), [("linearizable", 3), ("stale", 4)])

    async def test_each_query_has_its_own_outcome(self):
        problems = {"line": 2, "problem": problem("refused")}, {"line": 3, "problem": problem("busy", retryable=True)}
        self.node.answer = lambda lines: (200, lines[0], *problems)
        calls = [self.fsm.query_at("echo", {"n": n}) for n in range(3)]
        answered, refused, retried = await asyncio.gather(*calls, return_exceptions=True)
        self.assertEqual((answered, type(refused), retried.value), (({"n": 0}, 7), Refused, {"n": 2}))

    async def test_the_rest_of_a_batch_is_batched_again(self):
        self.node.answer = lambda lines: (200, *lines[:10], {"answered": 10, "done": False})
        await self.ask(BATCH)
        self.assertEqual(([size for _, size in self.node.batches], self.node.singles), ([BATCH, 6], []))

    async def test_the_rest_of_a_slow_or_garbled_batch_is_sent_singly(self):
        self.node.answer = lambda lines: (200, *lines[:4], lines[5])
        await self.ask(6)
        self.assertEqual(sorted(self.node.singles), [4, 5])

    async def test_a_node_without_the_route_gets_single_queries(self):
        self.node.answer = lambda _: (404, problem("not-found"))
        with patch("coracle_client._queries.FAILURE_PAUSE", PATIENCE):
            await self.ask(3)
            await self.ask(3)
        self.assertEqual((len(self.node.batches), len(self.node.singles)), (1, 6))

    async def test_cancelling_the_first_caller_does_not_affect_the_others(self):
        self.node.answer = lambda lines: self.node.hang() or (200, *lines)
        first, second = (asyncio.create_task(self.fsm.query("echo", {"n": n})) for n in range(2))
        self.assertTrue(await asyncio.to_thread(self.node.hanging.acquire, timeout=PATIENCE))
        first.cancel()
        self.assertEqual((await second, self.node.singles), ({"n": 1}, [1]))


class Threads(unittest.TestCase):
    @patch("coracle_client._queries.MAX_DELAY", 0.2)
    def test_only_concurrent_queries_are_batched(self):
        pool, node = self.enterContext(ThreadPoolExecutor(BATCH + 2)), self.enterContext(Node())
        fsm = self.enterContext(Client(node.address, token="test", timeout=PATIENCE)).fsm("probe")
        self.assertEqual(([fsm.query("echo", {"n": n})["n"] for n in range(3)], node.batches), ([0, 1, 2], []))
        for _ in range(2):
            pool.submit(fsm.query, "slow")
            node.hanging.acquire()
        self.assertEqual([*pool.map(lambda n: fsm.query("echo", {"n": n})["n"], range(64))], [*range(64)])
        self.assertGreater(max(size for _, size in node.batches), 1)


signal.alarm(10 * PATIENCE)
unittest.main()
