"""The record of a build's inputs changes with every file that was read, and with no other file."""

import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from record_inputs import portable_name

PRELUDE = """
import os, sys
import record_inputs
root = sys.argv[1] + "/project"
def name_of(path):
    path = os.path.abspath(path)
    return path.removeprefix(root) if path.startswith(root) else None
record_inputs.install(record_inputs.Recorder(sys.argv[1], name_of))
os.chdir(root)
sys.path.insert(0, root)
"""
FILES = {"rates.py": "VAT = 19", "data/a.txt": "one", "shop-1.dist-info/METADATA": "Name: shop\nVersion: 1"}
UNREAD = {"README.md": "text", "shop.wasm": "plugin", "tests/test_main.py": "", "data/__pycache__/a.pyc": ""}


def record(code, changes, before=""):
    with tempfile.TemporaryDirectory() as folder:
        for name, text in (FILES | changes).items():
            path = Path(folder, "project", name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        command = [sys.executable, "-B", "-S", "-c", before + PRELUDE + code, str(Path(folder).resolve())]
        subprocess.run(command, cwd=Path(__file__).parent, check=True)
        inputs = Path(folder, "inputs.txt")
        return set(inputs.read_text().splitlines()) if inputs.exists() else set()


class RecordTest(unittest.TestCase):
    def test_only_a_file_that_was_read_changes_the_record(self):
        edited, added = {"data/a.txt": "two"}, {"data/b.txt": ""}
        for code, change in [
            ("import rates", {"rates.py": "VAT = 20"}),
            ("import importlib.util as u; u.find_spec('extra')", {"extra.py": ""}),
            ("import importlib.metadata as m; m.version('shop')", {"shop-1.dist-info/METADATA": "Version: 2"}),
            ("open(file=b'data/a.txt')", edited),
            ("import pathlib; pathlib.Path('data/a.txt').read_text()", edited),
            ("import io; io.FileIO('data/a.txt')", edited),
            ("os.open('data/a.txt', os.O_RDONLY)", edited),
            ("os.path.exists('data/b.txt')", added),
            ("import glob; glob.glob('data/*.txt')", added),
            ("os.chdir('data'); os.listdir()", added),
            ("os.chdir('data'); os.listdir(None)", added),
            ("os.chdir('data'); list(os.scandir(path=None))", added),
            ("os.listdir('data')", {"data/rule.wasm": ""}),
        ]:
            with self.subTest(code):
                original = record(code, {})
                self.assertEqual(record(code, UNREAD), original)
                self.assertNotEqual(record(code, change), original)

    def test_a_listing_of_the_project_ignores_the_built_plugin(self):
        source, built = {"main.py": ""}, {"shop.wasm": "plugin", "shop.wasm.sig": "signature"}
        self.assertEqual(record("os.listdir()", source), record("os.listdir()", source | built))

    def test_a_native_extension_marks_the_record_as_incomplete(self):
        code = "import importlib.util as u; u.find_spec('fast')"
        self.assertIn("untracked: it uses the native extension '/fast.so'", record(code, {"fast.so": ""}))
        self.assertEqual(record("os.path.exists('fast.so')", {}), set())

    def test_cached_bytecode_does_not_hide_the_source(self):
        cache = "import py_compile, sys; py_compile.compile(sys.argv[1] + '/project/rates.py')"
        self.assertEqual(record("import rates", {}, before=cache), record("import rates", {}))

    def test_an_access_that_cannot_be_followed_marks_the_record_as_incomplete(self):
        self.assertIn("untracked: it imports sqlite3", record("import sqlite3", {}))
        self.assertIn("untracked: it opens the directory '/data'", record("os.open('data', os.O_RDONLY)", {}))

    def test_the_replacements_behave_like_the_originals(self):
        code = "import io\nclass A: read = open\nassert isinstance(A().read('rates.py', 'rb').raw, io.FileIO)"
        self.assertEqual(len(record(code, {})), 1)

    def test_a_name_does_not_depend_on_where_packages_are_installed(self):
        self.assertEqual(portable_name("/1/six.py"), portable_name("/3/six.py"))
        self.assertNotEqual(portable_name("/0/six.py"), portable_name("/1/six.py"))
        self.assertIsNone(portable_name("/python/os.py"))
