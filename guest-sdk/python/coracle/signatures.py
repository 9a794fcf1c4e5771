"""Discovers a machine's methods, validates their signatures, and encodes and decodes their calls."""

import ast
import inspect
import logging
import re
import tokenize
from collections.abc import Callable, Iterator
from functools import cache
from reprlib import repr as short
from types import FunctionType, NoneType
from typing import Any, NamedTuple

from . import layouts, names
from .answers import ANSWER_MARK, BLANK, Answer, split_answer
from .base import Form
from .catalog import catalog
from .faults import Fault, Faults
from .host import running
from .messages import LIMIT, bare, check, to_json
from .scalars import NONE
from .specialised import arguments_reader, result_writer
from .text import DIGITS, SURROGATE, WHOLE, parse, with_decimals
from .timer_names import MAX_DECIMAL_PLACES, Normaliser

COMMAND, QUERY, TIMER = "command", "query", "timer"
# The attribute in which a decorator stores its `Mark`. `functools.wraps` copies the attribute.
MARK = "__coracle__"
NAME = re.compile("[A-Za-z_][A-Za-z0-9_]{0,63}")
WRONG_NAME = "expected a name of at most 64 letters, digits and underscores, all ASCII"
# The lifecycle methods that the host calls, with their arguments.
HOOKS = {"on_start": (), "on_members": ("index", "voters", "learners", "witnesses")}
# The position of the method argument in each timer function.
NAMING = {"after": 1, "at": 1, "cancel": 0}
# The types whose values have only one JSON representation.
PLAIN = frozenset([str, int, bool, NoneType])
# From this magnitude, other languages write an integral float with an exponent.
MAX_WHOLE = 1e21
MAX_TOPIC_BYTES = 256
CONTROL = re.compile(rb"[\0-\x1f\x7f]")


class Mark(NamedTuple):
    kind: str


class BadCall(Exception):
    """The method does not exist, or the arguments do not match its parameters."""


