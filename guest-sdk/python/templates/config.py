import time
from dataclasses import dataclass, field

from coracle import Refused, command, emit, index, machine, query


@dataclass
class Entry:
    key: str
    value: str | None
    version: int


def next_version(last: int) -> int:
    """Returns a larger version. A restore rewinds the counter, but the log index and the time keep increasing."""
    return max(last + 1, index() + time.time_ns() // 1000)


@machine(events={"key/": Entry})
class Config:
    """Settings that clients watch. Each change has a larger version."""

    values: dict[str, Entry] = field(default_factory=dict)
    version: int = 0

    @command
    def set(self, key: str, value: str, if_version: int | None = None) -> int:
        """Sets a key, and returns its new version. A missing key has version 0."""
        # The key becomes part of a topic.
        if len(key.encode()) > 200 or any(c < " " or c == "\x7f" for c in key):
            raise Refused("a key has at most 200 bytes, and no control characters")
        version = self.values[key].version if key in self.values else 0
        if if_version not in (None, version):
            raise Refused(f"{key} has version {version}")
        self.version = next_version(self.version)
        self.values[key] = Entry(key, value, self.version)
        emit(f"key/{key}", self.values[key])
        return self.version

    @command
    def remove(self, key: str) -> bool:
        """Removes a key, and returns whether it existed."""
        if self.values.pop(key, None) is None:
            return False
        self.version = next_version(self.version)
        emit(f"key/{key}", Entry(key, None, self.version))
        return True

    @query
    def get(self, key: str) -> Entry | None:
        return self.values.get(key)

    @query
    def entries(self, prefix: str = "") -> list[Entry]:
        return [self.values[key] for key in sorted(self.values) if key.startswith(prefix)]
