"""Cases for packages that read data files, import modules lazily, or are installed as editable."""

import pkgutil
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import partial
from importlib import import_module, metadata, resources
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo, available_timezones

import harbour_fees
import pytz
from croniter import croniter
from dateutil import tz
from language import Cases

ZONES = ["UTC", "America/New_York", "Europe/Kyiv", "Asia/Kolkata", "Australia/Lord_Howe", "Mars/Olympus"]
# Ordinary times, and times in a gap and in a repeated hour.
TIMES = ["1975-06-01T09:00", "2030-07-01T09:00", "2030-03-10T02:30", "2030-11-03T01:30"]


def in_all_zones(run: Callable[[str, datetime], object]) -> Callable[[], Cases]:
    return lambda: ((f"{zone} {it}", partial(run, zone, datetime.fromisoformat(it))) for zone in ZONES for it in TIMES)


def described(moment: datetime) -> list[object]:
    return [moment.isoformat(), moment.tzname(), (moment + timedelta(days=180)).isoformat()]


def next_runs(zone: str, start: datetime) -> list[str]:
    schedule = croniter("30 2 * * *", start.replace(tzinfo=UTC).astimezone(ZoneInfo(zone)))
    return [schedule.get_next(datetime).isoformat() for _ in range(2)]


def lazy_package() -> Any:
    import idna

    # This module has its own lazy import, of a large table.
    return idna.encode("K\xf6nigsg\xe4\xdfchen", uts46=True)


def files() -> Cases:
    folder = Path(harbour_fees.__file__).parent
    yield "text", lambda: (folder / "fees.csv").read_text()
    yield "resource", lambda: resources.files("harbour_fees").joinpath("fees.csv").read_bytes()
    yield "pkgutil", lambda: pkgutil.get_data("harbour_fees", "fees.csv")
    yield "listing", lambda: sorted(path.name for path in folder.glob("*.*"))
    yield "missing file", lambda: (folder / "rates.csv").read_text()
    yield "lazy module", lambda: import_module("harbour_fees.discounts").PERCENT
    yield "missing module", lambda: import_module("harbour_fees.surcharges")
    yield "missing package", lambda: import_module("harbour_rates")
    yield "version", lambda: metadata.version("croniter")
    yield "zones", lambda: "Asia/Tokyo" in available_timezones()


GROUPS: dict[str, Callable[[], Cases]] = {
    "zoneinfo": in_all_zones(lambda zone, time: described(time.replace(tzinfo=ZoneInfo(zone)))),
    "dateutil": in_all_zones(lambda zone, time: described(time.replace(tzinfo=tz.gettz(zone)))),
    "pytz": in_all_zones(lambda zone, time: described(pytz.timezone(zone).localize(time))),
    "croniter": in_all_zones(next_runs),
    "files": files,
    "lazy_package": lambda: iter([("idna", lazy_package)]),
}