class Method:
    """A method of the machine's class. Only timers can call a method without a decorator."""

    def __init__(self, name: str, function: FunctionType) -> None:
        self.name = name
        self.function: Callable[..., Any] = function
        mark: Mark = getattr(function, MARK, Mark(TIMER))
        self.kind = mark.kind
        self.parameters: dict[str, Form] = {}
        self.required: list[str] = []
        self.positional: list[str] = []
        self.result: Form = NONE
        self.faults: list[Fault] = []
        self.read_signature(inspect.unwrap(function))
        self.parser = DIGITS if catalog.has_decimals else WHOLE
        self.scan: Callable[[str, int], tuple[Any, int]] = vars(self.parser)["scan_once"]
        self.read_arguments = arguments_reader(self.parameters, self.required)
        self.write_result = result_writer(self.result)
        # Most calls give the first parameters, in their declared or in alphabetical order.
        firsts = [[*self.parameters][:count] for count in range(len(self.parameters) + 1)]
        complete = [each for each in firsts if {*each} >= {*self.required}]
        self.usual_names = {*map(tuple, complete), *(tuple(sorted(each)) for each in complete)}
        self.plain = [self.parameters[each].taken & PLAIN for each in self.positional]
        # The command of a timer, with a placeholder for the JSON of each argument.
        members = ",".join(f'"{each}":%({each})b' for each in sorted(self.parameters))
        self.template, self.placeholders = f"{name} {{{members}}}".encode(), [*map(str.encode, self.positional)]
        # A callback must be a timer in the schema, which only the decorator guarantees.
        self.takes_answers = (
            self.kind == TIMER and is_marked(function) and getattr(self.parameters.get("answer"), "cls", None) is Answer
        )

    def read_signature(self, function: Any) -> None:
        def fault(name: str, text: str) -> None:
            self.faults.append(Fault(function, name, text))

        def form_of(name: str, annotation: Any) -> Form:
            try:
                return catalog.of_type(annotation, function, name)
            except Faults as found:
                self.faults += found.faults
                return catalog.any

        if not NAME.fullmatch(self.name):
            fault("", WRONG_NAME)
        if self.name in HOOKS and self.kind != TIMER:
            fault("", f"only the host calls this method: remove `@{self.kind}`, or rename the method")
        if any(
            is_lazy(self.function)
            for is_lazy in (inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction)
        ):
            fault("", "the method must be synchronous: write it without `async` and `yield`")
        parameters = [*layouts.parameters_of(function).values()]
        if not parameters:
            fault("", "the method needs the parameter `self`")
        for parameter in parameters[1:]:
            name, is_typed = parameter.name, parameter.annotation is not parameter.empty
            if parameter.kind not in (parameter.POSITIONAL_OR_KEYWORD, parameter.KEYWORD_ONLY):
                fault(name, "arguments are passed by name: declare each parameter without `*`, `**` or `/`")
            elif not NAME.fullmatch(name):
                fault(name, WRONG_NAME)
            elif self.name in HOOKS and name not in HOOKS[self.name]:
                fault(name, f"the host does not pass this argument; it passes {', '.join(HOOKS[self.name]) or 'none'}")
            elif not is_typed and self.kind != TIMER:
                fault(name, f"the parameter needs a type, such as `{name}: str`")
            self.parameters[name] = form_of(name, parameter.annotation if is_typed else Any)
            if parameter.default is parameter.empty:
                self.required.append(name)
            if parameter.kind is parameter.POSITIONAL_OR_KEYWORD:
                self.positional.append(name)
        if self.kind != TIMER:
            self.result = form_of("", layouts.annotations_of(function).get("return", Any))

    def arguments(self, data: bytes, of_timer: bool = False) -> dict[str, Any]:
        """Parses and validates the JSON arguments of a call. Raises `BadCall` if they are invalid."""
        if not of_timer:
            running.arguments = data
        answer = None
        if self.takes_answers and data.startswith(ANSWER_MARK):
            answer, data = split_answer(data)
        try:
            if len(data) >= LIMIT:
                check(data)
            text = data.decode()
            # The scanner is faster than `parse`, which allows surrounding spaces and explains errors.
            try:
                given, end = self.scan(text, 0) if text else ({}, 0)
            except StopIteration:
                end = 0
            if end < len(text):
                given = parse(text, self.parser)
            # A timer's arguments may contain any string from the state.
            if "\\u" in text and not (of_timer or running.due):
                with_decimals(given).encode()  # Rejects lone surrogates.
        except ValueError as error:
            raise BadCall(f"{self.name}: the arguments cannot be read as JSON: {error}") from None
        if type(given) is not dict:
            raise BadCall(f"{self.name}: the arguments are {short(given)}: want a JSON object that has them by name")
        parameters = self.parameters
        if tuple(given) not in self.usual_names:
            given = self.known(given)
        for name, item in given.items():
            if type(item) not in parameters[name].taken:
                try:
                    given[name] = parameters[name].take(item)
                except ValueError as error:
                    raise BadCall(f"{self.name}: `{name}`: {error}") from None
        return given if answer is None else given | {"answer": answer}

    def known(self, given: dict[str, Any]) -> dict[str, Any]:
        """Checks the names of the arguments. A lifecycle method receives only the arguments that it declares."""
        if self.name in HOOKS:
            given = {name: item for name, item in given.items() if name in self.parameters}
        for name in given:
            if name not in self.parameters:
                raise BadCall(self.unknown(name))
        for name in self.required:
            if name not in given:
                raise BadCall(f"{self.name} needs the argument `{name}`, of type {self.parameters[name].name}")
        return given

    def unknown(self, name: str) -> str:
        return f"{self.name} has no parameter {short(name)}; it has {', '.join(self.parameters) or 'none'}"

    def bind(self, positional: tuple[Any, ...], named: dict[str, Any], is_callback: bool = False) -> dict[str, Any]:
        """Maps the arguments of a timer or callback to their parameter names."""
        if self.faults:
            raise Faults(self.faults)
        places = [name for name in self.positional if name != "answer"] if is_callback else self.positional
        if len(positional) > len(places):
            beside = " beside `answer`" if is_callback else ""
            raise TypeError(
                f"{self.name} takes {len(places)} arguments by position{beside}, and the timer has {len(positional)}"
            )
        given = dict(zip(places, positional))
        for name, item in named.items():
            if name not in self.parameters:
                raise TypeError(self.unknown(name))
            if name in given:
                raise TypeError(f"{self.name} gets the argument `{name}` twice")
            given[name] = item
        return given

    def command(self, given: dict[str, Any], is_callback: bool = False) -> bytes:
        """Encodes the command of a timer or callback, without normalising its arguments."""
        members, fits = [], len(given) + is_callback == len(self.parameters)
        for name in sorted(given):
            item = given[name]
            if type(item) not in PLAIN or type(item) not in self.parameters[name].taken:
                json, fits = canonical(bare(item)), False
                if self.parameters[name].untyped and json != item:
                    warn_once(f"{self.name} receives `{name}` as plain JSON: annotate the parameter with its type")
                item = json
            members.append(b'"%b":%b' % (name.encode(), to_json(item)))
        data = b"{%b}" % b",".join(members)
        if not fits or len(data) >= LIMIT:
            # Report invalid arguments now, rather than when the timer fires.
            try:
                self.arguments(b",".join([BLANK, *members]) + b"}" if is_callback else data, of_timer=True)
            except BadCall as error:
                raise TypeError(str(error)) from None
        return b"%b %b" % (self.name.encode(), data)

    def plain_timer(self, arguments: tuple[Any, ...]) -> bytes | None:
        """Returns the command that names a timer if all arguments are positional and plain, and otherwise None."""
        if self.faults or not len(arguments) == len(self.plain) == len(self.parameters):
            return None
        members = {}
        for place, item in enumerate(arguments):
            if type(item) not in self.plain[place]:
                return None
            members[self.placeholders[place]] = to_json(item)
        command = self.template % members
        return command if len(command) < LIMIT else None

    def timer_names(self, given: dict[str, Any], to_cancel: bool) -> list[bytes]:
        """Returns the name of a timer, followed by other names under which the same timer may have been set."""
        # SDKs up to 0.3.0 identified a timer by its command without normalising the arguments.
        verbatim = self.command(given)
        if all(type(item) in self.parameters[name].taken for name, item in given.items()):
            return [verbatim]
        json, usual = bare(given), Normaliser()
        spellings = [usual.members(self.parameters, json)]
        if to_cancel and usual.has_decimals:
            spellings += [Normaliser(places).members(self.parameters, json) for places in range(MAX_DECIMAL_PLACES + 1)]
        commands = [b"%b %b" % (self.name.encode(), to_json(canonical(each))) for each in spellings]
        return [*dict.fromkeys([*commands, verbatim])]


