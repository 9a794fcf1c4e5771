"""Stored times survive a change of the time zone database."""

import struct
import sys
import unittest
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from io import BytesIO
from types import SimpleNamespace
from unittest.mock import patch
from zoneinfo import ZoneInfo

from coracle import Table, after, command, machine, table, timer
from coracle.catalog import catalog
from coracle.storage.declaration import declaration_of
from coracle.storage.shapes import Shape
from coracle.testing import BadCall, Harness, upgraded
from test_tables import keys_of, machine_of, put, run

BOOKED = "2030-07-01T10:00:00-04:00[Test/Town]"


@contextmanager
def zone_with(rule):
    """Gives every zone name a POSIX rule, through a TZif file without transitions."""
    block = struct.pack(">5s15x6lLBB4s", b"TZif2", 0, 0, 0, 0, 1, 4, 0, 0, 0, b"UTC")
    zone = ZoneInfo.from_file(BytesIO(2 * block + f"\n{rule}\n".encode()), key="Test/Town")
    with patch("coracle.times.zone_named", return_value=zone):
        yield zone


@dataclass
class Visit:
    at: datetime


@machine
class Diary:
    visits: Table[int, Visit] = table(indexes=["at"])
    times: list[datetime] = field(default_factory=list)

    @command
    def book(self, at: datetime) -> None:
        self.visits[1] = Visit(at)
        self.times.append(at)
        after(5, self.remind, at)

    @timer
    def remind(self, at: datetime) -> None:
        self.times.append(at)


class Zones(unittest.TestCase):
    def test_rows_states_and_timers_keep_their_instants_under_new_rules(self):
        diary = Harness(Diary)
        with zone_with("OLD4"):
            diary.book(BOOKED)
        with zone_with("NEW3") as zone:
            diary = upgraded(diary, Diary)
            diary.advance(5)
            expected = datetime(2030, 7, 1, 11, tzinfo=zone)
            times = [diary.state.visits.by("at", expected).first().at, *diary.state.times]
            self.assertEqual(repr(times), repr([expected] * 3))

    def test_a_client_must_send_the_offset_of_the_zone(self):
        with zone_with("NEW3"):
            self.assertRaisesRegex(BadCall, "offset", Harness(Diary).book, BOOKED)
            Harness(Diary).book("2030-07-01T14:00:00Z[Test/Town]")

    # A class that another test has registered would make untyped rows opaque, which hides the fingerprint.
    @patch.dict(catalog.forms, clear=True)
    def test_a_build_with_other_zones_declares_another_row_type(self):
        def row_types(row):
            declared = table()
            declared.name, declared.kind = "rows", (Table[int, row], Diary)
            for tzdata in None, SimpleNamespace(IANA_VERSION="2024b"), SimpleNamespace(IANA_VERSION="2025b"):
                with patch.dict(sys.modules, tzdata=tzdata):
                    yield str(declaration_of(Diary, [Shape(declared)], []))

        self.assertEqual([len(set(row_types(row))) for row in (Visit, ZoneInfo, dict, str)], [3, 3, 3, 1])

    def test_an_index_sees_a_move_within_the_repeated_hour(self):
        def postpone(state):
            visit = state.users[1]
            visit.at = (visit.at.astimezone(UTC) + timedelta(hours=1)).astimezone(zone)
            return keys_of(state.users.by("at", visit.at))

        with zone_with("CET-1CEST,M3.5.0,M10.5.0/3") as zone:
            diary = Harness(machine_of(users=(Table[int, Visit], table(indexes=["at"]))))
            put(diary, {1: Visit(datetime(2026, 10, 25, 2, 30, tzinfo=zone))})
            self.assertEqual(run(diary, postpone), [1])
