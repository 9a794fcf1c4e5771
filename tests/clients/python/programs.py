"""The plain client in programs that are run in unusual ways, each in a process of its own. See tests/habits.rs."""

import subprocess
import sys
import textwrap
import unittest

TIMEOUT = 60

CLIENT = """
import coracle_client
client = coracle_client.Client(timeout=30)
probe = client.fsm("probe")
"""

GREENLETS = """
import gevent
total = probe.command("add", {"n": 0})
with probe.watch("total") as watch:
    # These end only if the others get on meanwhile.
    waits = [
        gevent.spawn(probe.command, "wait_for", {"total": total + 20}, wait=600),
        gevent.spawn(lambda: [next(watch).data for _ in range(20)][-1]),
    ]
    adds = [gevent.spawn(probe.command, "add", {"n": 1}) for _ in range(20)]
    print(sorted(it.get() - total for it in adds) == list(range(1, 21)), [it.get() - total for it in waits])
print(gevent.get_hub().threadpool.apply(probe.command, ("add", {"n": 1})) - total)
with coracle_client.Client(timeout=30) as other:
    watch = other.fsm("probe").watch()
    reader = gevent.spawn(list, watch)
    gevent.sleep(0)
print(reader.get())
"""

# No name leaves the process.
NAMES = """
import asyncio, socket, sys, threading, time
import coracle_client
real, port = socket.getaddrinfo, sys.argv[1].rpartition(":")[2]

def look_up(host, *rest, **named):
    threading.Event().wait(2.5 if host == "localhost" else None)
    return real("127.0.0.1", *rest, **named)

socket.getaddrinfo = look_up

def plain(host, timeout):
    client = coracle_client.Client(f"https://{host}:{port}", token=sys.argv[2], timeout=timeout)
    return client.fsm("probe").command("put", PUT)

def in_a_loop(host, timeout):
    client = coracle_client.AsyncClient(f"https://{host}:{port}", token=sys.argv[2], timeout=timeout)
    return asyncio.run(client.fsm("probe").command("put", PUT))

PUT = {"key": "k", "value": "v"}
for call in plain, in_a_loop:
    print(call("localhost", 30))
    try:
        call("silent.invalid", 0.5)
    except coracle_client.NotApplied as error:
        print(error.code)
"""


class Programs(unittest.TestCase):
    def prints(self, expected, *parts):
        source = "\n".join(map(textwrap.dedent, parts))
        words = [sys.executable, "-c", source, sys.argv[2], sys.argv[1]]
        ran = subprocess.run(words, capture_output=True, text=True, timeout=TIMEOUT, check=False)
        self.assertEqual((ran.stderr, ran.stdout.split("\n")[:-1], ran.returncode), ("", expected, 0))

    def test_greenlets_share_a_client_whenever_gevent_patches(self):
        patch = "import warnings; warnings.simplefilter('ignore'); import gevent.monkey; gevent.monkey.patch_all(%s)"
        # gevent takes no thread over that runs when it patches.
        used = "probe.command('add', {'n': 0}); import threading; [it.join() for it in threading.enumerate()[1:]]"
        for parts in [
            (patch % "", CLIENT),
            (CLIENT, used, patch % ""),
            (patch % "thread=False", CLIENT),
        ]:
            with self.subTest(parts):
                self.prints(["True [20, 20]", "21", "[]"], *parts, GREENLETS)

    def test_commands_are_answered_at_the_end_of_a_program(self):
        ending = """
            import atexit, os
            def call(when, probe=probe, write=os.write):
                write(1, b"%a %a\\n" % (when, probe.command("put", {"key": "k", "value": "v"})))
            class Lease:
                def __del__(self, call=call):
                    call("del")
            lease = Lease()
            atexit.register(call, "exit")
        """
        self.prints(["'exit' None", "'del' None"], CLIENT, ending)

    def test_commands_are_answered_where_no_thread_can_be_started(self):
        refusing = """
            import threading
            def refuse(_):
                raise RuntimeError("can't create new thread at interpreter shutdown")
            threading.Thread.start = refuse
            print(probe.command("add", {"n": 1}) - probe.command("wait_for", {"total": 0}, wait=1))
        """
        self.prints(["0"], CLIENT, refusing)

    def test_the_handler_of_a_signal_calls_while_the_client_is_in_use(self):
        interrupted = """
            import signal, threading
            start = threading.Thread.start
            def interrupted(thread):
                threading.Thread.start = start
                signal.raise_signal(signal.SIGUSR1)
                start(thread)
            threading.Thread.start = interrupted
            totals = []
            signal.signal(signal.SIGUSR1, lambda *_: totals.append(probe.command("add", {"n": 1})))
            print(probe.command("add", {"n": 1}) - totals[0])
        """
        self.prints(["1"], CLIENT, interrupted)

    def test_a_client_that_is_dropped_leaves_no_thread_and_no_socket(self):
        dropped = """
            import gc, os, threading, time, warnings
            warnings.simplefilter("error")
            gc.disable()
            files = len(os.listdir("/dev/fd"))
            watch = probe.watch()
            probe.command("add", {"n": 0})
            next(watch)
            del client, probe, watch
            while threading.active_count() > 1 or len(os.listdir("/dev/fd")) > files:
                time.sleep(0.05)
        """
        self.prints([], CLIENT, dropped)

    def test_a_name_that_is_slow_is_waited_for_and_one_without_an_answer_is_not(self):
        self.prints(["None", "unreachable"] * 2, NAMES)


unittest.main(argv=sys.argv[:1])
