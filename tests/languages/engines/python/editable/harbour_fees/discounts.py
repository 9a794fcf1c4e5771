"""A module that is first imported during a call."""

PERCENT = 7
