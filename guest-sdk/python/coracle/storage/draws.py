"""Controls the random numbers of a repeated conversion: its own repeat, and those of the rows it reads vary."""

import os
import random
from collections.abc import Callable
from os import urandom
from typing import TypeVar

from ..options import HostRandom

T = TypeVar("T")

# Later draws of a row are not biased, so that a loop that rejects some numbers ends.
MAX_BIASED_DRAWS = 16

# The generator behind the functions of `random`. It has a state in a test, and calls `urandom` in a plugin.
generator: random.Random = vars(random)["_inst"]


class Draws:
    def __init__(self) -> None:
        self.has_lookup_drawn = False
        # The conversion's own bytes, by position and size.
        self.own: dict[tuple[int, int], bytes] = {}
        self.position = 0
        self.bias: int | None = None
        # The draws of the row that is being looked up.
        self.lookup_draws: int | None = None
        self.first_state = None if isinstance(generator, HostRandom) else generator.getstate()

    def run(self, convert: Callable[[], T], bias: int | None) -> T:
        """Runs the conversion. With a `bias`, the random bytes of other rows all have that value."""
        self.position, self.bias = 0, bias
        if self.first_state:
            generator.setstate(self.first_state)
        before = os.urandom, vars(random)["_urandom"]
        vars(os)["urandom"] = vars(random)["_urandom"] = self.draw
        try:
            return convert()
        finally:
            vars(os)["urandom"], vars(random)["_urandom"] = before

    def look_up(self, decode: Callable[[], T]) -> T:
        """Converts another row."""
        outer, self.lookup_draws = self.lookup_draws, 0
        if state := self.first_state and generator.getstate():
            generator.seed()
        try:
            return decode()
        finally:
            self.lookup_draws = outer
            if state:
                generator.setstate(state)

    def draw(self, size: int) -> bytes:
        if self.lookup_draws is None:
            self.position += 1
            return self.own.setdefault((self.position, size), urandom(size))
        self.has_lookup_drawn = True
        self.lookup_draws += 1
        return urandom(size) if self.bias is None or self.lookup_draws > MAX_BIASED_DRAWS else bytes([self.bias]) * size
