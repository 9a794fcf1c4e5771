"""What a build takes along is there when the files have gone."""

import sys
import unittest
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

from coracle.library import Library


def write(folder, files):
    for name, text in files.items():
        Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
        Path(folder, name).write_text(text)


class TakenAlong(unittest.TestCase):
    def test_modules_and_packages(self):
        with TemporaryDirectory() as folder:
            write(
                folder,
                {
                    "oaks/__init__.py": "from .leaves import COUNT",
                    "oaks/leaves.py": "COUNT = 3",
                    "oaks/test/slow.py": "",
                },
            )
            library = Library(folder)
        with patch.object(sys, "meta_path", [library, *sys.meta_path]), patch.dict(sys.modules):
            self.assertEqual(import_module("oaks").COUNT, 3)
            self.assertRaises(ModuleNotFoundError, import_module, "oaks.test")
