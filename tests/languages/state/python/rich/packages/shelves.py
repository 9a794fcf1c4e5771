"""Stands for a package of somebody else's."""


class Shelf:
    """Keeps its items sorted."""

    __hash__ = None

    def __init__(self, items=()):
        self.items = sorted(items)

    def __iter__(self):
        return iter(self.items)

    def __eq__(self, other):
        return self.items == other.items
