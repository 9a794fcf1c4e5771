"""The shared cases, and a comparison of values that does not depend on the language that wrote them."""

import json
import re
from base64 import b64decode
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from typing import Any, NamedTuple

LANGUAGES = ["rust", "go", "javascript", "python"]
SECOND = 10**9
# The smallest step of each language's times and durations, in nanoseconds.
RESOLUTION = {"rust": 1, "go": 1, "javascript": 10**6, "python": 10**3}


class Case(NamedTuple):
    field: str
    json: str
    equal: str | None = None
    refused: str | list[str] = ""

    def __str__(self) -> str:
        return f"{self.field}={self.json}"

    def fits(self, language: str) -> bool:
        return self.refused != "all" and language not in self.refused

    def expected(self, *languages: str) -> Any:
        """The meaning of the value after it has passed through machines in these languages."""
        value = meaning(self.field, json.loads(self.json))
        if self.field in ("time", "instant", "duration"):
            return value - value % max(RESOLUTION[language] for language in languages)
        return value


def read_cases(name: str) -> list[Case]:
    return [Case(**case) for case in json.loads(Path(__file__).with_name(name).read_bytes())]


CASES = read_cases("cases.json")
MACHINE_CASES = CASES + read_cases("machine_cases.json")


def meaning(field: str, value: Any) -> Any:
    """Converts parsed JSON into one form per type. Times and durations become nanoseconds."""
    match field, value:
        case "time" | "instant", str():
            fraction = "".join(re.findall(r"\.\d+", value))
            seconds = datetime.fromisoformat(value.replace(fraction, "")).timestamp()
            return int(seconds) * SECOND + int(Decimal(fraction or 0) * SECOND)
        case "instant", dict():
            return value["secs_since_epoch"] * SECOND + value["nanos_since_epoch"]
        case "duration", dict():
            return value["secs"] * SECOND + value["nanos"]
        case "duration", str():
            return int(Decimal(value) * SECOND)
        case "waits", _:
            pairs = value.items() if isinstance(value, dict) else value
            return {meaning("duration", json.loads(key) if "{" in key else key): item for key, item in pairs}
        case "blob" | "buffer", _:
            return b64decode(value) if isinstance(value, str) else bytes(value)
        case "amount", str():
            return Decimal(value)
        case "tags", list():
            return sorted(value)
    return value
