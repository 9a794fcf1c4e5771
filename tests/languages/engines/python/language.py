"""Cases for the operators and the standard library. Each group yields the label and the function of its cases."""

import base64
import gzip
import hashlib
import json
import math
import operator
import pickle
import re
import statistics
import struct
import sys
import unicodedata
from collections import Counter
from collections.abc import Callable, Iterator
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from fractions import Fraction
from functools import partial
from io import BytesIO
from random import Random
from sys import maxsize
from typing import Any

Cases = Iterator[tuple[str, Callable[[], object]]]

NUMBERS = [0, -1, 7, 2**31, -(2**31) - 1, 2**63, 10**30, -0.0, 0.1, 2.5, 1e300, 5e-324, math.inf, math.nan]
OPERATORS = ["add", "mul", "truediv", "floordiv", "mod", "lt", "eq", "and_"]
FORMATS = ["", ",", ".2f", ".3g", "e", "010.1%", "#x", "_b"]
TEXTS = ["", "Stra\xdfe", "\u0130I\u0131", "\u03a3\u03a3 \u03a3", "e\u0301\ufb01", "\U0001f600a", "a,b,,c", "\u0663 \x1f"]
TEXT_METHODS = ["upper", "lower", "casefold", "title", "split", "splitlines", "isalnum", "isdigit", "encode", "strip"]


def numbers() -> Cases:
    for left in NUMBERS:
        for name in OPERATORS:
            for right in NUMBERS:
                yield f"{left} {name} {right}", partial(getattr(operator, name), left, right)
        for spec in FORMATS:
            yield f"{left} as {spec}", partial(format, left, spec)
        conversions: list[Any] = [int, float, round, Decimal, Fraction, math.sqrt, math.frexp, json.dumps]
        for convert in conversions:
            yield f"{convert.__name__}({left})", partial(convert, left)
        yield f"{left} pickled", partial(pickle.dumps, left, 4)
    yield "decimal", lambda: [Decimal(1) / 7, Decimal("2.675").quantize(Decimal("0.01")), Decimal(2).sqrt()]
    yield "statistics", lambda: [statistics.mean([1, 2, 4]), statistics.stdev([1.5, 2, 4]), math.fsum([0.1] * 10)]


def word_size() -> Cases:
    yield "maxsize", lambda: [sys.maxsize, maxsize, min([sys.maxsize, 3_000_000_000])]
    yield "slices", lambda: ["abc"[: sys.maxsize], [1, 2][-sys.maxsize :], range(sys.maxsize)[2**40]]
    yield "gzip", lambda: gzip.GzipFile(fileobj=BytesIO(gzip.compress(b"abc"))).read()
    yield "struct", lambda: struct.pack("<qlH", -(2**40), 5, 6)
    yield "seeded", lambda: [Random(5).random(), Random("a").randrange(10**20), Random(2**40).sample(range(99), 3)]


def texts() -> Cases:
    for number, text in enumerate(TEXTS):
        for name in TEXT_METHODS:
            yield f"{number}.{name}", getattr(text, name)
        for pattern in r"\w+", r"(?i)\bstra|\d", r"(?<=a),|$":
            yield f"{number} {pattern}", partial(re.findall, pattern, text)
        yield f"{number} normalised", partial(unicodedata.normalize, "NFKC", text)
        yield f"{number} json", partial(json.dumps, text)
        yield f"{number} base64", partial(base64.b85encode, text.encode())
        yield f"{number} hash", hashlib.sha3_256(text.encode()).hexdigest
    yield "sorted", lambda: [sorted(TEXTS), Counter("".join(TEXTS)).most_common(3)]


def times() -> Cases:
    for seconds in 0, -1.5, 2**31, 2**33 + 0.25, -(2**33):
        moment = datetime.fromtimestamp(seconds, UTC)
        yield f"{seconds}", partial(list, [moment.isoformat(), moment.timestamp(), tuple(moment.isocalendar())])
        yield f"{seconds} formatted", partial(moment.strftime, "%a %b %e %j %U %G-%V %I%p %y %z %Z %c %x")
    for text in "2024-02-29", "20240229T1000Z", "2024-02-29 10:00:00.1234567+05:30", "2024-W09-4", "2023-02-29":
        yield text, partial(datetime.fromisoformat, text)
    yield "strptime", lambda: datetime.strptime("29 feb 2024 +0100", "%d %b %Y %z").timestamp()
    yield "arithmetic", lambda: [date.max - date.min, timedelta(days=10**6) / 7, timedelta(microseconds=2**40)]


def long_chain() -> Cases:
    def free() -> bool:
        chain: Any = None
        for _ in range(100_000):
            chain = [chain]
        return bool(chain)

    yield "freed", free


GROUPS: dict[str, Callable[[], Cases]] = {it.__name__: it for it in (numbers, word_size, texts, times, long_chain)}
