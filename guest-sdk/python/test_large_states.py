"""A large state is written and read in runs, with little memory beside its own."""

import json
import tracemalloc
import unittest
from dataclasses import dataclass, field
from importlib import import_module
from io import BytesIO
from unittest.mock import patch
from uuid import UUID

from coracle import machine
from coracle.catalog import catalog
from coracle.migration import migrated
from coracle.splitting import Long
from coracle.state import dump, load, read_state

random_states = import_module("test_random_states")
chance, kinds, main = random_states.chance, random_states.kinds, random_states.main


def in_pieces(data, size=7):
    return read_state(data[at : at + size] for at in range(0, len(data), size))


class SmallRuns(unittest.TestCase):
    """With sizes this small, all containers of a random state are long."""

    def shrink(self):
        for module in "mappings", "migration", "sequences":
            self.enterContext(patch(f"coracle.{module}.SHORT", 1))
        for name, size in (
            ("walks.MIN_RUN", 1),
            ("walks.MAX_RUN", 2),
            ("packing.BLOCK_BYTES", 500),
            ("splitting.WINDOW", 24),
        ):
            self.enterContext(patch(f"coracle.{name}", size))
        self.enterContext(patch("coracle.splitting.MIN_COMPRESSED", 40))

    def test_runs_change_neither_the_text_nor_the_state(self):
        form, states = catalog.of_type(main.Everything), [*map(main.everything, range(5))]
        texts = [dump(form, state) for state in states]
        self.shrink()
        for seed, (state, text) in enumerate(zip(states, texts)):
            with self.subTest(seed):
                self.assertEqual(dump(form, state), text)
                self.assertIsNone(chance.difference(state, load(form, in_pieces(text))))
                self.assertIsNone(chance.difference(state, load(form, migrated(in_pieces(text), lambda state: None))))

    def test_text_is_split_as_json_would_parse_it(self):
        self.shrink()
        value = {
            "a": [1e-7, 10**40, 'é😀,]"}' * 9, [], {}] * 3,
            "b": {"x" * 50: [[0] * 30] * 3, "y": None, "z": 1.5e300},
            "c": 0,
        }
        form = catalog.any
        for text in json.dumps(value, indent=30), json.dumps(value, ensure_ascii=False, separators=(",", ":")):
            for size in 1, 5, 33:
                saved = in_pieces(text.encode(), size)
                self.assertIs(type(saved.json), Long)
                self.assertEqual(load(form, saved), value)
        self.assertEqual(load(form, in_pieces(b"[" + b" " * 99 + b"]")), [])
        many = "1," * 50
        for text in (
            f"[{many}]",
            f"[{many}1",
            f"[{many}1}}",
            f"[{many}1 1]",
            f'[{many}"a]',
            f'{{"a":[{many}1],2:3}}',
            f"[{many}NaN]",
        ):
            with self.subTest(text[-9:]), self.assertRaises(ValueError):
                load(form, in_pieces(text.encode()))

    def test_a_text_that_looks_like_a_packed_part_stays_text(self):
        self.shrink()
        value = ["~#packed", [1, 2], 'a"~#packed', {"~#packed'": [3, 4]}]
        self.assertEqual(json.loads(dump(catalog.any, value)), value)

    def test_a_fault_has_its_place_in_the_whole_list(self):
        self.shrink()
        form = catalog.of_type(list[int])
        with self.assertRaisesRegex(ValueError, r"\[70\]"):
            dump(form, [0] * 70 + [iter([])])
        with self.assertRaisesRegex(ValueError, r"\[70\]"):
            load(form, in_pieces(json.dumps([0] * 70 + ["a"]).encode()))


@dataclass(slots=True)
class Entry:
    id: UUID
    note: str


@dataclass
class Link:
    next: "Link | None"


class Idle:
    def apply(self, command: str): ...
    def query(self): ...


class Book(Idle):
    entries: dict[UUID, Entry] = field(default_factory=dict)
    chain: Link | None = None


def peak(work):
    tracemalloc.start()
    try:
        result = work()
        return result, tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


class Memory(unittest.TestCase):
    migrating = machine(migrate=lambda state: None)(Book)

    def test_a_state_needs_no_multiple_of_its_size(self):
        entries, size = peak(lambda: {key: Entry(key, f"😀 {key.int}") for key in (UUID(int=n) for n in range(12_000))})
        form, file = catalog.of_type(self.migrating), BytesIO()
        self.migrating(entries).snapshot(file)
        data = file.getvalue()
        with open("/dev/null", "wb") as nowhere:
            self.assertLess(peak(lambda: self.migrating(entries).snapshot(nowhere))[1], 1.5 * size)
        self.assertLess(peak(lambda: load(form, in_pieces(data, 1 << 16)))[1], 2 * size)
        book, needed = peak(lambda: self.migrating.restore(BytesIO(data)))
        self.assertLess(needed, 3.5 * size)
        self.assertEqual(book.entries, entries)

    def test_a_long_chain_is_migrated_without_a_frame_for_each_link(self):
        book, file = self.migrating(), BytesIO()
        for _ in range(10_000):
            book.chain = Link(book.chain)
        book.snapshot(file)
        with patch("coracle.state.unlimited.__wrapped__.__defaults__", (20_000,)):
            link, links = self.migrating.restore(BytesIO(file.getvalue())).chain, 0
        while link:
            link, links = link.next, links + 1
        self.assertEqual(links, 10_000)

    def test_a_migration_may_make_a_chain(self):
        def migrate(state):
            for _ in range(2000):
                state["chain"] = {"next": state["chain"]}

        link, links = load(catalog.of_type(self.migrating), migrated(in_pieces(b'{"chain":null}'), migrate)).chain, 0
        while link:
            link, links = link.next, links + 1
        self.assertEqual(links, 2000)
