"""An upgrade must not give the stored numbers of an enum to other members."""

import json
from enum import Enum, Flag, IntEnum
from typing import Any, Literal

from coracle import Refused, host
from coracle.definition import definitions
from coracle.testing import Harness, upgraded
from test_table_conversion import PluginTest, request
from test_table_upgrades import build, record
from test_tables import put

BEFORE, INSERTED = "BOOKED DONE", "BOOKED ARRIVED DONE"


def status(names: str, base: Any = Enum) -> Any:
    return base("Status", names)


def holding_done(base: Any = Enum) -> Harness[Any]:
    kind = status(BEFORE, base)
    return put(Harness(build(kind)), {7: kind.DONE})


class Renumbering(PluginTest):
    def test_an_inserted_member_is_refused(self) -> None:
        for base in Enum, IntEnum, Flag:
            self.assertRaisesRegex(Refused, "Status.DONE", upgraded, holding_done(base), build(status(INSERTED, base)))

    def test_swapped_members_are_refused_at_any_depth(self) -> None:
        before, after = status(BEFORE), status("DONE BOOKED")
        row = record(("counts", dict[before, int]))
        old = put(Harness(build(row)), {7: row({before.DONE: 1})})
        self.assertRaisesRegex(Refused, "Status.BOOKED", upgraded, old, build(record(("counts", dict[after, int]))))

    def test_members_in_a_literal_are_protected(self) -> None:
        before, after = status(BEFORE), status("DONE BOOKED")
        old = put(Harness(build(Literal[before.BOOKED, before.DONE])), {7: before.DONE})
        self.assertRaisesRegex(Refused, "Status.BOOKED", upgraded, old, build(Literal[after.BOOKED, after.DONE]))

    def test_appending_renaming_and_migrating_are_allowed(self) -> None:
        for new, name in [
            (build(status("BOOKED DONE MISSED")), "DONE"),
            (build(status("BOOKED SEEN")), "SEEN"),
            (build(status(INSERTED), version=2, migrate=lambda row, _: row + 1), "DONE"),
        ]:
            self.assertEqual(upgraded(upgraded(holding_done(), new), new).state.users[7].name, name)
        upgraded(Harness(build(status(BEFORE))), build(status(INSERTED)))

    def test_a_migration_cannot_renumber_keys(self) -> None:
        key = status(BEFORE)
        old = put(Harness(build(int, key)), {key.DONE: 1})
        new = build(int, status(INSERTED), version=2, migrate=lambda row, _: row)
        self.assertRaisesRegex(Refused, "Status.DONE", upgraded, old, new)

    def test_a_plugin_refuses_to_convert_the_rows(self) -> None:
        old, new = build(status(BEFORE)), build(status(INSERTED))
        layouts = [definitions[each].database(None).declaration()["declared"][0] for each in (old, new)]
        node = self.start(new)
        entry = {"current": 2, "layouts": dict(enumerate(layouts, 1))}
        host.store.put(b".catalog", b"users", 0, json.dumps(entry).encode())
        node.plugin.init()
        self.assertIn("Status.DONE", node.apply(request(b"2"), due=1)[0][1])
