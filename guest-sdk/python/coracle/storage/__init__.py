"""Tables on the store of the host (docs/reference/contract-tables.md). Only a machine that has some imports this."""
