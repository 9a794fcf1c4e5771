"""Caches the leader of each fsm, and the endpoint at which each node has responded."""

import time

# The maximum number of cached leaders. A cache miss costs one forwarded call.
MAX_LEADERS = 1 << 16
# Seconds before and between probes for node IDs. The first delay lets a short program finish without probing.
FIRST_PROBE_DELAY = 1.0
PROBE_INTERVAL = 10.0


class Leaders:
    """The leader cache. Threads share it without a lock, because a lost update costs only one extra hop."""

    def __init__(self) -> None:
        self.by_fsm: dict[str, int] = {}
        self.reached: dict[int, str] = {}
        self._probe_due = time.monotonic() + FIRST_PROBE_DELAY

    def note(self, fsm: str, node: int) -> None:
        if len(self.by_fsm) >= MAX_LEADERS and fsm not in self.by_fsm:
            self.by_fsm = {}
        self.by_fsm[fsm] = node

    def reach(self, node: int, endpoint: str) -> None:
        if self.reached.get(node) != endpoint:
            self.lose(endpoint)
            self.reached[node] = endpoint

    def lose(self, endpoint: str) -> None:
        for node, known in self.reached.copy().items():
            if known == endpoint:
                self.reached.pop(node, None)

    def due_for_probe(self, endpoints: list[str]) -> list[str]:
        """Returns the endpoints whose node IDs should be requested now."""
        now = time.monotonic()
        if now < self._probe_due:
            return []
        self._probe_due = now + PROBE_INTERVAL
        known = self.reached.copy().values()
        return [endpoint for endpoint in endpoints if endpoint not in known]
