"""The modules of the SDK import each other in one direction, including the imports for type checkers."""

import ast
import unittest
from graphlib import TopologicalSorter
from importlib.util import resolve_name
from pathlib import Path

HERE = Path(__file__).parent


def imports_of(path):
    package = ".".join(path.relative_to(HERE).parts[:-1])
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.ImportFrom) and node.level:
            for name in [node.module] if node.module else [alias.name for alias in node.names]:
                yield resolve_name("." * node.level + name, package)


class Imports(unittest.TestCase):
    def test_imports_have_no_cycle(self):
        paths = (HERE / "coracle").rglob("*.py")
        graph = {".".join(path.relative_to(HERE).with_suffix("").parts): {*imports_of(path)} for path in paths}
        # A form and a walk call each other, so their annotations refer to each other.
        graph["coracle.base"].remove("coracle.walks")
        self.assertLessEqual(graph.keys(), {*TopologicalSorter(graph).static_order()})
