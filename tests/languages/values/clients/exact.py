"""Sends and receives the Python machine's `COLLECTIONS` with exact types."""

from datetime import date, timedelta

from pythonexact import Collections, Python, Rank

LARGE = 1.2345678901234567e18
value = Collections(
    by_integer={-2: {7}, 2**53 + 1: {10**18}},
    by_float={0.5: 2.0, LARGE: LARGE},
    by_flag={True: b"\xff"},
    by_rank={Rank.HIGH: {date(2028, 2, 29)}},
    by_duration={timedelta(seconds=90): LARGE},
    by_pair={(1, date(2028, 2, 29)): (1234567890123456800, LARGE)},
    by_bytes={b"\xff": [{"a"}]},
)
with Python() as fsm:
    result = fsm.collections(value)
# Unlike ==, repr tells 1 from 1.0 and from True.
assert repr(result) == repr(value), result