@cache
def warn_once(message: str) -> None:
    logging.getLogger(__package__).warning(message)


def canonical(json: Any) -> Any:
    if type(json) is dict:
        return {key: canonical(json[key]) for key in sorted(json)}
    if type(json) is list:
        return [canonical(item) for item in json]
    return int(json) if type(json) is float and json.is_integer() and abs(json) < MAX_WHOLE else json


def members_of(cls: type) -> dict[str, Any]:
    return {name: member for owner in reversed(cls.__mro__) for name, member in vars(owner).items()}


def is_marked(member: Any) -> bool:
    return any(isinstance(getattr(each, MARK, None), Mark) for each in (member, getattr(member, "__func__", None)))


def has_methods(cls: type) -> bool:
    return any(map(is_marked, members_of(cls).values()))


def timer_targets() -> Iterator[str]:
    """Yields the method names that the project's source code passes directly to `after`, `at` and `cancel`."""
    for module in names.own_modules():
        path = module.__file__ or ""
        if not path.endswith(".py"):
            continue
        with tokenize.open(path) as file:
            yield from timer_targets_in(file.read())


@cache
def timer_targets_in(source: str) -> tuple[str, ...]:
    """Parses each source once, because a test suite may define hundreds of machines."""
    targets = []
    for call in ast.walk(ast.parse(source)):
        if isinstance(call, ast.Call):
            place = NAMING.get(ast.unparse(call.func).removeprefix("coracle."), len(call.args))
            targets += [target.attr for target in call.args[place : place + 1] if isinstance(target, ast.Attribute)]
    return tuple(targets)


class Methods:
    """All methods of a class, and the types of its events."""

    def __init__(self, cls: type, events: dict[str, Any]) -> None:
        self.faults: list[Fault] = []
        # A timer can call any method, including a method for which only an earlier build has set timers.
        self.all: list[Method] = []
        for name, member in members_of(cls).items():
            if type(member) is FunctionType and (is_marked(member) or not name.startswith("__") and name != "snapshot"):
                self.all.append(Method(name, member))
            elif is_marked(member):
                self.faults.append(Fault(cls, name, "expected an ordinary method, with `self`"))
        targets = {*timer_targets(), *HOOKS}
        self.declared = [method for method in self.all if is_marked(method.function) or method.name in targets]
        self.faults += [fault for method in self.declared for fault in method.faults]
        if not self.faults and all(method.kind == TIMER for method in self.declared):
            self.faults.append(
                Fault(
                    cls, "", "a machine with timers or events needs methods with `@command` or `@query`, and no `apply`"
                )
            )
        self.events: dict[str, Form] = {}
        for topic, kind in events.items():
            try:
                topic_of(topic)
                self.events[topic] = catalog.of_type(kind, cls)
            except Faults as found:
                self.faults += found.faults
            except ValueError as error:
                self.faults.append(Fault(cls, "", str(error)))


def topic_of(topic: str) -> bytes:
    if isinstance(topic, str):
        data = (topic if topic.isascii() else SURROGATE.sub("\ufffd", topic)).encode()
        if 0 < len(data) <= MAX_TOPIC_BYTES and (topic.isprintable() or not CONTROL.search(data)):
            return data
    raise ValueError(
        f"{short(topic)} is not a valid topic: "
        f"expected a string of 1 to {MAX_TOPIC_BYTES} bytes without control characters"
    )
