"""Builds the three schemas of the machine in a project."""

import os
import re
import subprocess
from pathlib import Path

SCHEMAS = (1, 2, 3)
MAIN_FILES = {"rust": "src/lib.rs", "go": "main.go", "javascript": "main.js", "python": "main.py"}


def select(source: str, schema: int) -> str:
    """Applies the markers that README.md describes."""
    if schema > 1:
        source = re.sub(r".* only 1\n", "", source)
    source = re.sub(rf"(//|#) in \d*{schema}\d*: ", "", source)
    return re.sub(r"(SCHEMA.* = )1", rf"\g<1>{schema}", source)


def build(language: str, project: Path, schema: int, folder: str = "") -> Path:
    """Returns the plugin, which later runs in the same project reuse."""
    plugin = project / f"schema-{schema}.wasm"
    if not plugin.exists():
        main = project / MAIN_FILES[language]
        main.write_text(select((Path(__file__).parent / folder / language / main.name).read_text(), schema))
        subprocess.run([os.environ["CORACLE"], "build"], cwd=project, check=True)
        (project / f"{project.name}.wasm").rename(plugin)
    return plugin
