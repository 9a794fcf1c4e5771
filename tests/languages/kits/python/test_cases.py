"""Notes what the kit makes of each step."""

import json
from contextlib import suppress
from importlib import import_module
from pathlib import Path

import main
from coracle import Refused, Wait
from coracle.messages import to_json
from coracle.testing import BadCall, Harness, Network, Trap, respond, sent, upgraded


def deliver(machines):
    network = Network(**machines)
    network.link("main", "peer", "peer")
    # A failed callback interrupts the delivery.
    while any(message.link == "peer" for message in sent(machines["main"])):
        with suppress(Refused, Wait, Trap):
            network.deliver()


def outcome(machines, step):
    name = step.get("on", "main")
    harness = machines[name]
    if "deliver" in step:
        deliver(machines)
        return {"backlog": len(sent(harness))}
    if "respond" in step:
        with suppress(Refused, Wait, Trap):
            respond(harness, "hook", step["respond"], step.get("body", ""))
        return {"backlog": len(sent(harness))}
    if "advance" in step:
        with suppress(Trap):
            harness.advance(step["advance"])
        dormant = [timer.dormant for timer in harness.timers]
        return {"events": harness.take_events(), "pending": dormant.count(False), "dormant": dormant.count(True)}
    harness.caller = step.get("as", "test")
    try:
        if "upgrade" in step:
            machines[name] = upgraded(harness, import_module("main" if step["upgrade"] == 1 else "second").Bell)
            return "upgraded"
        for plain in step.keys() & {"apply", "query"}:
            return {"result": str(harness.call(plain, step[plain]))}
        return {"result": harness.call(step.get("call") or step["ask"], **step.get("with", {}))}
    except Refused as refusal:
        return {"refused": str(refusal)}
    except Wait as wait:
        return {"wait": wait.topic}
    except BadCall:
        return "bad call"
    except Trap:
        return "trap"


def test_cases():
    seen = []
    for case in json.loads(Path("cases.json").read_bytes()):
        machine = getattr(main, case["machine"])
        machines = {name: Harness(machine, config=case.get("config")) for name in ("main", "peer")}
        seen.append([outcome(machines, step) for step in case["steps"]])
    Path("seen.json").write_bytes(to_json(seen))
