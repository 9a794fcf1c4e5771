"""Random states of all types come back as they were. The machine that makes them is also built and run in a cluster."""

import sys
import unittest
from importlib import import_module
from io import BytesIO
from pathlib import Path

from coracle.catalog import catalog
from coracle.migration import migrated
from coracle.state import dump, load, parse_state

RICH = Path(__file__).resolve().parents[2] / "tests/languages/state/python/rich"
sys.path += [str(RICH), str(RICH / "packages")]
main, chance, kinds = map(import_module, ["main", "chance", "kinds"])
sys.modules["main"].Machine()


class RandomStates(unittest.TestCase):
    def check(self, kind, value):
        form = catalog.of_type(kind)
        data = dump(form, value)
        back = load(form, parse_state(data.decode()))
        self.assertIsNone(chance.difference(value, back), data[:2000])
        self.assertEqual(dump(form, back), data)
        return data

    def test_a_value_of_each_type(self):
        for seed in range(12):
            for kind in kinds.KINDS:
                with self.subTest(seed=seed, kind=kind):
                    self.check(kinds.Box[kind], kinds.Box(chance.Chance(f"{seed} {kind}").value(kind)))

    def test_values_of_all_types_that_share_objects(self):
        for seed in range(30):
            with self.subTest(seed):
                self.check(main.Everything, main.everything(seed))

    def test_a_migration_that_changes_nothing_loses_nothing(self):
        form = catalog.of_type(main.Everything)
        for seed in range(30):
            with self.subTest(seed):
                state = main.everything(seed)
                saved = migrated(parse_state(dump(form, state).decode()), lambda state: None)
                self.assertIsNone(chance.difference(state, load(form, saved)))

    def test_all_calls_of_the_host_reach_one_state(self):
        main.Machine().init()
        self.assertEqual(main.Machine().query(b""), b"0 states, 0 links")

    def test_a_whole_machine_with_a_long_chain(self):
        rich, file = main.Rich(), BytesIO()
        for command in main.Seed(1), main.Grow(20_000), import_module("orders").Buy("buy", 1):
            rich.apply(command)
        rich.snapshot(file)
        self.assertEqual(main.Rich.restore(BytesIO(file.getvalue())).query(), "1 states, 20000 links")
