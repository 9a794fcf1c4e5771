"""Functions that were taken from `random` before the SDK was imported do not repeat their numbers in a new instance."""

import subprocess
import sys
import unittest
from pathlib import Path

# The fixed seed stands for the generator's state at the end of a build.
INSTANCE = """
import random, sys
from types import SimpleNamespace
from random import getrandbits

random.seed(1)
def hidden(draw=getrandbits):
    return draw(64)

sys.modules["wit_world"] = sys.modules["wit_world.imports"] = SimpleNamespace(environment=object(), log=None)
from coracle.plugin import Plugin

class Empty:
    apply = query = None
    restore = classmethod(lambda cls, file: cls())

plugin = Plugin(Empty, None, None)
"""


class EarlyReferences(unittest.TestCase):
    def test_two_instances_draw_different_numbers(self) -> None:
        for code in [
            "print(getrandbits(64))",
            "plugin.init(); print(hidden())",
            "plugin.restore(None); print(hidden())",
        ]:
            with self.subTest(code):
                command = [sys.executable, "-B", "-c", INSTANCE + code]
                first, second = (subprocess.check_output(command, cwd=Path(__file__).parent) for _ in range(2))
                self.assertNotEqual(first, second)
