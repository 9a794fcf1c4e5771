"""The state of the running call, which all tables of a machine share."""

from collections import defaultdict
from typing import Any

from .draws import Draws
from .held import Parts
from .lookups import Lookups
from .store import Store


class Transaction:
    def __init__(self, store: Store) -> None:
        self.store = store
        # Identifies the running call. None between calls, when rows can be read but are not tracked.
        self.call: object = None
        self.may_write = False
        self.parts = Parts()
        self.is_untracked = False
        # None unless the call converts a row for an upgrade.
        self.lookups: Lookups | None = None
        self.draws: Draws | None = None
        # The rows that an untracked query has read, by table and key, so that a key always gives the same object.
        self.loaded: defaultdict[object, dict[str, Any]] = defaultdict(dict)

    def must_write(self, name: str) -> None:
        if not self.may_write:
            raise RuntimeError(f"only a command can change the table {name} or its rows: in a query, change a copy")
