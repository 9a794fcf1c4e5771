"""Keeps random numbers that are drawn during the build from being repeated by every instance of the plugin.

A generator that is created without a seed gets a new seed from the host in each call. Any other random number would
become a constant of the plugin, so it stops the build.
"""

import os
import random
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from traceback import walk_stack
from typing import Any

SEED_BYTES = 16
STANDARD_LIBRARY = "/python/"
REMEDY = (
    "{place} draws random numbers while it is imported. Modules are imported during the build, so every fsm and every "
    "upgrade would repeat these numbers. Draw them in a method. If the code belongs to a package, import that package "
    "inside the method that uses it."
)

seed = random.Random.seed
urandom = os.urandom


def importing_place() -> str:
    """Returns the file and line of the innermost statement at the top level of a module."""
    frames = walk_stack(sys._getframe(1))
    return next(f"{frame.f_code.co_filename}:{line}" for frame, line in frames if frame.f_code.co_name == "<module>")


class Watch:
    """Records the use of randomness while modules are imported."""

    def __init__(self) -> None:
        self.is_active = True
        self.draws: list[str] = []
        # Each generator without a seed of the author's, with its first state and the place that created it.
        self.unseeded: dict[int, tuple[random.Random, object, str]] = {}

    def urandom(self, size: int, /) -> bytes:
        if self.is_active:
            self.draws.append(importing_place())
        return urandom(size)

    def note_seed(self, generator: random.Random, value: object) -> None:
        self.unseeded.pop(id(generator), None)
        if value is None:
            self.unseeded[id(generator)] = generator, random.Random.getstate(generator), importing_place()

    def places_that_drew(self) -> list[str]:
        used = [place for it, state, place in self.unseeded.values() if random.Random.getstate(it) != state]
        # The standard library uses such numbers only for processes and connections, which a plugin lacks.
        return [place for place in self.draws + used if not place.startswith(STANDARD_LIBRARY)]


@contextmanager
def watched() -> Iterator[list[random.Random]]:
    """Yields a list that receives the generators to reseed. Exits if the code in the block draws random numbers."""
    watch, unseeded = Watch(), list[random.Random]()

    def watched_seed(self: random.Random, a: Any = None, version: int = 2) -> None:
        seed(self, a, version)
        if watch.is_active:
            watch.note_seed(self, a)

    owners: list[tuple[Any, str, Any, Any]] = [
        (os, "urandom", urandom, watch.urandom),
        (random, "_urandom", urandom, watch.urandom),
        (random.Random, "seed", seed, watched_seed),
    ]
    for owner, name, _, replacement in owners:
        setattr(owner, name, replacement)
    try:
        yield unseeded
    finally:
        watch.is_active = False
        for owner, name, original, _ in owners:
            setattr(owner, name, original)
    if places := watch.places_that_drew():
        sys.exit(REMEDY.format(place=places[0]))
    unseeded += [generator for generator, _, _ in watch.unseeded.values()]
    watch.unseeded.clear()


class Reseeding:
    """Forwards the host's calls to a machine, and first seeds the generators from the host."""

    def __init__(self, machine: Any, generators: list[random.Random]) -> None:
        self.machine = machine
        self.generators = generators

    def __getattr__(self, name: str) -> Any:
        def call(*arguments: Any) -> Any:
            for generator in self.generators:
                seed(generator, int.from_bytes(urandom(SEED_BYTES)))
            return method(*arguments)

        method = getattr(self.machine, name)
        return method if name == "describe" else call
