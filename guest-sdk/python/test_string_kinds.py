"""An upgrade must not read the base64 of saved bytes as text, nor saved text as base64."""

import unittest
from base64 import b64decode
from enum import Enum
from io import BytesIO
from typing import Any

from coracle import Refused, Table, string_kinds, table
from coracle.testing import Harness, upgraded
from test_state_enums import build
from test_table_upgrades import record
from test_tables import machine_of


class Code(bytes):
    pass


class Stage(Enum):
    PAID = "paid"


class StringKinds(unittest.TestCase):
    def upgrade(self, before: Any, value: Any, after: Any, **options: Any) -> Any:
        return upgraded(Harness(build(before, value)), build(after | None, None, **options)).state.value

    def test_a_change_between_text_and_bytes_is_refused(self) -> None:
        changes: list[tuple[Any, Any, Any]] = [
            (bytes, b"abc", str),
            (bytes, b"abc", str | bytes),
            (bytes, b"abc", Any),
            (bytearray, bytearray(b"abc"), str),
            (Code, Code(b"abc"), str),
            (str, "paid", bytes),
            (str, "paid", bytearray),
            (Any, "paid", bytes),
            (Stage, Stage.PAID, bytes),
            (list[str], ["paid"], set[bytes]),
            (tuple[int, str], (1, "paid"), tuple[int, bytes]),
            (tuple[str, str], ("paid", "paid"), list[bytes]),
            (list[bytes], [b"abc"], tuple[str]),
            (dict[int, bytes], {1: b"abc"}, dict[int, str]),
            (dict[str, int], {"paid": 1}, dict[bytes, int]),
            (dict[tuple[int, str], int], {(1, "paid"): 1}, dict[tuple[int, bytes], int]),
        ]
        for change in changes:
            with self.subTest(change), self.assertRaisesRegex(Refused, r"value\S* was saved as .*migrate"):
                self.upgrade(*change)

    def test_the_error_names_a_field_of_a_shared_record(self) -> None:
        before: Any = record(("key", bytes))
        after: Any = record(("key", str))
        with self.assertRaisesRegex(Refused, r"value\[\].key was saved as bytes"):
            self.upgrade(list[before], [before(b"abc")] * 2, list[after])

    def test_a_map_that_becomes_a_table_is_checked(self) -> None:
        old = Harness(machine_of(keys=(dict[int, bytes], {1: b"abc"})))
        self.assertRaisesRegex(Refused, "keys", upgraded, old, machine_of(keys=(Table[int, str], table())))

    def test_only_a_migration_that_converts_the_value_is_accepted(self) -> None:
        self.assertRaises(Refused, self.upgrade, str, "paid", bytes, migrate=lambda state: state)
        self.assertEqual(self.upgrade(str, "paid", bytes, migrate=lambda s: {"value": s["value"].encode()}), b"paid")
        as_text = self.upgrade(bytes, b"abc", str, migrate=lambda s: {"value": b64decode(s["value"]).decode()})
        self.assertEqual(as_text, "abc")

    def test_a_converted_value_may_equal_the_base64_of_another(self) -> None:
        def upgrade(convert: Any) -> Any:
            saved = [b"abc", b"YWJj"]
            return self.upgrade(list[bytes], saved, list[str], migrate=lambda s: {"value": convert(s["value"])})

        self.assertEqual(upgrade(lambda saved: [b64decode(each).decode() for each in saved]), ["abc", "YWJj"])
        self.assertRaises(Refused, upgrade, lambda saved: ["abc", saved[1]])
        self.assertRaises(Refused, upgrade, lambda saved: [each.encode().decode() for each in saved])

    def test_a_migration_that_adds_a_key_must_still_convert_the_others(self) -> None:
        def add(state: Any) -> Any:
            return {"value": {**state["value"], '[2,"YWJj"]': 1}}

        with self.assertRaises(Refused):
            self.upgrade(dict[tuple[int, str], int], {(1, "paid"): 1}, dict[tuple[int, bytes], int], migrate=add)

    def test_a_change_that_keeps_the_value_is_accepted(self) -> None:
        changes: list[tuple[Any, Any, Any]] = [
            (bytes, b"abc", bytearray),
            (bytes, b"abc", bytes | str),
            (Any, b"abc", bytes),
            (str, "paid", str | bytes),
            (str | None, None, bytes),
            (list[str], [], list[bytes]),
        ]
        for before, value, after in changes:
            self.assertEqual(self.upgrade(before, value, after), value)
        self.assertEqual(self.upgrade(tuple[bytes, str | None], (b"abc", None), list[bytes | None]), [b"abc", None])

    def test_a_state_without_marks_is_read_as_before(self) -> None:
        self.assertEqual(build(bytes, b"").restore(BytesIO(b'{"value":"YWJj"}')).value, b"abc")

    def test_the_mark_is_that_of_the_go_sdk(self) -> None:
        mark = string_kinds.mark(".value", string_kinds.BYTES)
        self.assertEqual(mark.translate(bytes.maketrans(b" \t", b"01")), b"11011000000101001101110100000111\r")
