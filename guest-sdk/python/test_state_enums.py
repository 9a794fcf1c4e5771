"""An upgrade must not give the numbers of an enum in the state or in a timer to other members."""

import json
import unittest
from enum import Enum, Flag, IntEnum
from io import BytesIO
from typing import Any, Literal

from coracle import Refused, after, command, enums, from_json, machine
from coracle.testing import Harness, upgraded
from test_table_enums import BEFORE, INSERTED, status
from test_table_upgrades import record


def build(kind: Any, first: Any, migrate: Any = None, **members: Any) -> Any:
    @command
    def touch(self: Any) -> None:
        pass

    members |= {"__annotations__": {"value": kind}, "value": first, "touch": touch}
    return machine(migrate=migrate)(type("Clinic", (), members))


def holding_last(kind: Any, **options: Any) -> Any:
    return build(kind, [*kind][-1], **options)


def with_timer(kind: Any) -> Any:
    @machine
    class Clinic:
        @command
        def plan(self) -> None:
            after(5, self.change, kind.DONE)

        def change(self, to: kind) -> None:
            pass

    return Clinic


def saved(cls: Any) -> bytes:
    file = BytesIO()
    Harness(cls).state.snapshot(file)
    return file.getvalue()


class Renumbering(unittest.TestCase):
    def assert_refused(self, old: Any, new: Any) -> None:
        self.assertRaisesRegex(Refused, "Status.DONE was saved as 2", upgraded, Harness(old), new)

    def test_an_inserted_member_is_refused(self) -> None:
        for base in Enum, IntEnum, Flag:
            self.assert_refused(holding_last(status(BEFORE, base)), holding_last(status(INSERTED, base)))

    def test_enums_are_found_at_any_depth(self) -> None:
        def types_around(kind: Any) -> list[Any]:
            return [dict[kind, Any], list[tuple[int, kind]], record(("seen", set[kind])), Literal[kind.DONE]]

        for old, new in zip(types_around(status(BEFORE)), types_around(status(INSERTED))):
            self.assert_refused(build(old | None, None), build(new | None, None))

    def test_timer_arguments_are_protected(self) -> None:
        old = Harness(with_timer(status(BEFORE)))
        old.call("plan")
        self.assertRaisesRegex(Refused, "Status.DONE", upgraded, old, with_timer(status(INSERTED)))

    def test_an_unrelated_migration_does_not_disable_the_check(self) -> None:
        restore = classmethod(lambda cls, file: from_json(cls, json.load(file)))
        old = holding_last(status(BEFORE))
        for options in {"migrate": lambda state: state}, {"restore": restore}:
            self.assert_refused(old, holding_last(status(INSERTED), **options))
            self.assertEqual(upgraded(Harness(old), holding_last(status(BEFORE), **options)).state.value.name, "DONE")

    def test_appending_renaming_and_converting_are_allowed(self) -> None:
        old = Harness(holding_last(status(BEFORE)))
        for new, name in [
            (holding_last(status("BOOKED DONE MISSED")), "DONE"),
            (holding_last(status("BOOKED SEEN")), "SEEN"),
            (holding_last(Enum("Stage", INSERTED), migrate=lambda _: {"value": 3}), "DONE"),
        ]:
            self.assertEqual(upgraded(old, new).state.value.name, name)

    def test_the_state_remains_plain_json(self) -> None:
        self.assertEqual(saved(holding_last(status(BEFORE))).rstrip(b" \t"), b'{"value":2}')
        self.assertEqual(saved(build(int, 2)), b'{"value":2}')

    def test_the_numbers_are_found_in_pieces_of_any_size(self) -> None:
        data = b'{"text":"   "}' + enums.trailer({"Status.DONE": [2]})
        for size in range(1, len(data) + 1):
            pieces = [data[at : at + size] for at in range(0, len(data), size)]
            self.assertRaises(ValueError, list, enums.checked(pieces, {"Status.DONE": [3]}))

    def test_other_whitespace_is_ignored(self) -> None:
        new, trailer = holding_last(status(INSERTED)), enums.trailer({"Status.DONE": [2]})
        malformed: list[Any] = [[1], {"Status.DONE": 2}, {"Status.DONE": [[]]}]
        for end in [*(trailer[:size] for size in range(len(trailer))), *map(enums.trailer, malformed)]:
            self.assertEqual(new.restore(BytesIO(b'{"value":1}' + end)).value.name, "BOOKED")
