"""Saves functions in a state, such as the factory of a `defaultdict`. A snapshot contains their names, not bytecode."""

import ast
import tokenize
from collections.abc import Iterator
from functools import cache
from types import CellType, CodeType, FunctionType, ModuleType
from typing import Any

from .base import Compound, Form, Mismatch, Unfit
from .names import find, name_of
from .walks import Reader, Writer

FUNCTION = "function"
CLOSURE = "closure "

# The project's lambdas and inner functions. A lambda is named by its source text, which survives edits to other lines.
codes: dict[str, tuple[CodeType, ModuleType]] = {}
names: dict[tuple[str, CodeType], str] = {}


def nested(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from nested(constant)


def learn(module: ModuleType) -> None:
    """Registers the lambdas and inner functions of a module at build time, while its source file is available."""
    path = module.__file__ or ""
    if not path.endswith(".py"):
        return
    with tokenize.open(path) as file:
        source = file.read()
    if "lambda" not in source and "defaultdict" not in source:
        return
    for name, code in functions_in(source, path):
        name = f"{module.__name__}:{name}"
        names[module.__name__, code], codes[name] = name, (code, module)


@cache
def functions_in(source: str, path: str) -> tuple[tuple[str, CodeType], ...]:
    """Returns the names and code of the functions to register. A test suite asks again for each machine."""
    tree = ast.parse(source)
    found = [*nested(compile(tree, path, "exec", dont_inherit=True))]
    # A code object is located only by its first line, so compile again with each lambda on a separate line.
    texts = {}
    for line, node in enumerate([node for node in ast.walk(tree) if isinstance(node, ast.Lambda)], 1):
        texts[line] = ast.unparse(node)
        node.lineno, node.end_lineno = line, line + 1
    twins = [*nested(compile(tree, path, "exec", dont_inherit=True))]
    qualified = [code.co_qualname for code in found]
    named = []
    for code, twin in zip(found, twins if len(twins) == len(found) else []):
        if code.co_name == "<lambda>":
            name = texts[twin.co_firstlineno]
        elif "<locals>" in code.co_qualname and qualified.count(code.co_qualname) == 1:
            name = code.co_qualname
        else:
            continue
        named.append((name + "".join(f" with {variable}" for variable in code.co_freevars), code))
    return tuple(named)


def made(name: str) -> Any:
    code, module = codes[name]
    return FunctionType(code, vars(module), closure=tuple(CellType() for _ in code.co_freevars))


def gone(name: str) -> Unfit:
    return Unfit(
        f"this build has no function `{name}`: keep it somewhere in its module, or see `@machine(migrate=...)`"
    )


class Closure(Compound):
    """The form of a lambda or an inner function with its captured values."""

    classes = frozenset([FunctionType])

    def contents(self, value: Any, out: Writer, depth: int) -> Any:
        def caught(function: Any) -> Any:
            cells = [cell.cell_contents for cell in function.__closure__ or ()]
            return [cells, function.__defaults__, function.__kwdefaults__]

        name = names[value.__module__, value.__code__]
        return out.tag("as", [CLOSURE + name, out.any.write(out.stand_in(value, caught), out, depth + 2)])

    def read_as(self, name: str, json: Any, source: Reader) -> Any:
        name = name.removeprefix(CLOSURE)
        if name not in codes:
            raise gone(name)
        return source.build(self, made(name), json)

    def fill(self, value: Any, json: Any, source: Reader) -> None:
        caught = source.any.read(json, source)

        def finish() -> None:
            try:
                cells, value.__defaults__, value.__kwdefaults__ = caught
                for cell, item in zip(value.__closure__ or (), cells, strict=True):
                    cell.cell_contents = item
            except (TypeError, ValueError):
                raise Mismatch(json, self) from None

        source.when_filled(finish)


class Function(Form):
    """The form of a function or a class, which is saved by name."""

    name = FUNCTION

    def write(self, value: Any, out: Writer, depth: int) -> Any:
        name = names.get((value.__module__, value.__code__)) if type(value) is FunctionType else None
        if name and (value.__closure__ or value.__defaults__ or value.__kwdefaults__):
            return CLOSURES.write(value, out, depth)
        return out.tag("as", [FUNCTION, name or name_of(value)])

    def read_as(self, name: str, json: Any, source: Reader) -> Any:
        if type(json) is not str:
            raise Mismatch(json, self)
        function = made(json) if json in codes else find(json)
        if not callable(function):
            raise gone(json)
        return function


CLOSURES = Closure()
FUNCTIONS = Function()
