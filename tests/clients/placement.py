"""Tests which of three mock nodes gets a call. The arguments are a runner's command. See tests/placement.rs."""

import json
import os
import signal
import struct
import subprocess
import sys
import threading
import time
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

TIMEOUT = 60


class Node(BaseHTTPRequestHandler):
    """Each result is the id of the node that was asked."""

    def do_GET(self):
        test, node = self.server.test, self.server.node
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        what = self.path.partition("?")[0].rpartition("/")[2]
        test.asked.append((node, what))
        if node == test.broken:
            return
        status, said = self.answer(test, node, what, body)
        said = said if isinstance(said, bytes) else json.dumps(said).encode()
        self.send_response_only(status)
        headers = {"Coracle-Index": 1, "Coracle-Session": "s", "Content-Length": len(said)}
        if "packed" not in self.headers.get("Content-Type", ""):
            headers["Coracle-Leader"] = test.leader
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(said)

    do_POST = do_PUT = do_GET

    def answer(self, test, node, what, body):
        problem = {"title": "no", "detail": "no", "outcome": "not_applied", "retryable": False}
        match what:
            case "members" if test.is_scoped:
                return 403, problem | {"type": "urn:coracle:problem:forbidden"}
            case "members":
                members = [{"node": at, "http": url, "quic": "127.0.0.1:0"} for at, url in enumerate(test.urls, 1)]
                return 200, {"view": node, "members": members}
            case "whoami":
                return 200, {"node": node}
            case "later" if not test.nodes_asked("wait"):
                return 422, problem | {"type": "urn:coracle:problem:not-yet", "reply": "topic", "index": 1}
            case "wait":
                return 200, {"woken": True}
            case "watch":
                return 200, b"id: 1\nevent: heartbeat\ndata: {}\n\n"
            case "apply" if "Coracle-Session" in self.headers:
                frame = struct.pack("<BQ17xIBQI", 3, test.leader, 1, 0, 1, 1) + b"%d" % node
                return 200, struct.pack("<II", len(frame), 0) + frame
            case "kv":
                test.created = body
                return 200, {"name": "kv", "plugin": "", "config": {}, "limits": {}, "state": "running"}
        return 200, node


class Placement(unittest.TestCase):
    def setUp(self):
        signal.alarm(5 * TIMEOUT)
        self.leader, self.broken, self.is_scoped, self.asked, self.urls = 2, None, False, [], []
        for node in 1, 2, 3:
            server = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), Node))
            server.test, server.node = self, node
            threading.Thread(target=server.serve_forever, args=[0.05]).start()
            self.addCleanup(server.shutdown)
            self.urls.append(f"http://127.0.0.1:{server.server_port}")
        env, pipe = os.environ | {"CORACLE_CONTEXTS": os.devnull}, subprocess.PIPE
        self.runner = self.enterContext(subprocess.Popen(sys.argv[1:], stdin=pipe, stdout=pipe, text=True, env=env))

    def do(self, verb, **step):
        step = {"id": 1, "verb": verb, "fsm": "kv", "method": "who"} | step
        print(json.dumps(step), file=self.runner.stdin, flush=True)
        answer = json.loads(self.runner.stdout.readline())
        self.assertNotIn("error", answer)
        return answer.get("value")

    def connect(self, count):
        self.do("connect", endpoints=self.urls[:count], token="token", timeout_ms=1000 * TIMEOUT)

    def nodes_asked(self, what):
        return [node for node, it in self.asked if it == what]

    def until(self, holds):
        deadline = time.monotonic() + TIMEOUT
        while not holds():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)

    def test_all_calls_go_where_commands_have_found_the_leader(self):
        self.connect(1)
        self.until(lambda: self.do("command") == 2)
        self.assertEqual(self.do("query", method="later", wait_ms=1000 * TIMEOUT), 2)
        self.assertEqual(self.do("command", idempotency_key="k"), 2)
        self.assertEqual(self.do("query", consistency="stale"), 1)
        self.assertEqual(self.do("query", fsm="other"), 1)
        self.do("watch")
        self.assertEqual(self.nodes_asked("wait") + self.nodes_asked("watch"), [2, 2])

    def test_a_token_for_one_fsm_follows_the_leader_until_it_fails(self):
        self.is_scoped = True
        self.connect(3)
        self.until(lambda: self.do("query") == 2)
        self.leader = 3
        self.until(lambda: self.do("command", idempotency_key="k") == 3)
        self.leader = 2
        self.until(lambda: self.do("command") == 2)
        self.broken, self.asked = 2, []
        self.assertEqual([self.do("query") for _ in range(3)], [1, 1, 1])
        self.assertEqual(self.nodes_asked("who"), [2, 1, 1, 1])

    def test_no_query_is_spent_on_a_leader_that_has_never_answered(self):
        self.broken = 2
        self.connect(1)
        self.until(lambda: self.do("query") and 2 in self.nodes_asked("whoami"))
        self.do("query")
        self.assertEqual(set(self.nodes_asked("who")), {1})

    def test_replicas_are_sent_only_if_they_are_given(self):
        self.connect(1)
        self.do("create_fsm", digest="0" * 64)
        self.assertNotIn("replicas", json.loads(self.created))
        self.do("create_fsm", digest="0" * 64, replicas=3)
        self.assertEqual(json.loads(self.created).get("replicas"), 3)


unittest.main(argv=sys.argv[:1])
