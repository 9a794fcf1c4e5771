"""Prints the names of the groups, or the answer to a query, under CPython."""

import sys

from main import GROUPS, Cases

print(Cases().query(sys.argv[1]) if sys.argv[1:] else "\n".join(GROUPS))
