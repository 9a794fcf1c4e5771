"""The state of the running call, which all tables of a machine share."""

from .held import Parts
from .store import Store


class Transaction:
    def __init__(self, store: Store) -> None:
        self.store = store
        # A token of the running call. Between calls, rows can be read and are not held.
        self.call: object = None
        self.may_write = False
        self.has_written = False
        self.parts = Parts()

    def must_write(self, name: str) -> None:
        if not self.may_write:
            raise RuntimeError(f"only a command can change the table {name} or its rows: in a query, change a copy")
