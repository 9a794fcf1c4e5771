"""Calls the generated Python clients. ../test_clients.py describes the protocol."""

import json
import sys
from dataclasses import asdict, is_dataclass
from datetime import date, timedelta
from decimal import Decimal
from importlib import import_module
from typing import get_type_hints

from coracle_client import Client, CoracleError

UNSENDABLE = {"real": float("nan"), "reals": [1.0, float("inf")], "amount": Decimal("NaN"), "text": object()}


def printable(value):
    if isinstance(value, timedelta):
        return value // timedelta(microseconds=1) * 1000
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, (bytes, set)):
        return list(value)
    return asdict(value) if is_dataclass(value) else str(value)


def describe(sample, field):
    value = getattr(sample, field)
    keys = {type(key).__name__ for key in value} if isinstance(value, dict) else ()
    return {"type": " of ".join([type(value).__name__, *keys]), "json": json.dumps(value, default=printable)}


def run(client, request):
    fsm, field = getattr(import_module(request["module"]), request["fsm"].title())(client), request["field"]
    sample = get_type_hints(fsm.echo)["value"]
    match request["verb"]:
        case "result":
            return describe(fsm.load(), field)
        case "event":
            with fsm.watch_value(index=request["index"]) as events:
                return describe(next(events).data, field)
        case "argument":
            value = getattr(fsm.load(), field)
        case "invalid":
            value = json.loads(request["json"])
        case _:
            value = UNSENDABLE[field]
    fsm.echo(sample(**{field: value}))
    return {}


with Client(timeout=120) as shared:
    for line in sys.stdin:
        try:
            answer = run(shared, json.loads(line))
        except CoracleError as error:
            answer = {"error": str(error)}
        print(json.dumps(answer), flush=True)
