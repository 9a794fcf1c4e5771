"""The module that componentize-py loads. It imports the author's `main`, and exports its `Machine` to the host."""

import sys
import types
from importlib import import_module
from importlib.util import find_spec
from typing import Any

from . import files, generators, packages, word_size, zones
from .failure import described


def resolve_lazy_imports() -> None:
    """Loads the modules of `lazy import` statements, which a call would otherwise have to compile."""
    lazy_import = vars(types)["LazyImportType"]
    for module in [*sys.modules.values()]:
        # The module `site` has done its work.
        if type(module) is types.ModuleType and module.__name__ != "site":
            for name in [name for name, value in vars(module).items() if type(value) is lazy_import]:
                try:
                    getattr(module, name)
                except ImportError:
                    continue  # The error is raised again if the name is ever used.


def load() -> Any:
    """Returns the object whose methods the host calls."""
    files.install()
    word_size.install()
    # The SDK connects `random` to the host, which must happen before a package can take references to its functions.
    if find_spec("coracle"):
        import_module("coracle")
    with generators.watched() as unseeded:
        main = import_module("main")
    capture = packages.Capture()
    capture.add_wanted()
    if capture.uses_zoneinfo:
        zones.connect_tzdata()
    machine = main.Machine()
    resolve_lazy_imports()
    files.seal(capture.finish())
    return generators.Reseeding(machine, unseeded) if unseeded else machine


def export(machine: Any) -> None:
    class Exported:
        def __new__(cls) -> Any:
            return machine

    import_module("wit_world.exports.machine").guest(Exported)


try:
    with zones.without_system_zones():
        export(load())
except Exception as error:  # noqa: BLE001
    sys.exit(described(error))
