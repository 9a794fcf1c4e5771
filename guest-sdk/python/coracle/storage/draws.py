"""Controls the random numbers of a conversion.

A row's numbers depend only on the log entry, the table and the key, so a lookup sees the values that the row is stored
with. When lookups.py repeats a conversion, the numbers of the rows that it looks up vary instead.
"""

import os
import random
from collections.abc import Callable
from os import urandom
from typing import TypeVar

from ..options import HostRandom

T = TypeVar("T")

# Later draws of a row are not biased, so that a loop that rejects some numbers ends.
MAX_BIASED_DRAWS = 16
SEED_BYTES = 16

# The generator behind the functions of `random`. It has a state in a test, and calls `urandom` in a plugin.
generator: random.Random = vars(random)["_inst"]


class Draws:
    def __init__(self, seed: bytes, table: bytes, key: bytes) -> None:
        self.seed = seed
        self.has_lookup_drawn = self.varies = False
        # The row that draws now, and its generator, which the first draw creates.
        self.row = table, key
        self.stream: random.Random | None = None
        self.bias: int | None = None
        # The draws of the row that is being looked up.
        self.lookup_draws: int | None = None
        self.first_state = None if isinstance(generator, HostRandom) else generator.getstate()

    def run(self, convert: Callable[[], T], bias: int | None) -> T:
        """Runs the conversion. With a `bias`, the random bytes of other rows all have that value."""
        self.stream, self.bias = None, bias
        if self.first_state:
            generator.setstate(self.first_state)
        before = os.urandom, vars(random)["_urandom"]
        vars(os)["urandom"] = vars(random)["_urandom"] = self.draw
        try:
            return convert()
        finally:
            vars(os)["urandom"], vars(random)["_urandom"] = before

    def look_up(self, table: bytes, key: bytes, decode: Callable[[], T]) -> T:
        """Converts another row."""
        outer = self.lookup_draws, self.row, self.stream
        self.lookup_draws, self.row, self.stream = 0, (table, key), None
        if state := self.first_state and generator.getstate():
            generator.seed()
        try:
            return decode()
        finally:
            self.lookup_draws, self.row, self.stream = outer
            if state:
                generator.setstate(state)

    def draw(self, size: int) -> bytes:
        self.has_lookup_drawn |= self.lookup_draws is not None
        if self.lookup_draws is None or not self.varies:
            self.stream = self.stream or random.Random(int.from_bytes(repr(self.row).encode() + self.seed))
            return self.stream.randbytes(size)
        self.lookup_draws += 1
        return urandom(size) if self.bias is None or self.lookup_draws > MAX_BIASED_DRAWS else bytes([self.bias]) * size
