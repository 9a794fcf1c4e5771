"""A program written against the Python library and a generated client of 0.4.0. This file never changes."""

import asyncio

from coracle_client import AsyncClient, Client
from depot import AsyncDepot, Depot


async def label_shelf() -> None:
    async with AsyncClient(timeout=60) as client:
        await AsyncDepot(client).label("east", 1, "top")


with Client(timeout=60) as client:
    depot = Depot(client)
    print(*(depot.add(402, idempotency_key="once") for _ in range(2)))
    print(*depot.bound_for("town-1"))
    for parcel in (depot.parcel(401), depot.parcel(402)):
        print(f"{parcel.town} {parcel.grams}" if parcel else "no parcel")
    asyncio.run(label_shelf())
    print(depot.shelves_in("east")[0].label)
