"""Checks a machine's declarations with the local Python, which is much faster than compiling the plugin.

`coracle build` runs this in the project directory, with its package directories as arguments. The author's Python
may differ from the plugin's in version and platform. The exit code `FOUND` stops the build, and is reserved for errors
that cannot come from those differences. With `SUSPECTED`, the build prints the error and lets the compiler decide.
"""

import ast
import inspect
import os
import re
import sys
import traceback
from contextlib import redirect_stderr, redirect_stdout
from enum import Enum
from glob import glob
from importlib import import_module
from io import StringIO
from pathlib import Path

FOUND = 3
SUSPECTED = 4
WARNINGS = 5
# The Python version of plugins, and syntax that older versions reject: type parameters, nested f-strings,
# `except A, B`, lazy imports and unpacking in comprehensions.
PLUGINS = 3, 15
NEW_SYNTAX = re.compile(
    r"\btype\s+\w|\b(def|class)\s+\w+\s*\[|\b(r?[ft]|[ft]r)['\"]|\bexcept\b.*,|f-string"
    r"|\blazy\s|unpacking cannot be used",
    re.IGNORECASE,
)
# Modules that a plugin can import, but that the local Python may lack.
NEW_MODULES = {
    "annotationlib",
    "compression",
    "componentize_py_runtime",
    "componentize_py_types",
    "profiling",
    "wit_world",
}
# Names with which a function can find out where it runs.
ENVIRONMENT_PROBE = re.compile(
    rb"\b(version_info|hexversion|sys\.\w+|platform|os\.\w+|environ|getenv|find_spec|hasattr|getattr|except|suppress)\b"
)
# How Python reports an annotation that needs a later standard library. The SDK quotes these messages.
ANNOTATION_ERROR = re.compile("has no attribute|not subscriptable|unsupported operand|not defined|arguments for")
PROJECT = os.getcwd()


def is_own(path: str | None) -> bool:
    return path is not None and path.startswith(PROJECT + os.sep) and "site-packages" not in path[len(PROJECT) :]


def is_bound(name: str, path: str) -> bool:
    """True if the file binds the name anywhere. Since Python 3.14, an annotation may precede the binding."""
    with open(path, "rb") as file:
        nodes = [*ast.walk(ast.parse(file.read()))]
    stored = {node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)}
    named = (getattr(node, "asname", None) or getattr(node, "name", None) for node in nodes)
    # `import a.b` binds `a`, and `from a import *` may bind any name.
    declared = {dotted.partition(".")[0] for dotted in named if isinstance(dotted, str)}
    return name in stored | declared or "*" in declared


def is_likely(error: BaseException, place: str) -> bool:
    """True if a plugin would probably have this error too. `place` is the file in which it was raised."""
    is_older = sys.version_info < PLUGINS
    if isinstance(error, SyntaxError):
        return is_own(error.filename) and not (is_older and NEW_SYNTAX.search(f"{error.msg} {error.text}"))
    if isinstance(error, ImportError):
        module = (error.name or "_").partition(".")[0]
        may_be_there = (
            module.startswith("_") or module in NEW_MODULES | sys.stdlib_module_names or os.path.exists("Pipfile")
        )
        return is_own(place) and not may_be_there
    if isinstance(error, NameError):
        return is_own(place) and not (is_older and is_bound(error.name or "", place))
    return place == getattr(sys.modules.get("dataclasses"), "__file__", None)


def branches_on_import(node: ast.AST) -> bool:
    """True if code outside of functions chooses between alternatives."""
    if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)):
        return False
    if isinstance(node, (ast.If, ast.IfExp, ast.BoolOp, ast.Match, ast.Try, ast.With)):
        return True
    return any(map(branches_on_import, ast.iter_child_nodes(node)))


def may_adapt(path: str) -> bool:
    """True if importing the file may run different code in a plugin."""
    source = Path(path).read_bytes()
    return bool(ENVIRONMENT_PROBE.search(source)) or branches_on_import(ast.parse(source))


def is_certain(error: BaseException, imported: set[str]) -> bool:
    """True if neither the version nor the platform of this Python can explain the error."""
    if any("-packages" in path for path in imported):
        return False
    sdk = os.path.join(PROJECT, "coracle", "")
    if any(may_adapt(path) for path in imported if is_own(path) and not path.startswith(sdk)):
        return False
    if sys.version_info >= PLUGINS:
        return sys.version_info[:2] == PLUGINS
    if type(error).__module__ == "coracle.faults":
        return not ANNOTATION_ERROR.search(str(error))
    return isinstance(error, ModuleNotFoundError)


def imported_files() -> set[str]:
    return {path for module in [*sys.modules.values()] if (path := getattr(module, "__file__", None))}


def is_numbered_by_position(cls: type[Enum]) -> bool:
    values = [member.value for member in cls]
    if not values or any(type(value) is not int for value in values):
        return False
    try:
        return "auto()" in inspect.getsource(cls)
    except (OSError, TypeError):
        # An enum such as `Enum("Status", "OPEN PAID")` has no class statement.
        return values == [*range(1, len(values) + 1)]


def warn_about_enums() -> int:
    """An upgrade cannot detect moved members in a custom snapshot, or in data that an SDK before 0.4.0 has saved."""
    # Older copies of the SDK have no catalog.
    catalog = getattr(sys.modules.get("coracle.catalog"), "catalog", None)
    classes = {getattr(form, "cls", None) for form in getattr(catalog, "forms", {}).values()}
    enums = [cls for cls in classes if isinstance(cls, type) and issubclass(cls, Enum)]
    names = sorted(cls.__name__ for cls in enums if is_numbered_by_position(cls))
    for name in names:
        sys.stderr.write(
            f"warning: the enum {name} is numbered by position, so inserting, removing or moving a member changes the "
            "meaning of saved values: write out the numbers that the deployed plugin uses\n"
        )
    return WARNINGS if names else 0


def check() -> int:
    """Prints the machine's error, if there is one, and returns the exit code."""
    preloaded = imported_files()
    try:
        with redirect_stdout(StringIO()), redirect_stderr(StringIO()):
            main = import_module("main")
            # Placeholders for the host interfaces that the real build provides.
            vars(sys.modules["coracle.host"]).update(methods=object(), store=object())
            main.Machine()
    except Exception as error:  # noqa: BLE001
        report = traceback.TracebackException.from_exception(error)
        # A module whose import failed is no longer in `sys.modules`.
        imported = (imported_files() | {frame.filename for frame in report.stack}) - preloaded
        if type(error).__module__ == "coracle.faults":
            sys.stderr.write(f"{error}\n")
        elif is_likely(error, report.stack[-1].filename):
            report.stack[:] = [frame for frame in report.stack if is_own(frame.filename)]
            sys.stderr.writelines(report.format())
        else:
            return 0
        return FOUND if is_certain(error, imported) else SUSPECTED
    return warn_about_enums()


if __name__ == "__main__":
    # As in a plugin, the standard library comes first, and the project before any package.
    first = next((place for place, path in enumerate(sys.path) if path.endswith("-packages")), len(sys.path))
    active = glob(os.environ["VIRTUAL_ENV"] + "/lib/*/site-packages") if "VIRTUAL_ENV" in os.environ else []
    sys.path[first:first] = [PROJECT, *sys.argv[1:], *active]
    sys.exit(check())
