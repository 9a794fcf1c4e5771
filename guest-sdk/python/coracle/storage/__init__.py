"""Implements tables on the host's store (docs/reference/contract-tables.md). Imported only by machines with tables."""
