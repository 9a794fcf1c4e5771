"""Runs the machine in the test kit for hosts.py."""

import json
import sys
from decimal import Decimal

from coracle.messages import to_json
from coracle.testing import BadCall, Harness, Network, Trap
from main import Values, checked


def exact_number(text: str) -> float | Decimal:
    return float(text) if Decimal(repr(float(text))) == Decimal(text) else Decimal(text)


harness = Harness(Values)
network = Network(sender=harness, receiver=Harness(Values))
network.link("sender", "python", "receiver")

for line in sys.stdin.buffer:
    method, _, arguments = line.decode().partition(" ")
    outcome: dict[str, object] = {}
    try:
        result = harness.call(method, **json.loads(arguments, parse_float=exact_number))
        outcome["result"] = result and checked(result)
        network.deliver()
        harness.advance(0)
    except (AssertionError, BadCall, Trap) as error:
        outcome["error"] = str(error)
    outcome.update(events=harness.take_events(), timers=len(harness.timers))
    sys.stdout.buffer.write(to_json(outcome) + b"\n")
    sys.stdout.flush()
