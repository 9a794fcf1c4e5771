// A program written against the TypeScript library and a generated client of 0.4.0. This file never changes.

import { connect } from "coracle-client";
import { Depot } from "./depot.js";

const client = await connect({ timeoutMs: 60_000 });
const depot = new Depot(client);
const add = () => depot.add({ count: 402 }, { idempotencyKey: "once" });
console.log(`${await add()} ${await add()}`);
console.log((await depot.boundFor({ town: "town-1" })).join(" "));
for (const id of [401, 402]) {
  const parcel = await depot.parcel({ id });
  console.log(parcel ? `${parcel.town} ${parcel.grams}` : "no parcel");
}
await depot.label({ hall: "east", level: 1, label: "top" });
console.log((await depot.shelvesIn({ hall: "east" }))[0].label);
client.close();
