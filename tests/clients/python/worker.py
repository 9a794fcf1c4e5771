"""Processes the queue `jobs` with the given number of tasks, and reports each step. See tests/queue.rs."""

import asyncio
import os
import sys

from coracle_client import AsyncClient, NotApplied, NotYet, Refused, Unknown


def report(word, taken):
    os.write(1, f"{word} {taken['job']} {taken['ticket']}\n".encode())


async def work(jobs):
    while True:
        try:
            taken = await jobs.command("take", {"seconds": 10}, wait=60)
        except (NotYet, NotApplied, Unknown):
            continue
        report("taken", taken)
        try:
            await jobs.command("done", {"ticket": taken["ticket"]})
            report("done", taken)
        except (Refused, NotApplied):
            report("failed", taken)
        except Unknown:
            report("unknown", taken)


async def main():
    async with AsyncClient() as client:
        await asyncio.gather(*(work(client.fsm("jobs")) for _ in range(int(sys.argv[1]))))


asyncio.run(main())
