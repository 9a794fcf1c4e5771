"""What `coracle build` finds before it compiles, and what it leaves to the compiler."""

import subprocess
import sys
import unittest
from pathlib import Path
from tempfile import TemporaryDirectory

SDK = Path(__file__).resolve().parent
REFUSED, WARNED, LOADED_WITH_WARNINGS = 3, 4, 5
TYPE_CHECKING = "from typing import TYPE_CHECKING\nif TYPE_CHECKING:\n"
MACHINE = """
from coracle import command, machine

@machine
class Counter:
    total: int = 0

    @command
    def add(self, count: int) -> None: ...
"""


class Check(unittest.TestCase):
    def run_check(self, source):
        with TemporaryDirectory() as folder:
            Path(folder, "main.py").write_text(source)
            # The standard library comes first.
            Path(folder, "json.py").write_text("raise NameError")
            ran = subprocess.run(
                [sys.executable, "-BP", SDK / "check.py", SDK], cwd=folder, capture_output=True, text=True, check=False
            )
        self.assertIn(ran.returncode, (REFUSED, WARNED, LOADED_WITH_WARNINGS) if ran.stderr else (0,), ran.stderr)
        self.assertEqual(ran.stdout, "")
        return ran

    def check(self, source):
        return self.run_check(source).stderr

    def test_faults_are_told_with_their_lines(self):
        for source, told in [
            (
                MACHINE.replace("total: int", "total: memoryview"),
                "main.py, line 6: Counter.total: the type memoryview cannot be saved",
            ),
            (MACHINE.replace("total: int", "total: itn"), "name 'itn' is not defined"),
            (MACHINE.replace("count: int", "count: 'Later'"), "Counter.add.count: name 'Later' is not defined"),
            (MACHINE.replace("Counter:", "Counter"), 'main.py", line 5'),
            ("import shelves", "No module named 'shelves'"),
        ]:
            with self.subTest(told):
                self.assertIn(told, self.check(source))

    def test_an_enum_that_is_numbered_by_position_gets_a_warning(self):
        for declaration, code in [
            ("class Status(Enum):\n    OPEN = auto()", LOADED_WITH_WARNINGS),
            ("Status = Enum('Status', 'OPEN')", LOADED_WITH_WARNINGS),
            ("class Status(Enum):\n    OPEN = 1", 0),
            ("class Status(StrEnum):\n    OPEN = auto()", 0),
        ]:
            source = f"from enum import *\n{declaration}" + MACHINE.replace("int = 0", "list[Status] = []")
            self.assertEqual(self.run_check(source).returncode, code, declaration)

    def test_what_may_work_in_a_plugin_passes(self):
        for source in [
            "print('fine')" + MACHINE,
            "type Count = int" + MACHINE,
            "class Link:\n    next: Link | None" + MACHINE,
            "import wit_world",
            "from uuid import uuid7" + MACHINE,
            TYPE_CHECKING + "    import collections.abc\ndef f(x: collections.abc.Sized): ..." + MACHINE,
            TYPE_CHECKING + "    from collections.abc import *\ndef f(x: Sized): ..." + MACHINE,
        ]:
            with self.subTest(source[:20]):
                self.assertEqual(self.check(source), "")

    def test_a_machine_that_is_valid_in_a_plugin_is_never_refused(self):
        for source in [
            "def helper(value: NeverDefined): ...",
            "ERRORS = (PythonFinalizationError,)",
            'TEXT = f"{1 +\n    2}"',
            'TEXT = t"""one\ntwo"""',
            "try: pass\nexcept KeyError \\\n    , OSError: pass",
            "import sys\nif sys.version_info < (3, 14):\n    import backport",
            "import sys\nif sys.platform != 'wasi':\n    import debugger",
            "import sys\ndef load():\n    if sys.platform != 'wasi':\n        import debugger\nload()",
            "try:\n    from uuid import uuid7\nexcept ImportError:\n    from backport import uuid7",
            "import uuid\nif 'uuid7' in dir(uuid):\n    make = uuid.uuid7\nMAKE = make",
            "import dataclasses, types\n@dataclasses.dataclass\nclass A:\n    x: object = types.MappingProxyType({})",
        ]:
            with self.subTest(source):
                self.assertNotEqual(self.run_check(source + MACHINE).returncode, REFUSED)

    def test_an_annotation_that_needs_a_later_standard_library_is_not_refused(self):
        source = "import typing" + MACHINE.replace("count: int", "count: 'typing.Annotated[int, typing.NoDefault]'")
        self.assertNotEqual(self.run_check(source).returncode, REFUSED)

    @unittest.skipIf(sys.version_info[:2] > (3, 14), "a Python newer than the plugin's refuses nothing")
    def test_errors_that_do_not_depend_on_the_interpreter_stop_the_build(self):
        for source in ["import shelves", MACHINE.replace("total: int", "total: memoryview")]:
            with self.subTest(source):
                self.assertEqual(self.run_check(source).returncode, REFUSED)
