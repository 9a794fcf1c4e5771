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
imports = SimpleNamespace(environment=object(), log=None, version5=None)
sys.modules["wit_world"] = sys.modules["wit_world.imports"] = imports
import coracle

print(getrandbits(64))
"""


class EarlyReferences(unittest.TestCase):
    def test_two_instances_draw_different_numbers(self) -> None:
        command = [sys.executable, "-B", "-c", INSTANCE]
        first, second = (subprocess.check_output(command, cwd=Path(__file__).parent) for _ in range(2))
        self.assertNotEqual(first, second)
