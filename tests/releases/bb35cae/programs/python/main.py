"""A program as it was written against the Python library and a generated client of 0.2.0. It never changes."""

import asyncio

from coracle_client import AsyncClient, BadCall, Client, NotYet, Refused
from jobs import AsyncJobs, Jobs


def by_the_library(client: Client) -> None:
    fsm = client.fsm("jobs")
    pushed = fsm.command_at("push", {"job": "a"})
    print(pushed.value, fsm.query("stats", consistency="stale", min_index=pushed.index)["ready"])
    print(fsm.command("take", {"seconds": 3600}, wait=60)["job"])
    for method, arguments in [("take", None), ("done", {"ticket": 9}), ("nothing", None)]:
        try:
            fsm.command(method, arguments, wait=0.05)
        except NotYet as error:
            print(error.code, error.topic)
        except Refused as error:
            print(error.code, error.reason)
        except BadCall as error:
            print(error.code)
    with fsm.watch("ready", index=0) as watch:
        event = next(watch)
        print(event.topic, event.data)


async def finish(ticket: int) -> None:
    async with AsyncClient(timeout=60) as client:
        await AsyncJobs(client).done(ticket)


with Client(timeout=60) as client:
    by_the_library(client)
    jobs = Jobs(client)
    before = jobs.stats_at()
    jobs.push("b")
    asyncio.run(finish(jobs.take(seconds=3600).ticket))
    print(next(iter(jobs.watch_done(index=before.index))).data, jobs.stats().taken)
