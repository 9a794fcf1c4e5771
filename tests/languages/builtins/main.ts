// Uses what JavaScript has beside the language, with the types of coracle.d.ts alone.

import { z } from "zod";

const Visit = z.object({ page: z.string(), at: z.date(), length: z.string().transform((text) => text.length) });

const Stay = z.object({ at: z.date() });
const Plan = z.object({
  byId: z.map(z.number(), Stay),
  byDay: z.map(z.date(), z.bigint()),
  stays: z.set(Stay),
  end: z.union([z.object({ kind: z.literal("count"), n: z.bigint() }), Stay.extend({ kind: z.literal("time"), n: z.number() })]),
});

export default class Visits {
  static commands = { visit: { takes: Visit, gives: Visit } };
  static queries = { last: {}, local: {}, years: { takes: Plan } };

  visits: { url: URL; at: Date }[] = [];

  visit(visit: z.infer<typeof Visit>) {
    const url = new URL(visit.page, "https://B\u00fccher.example/a/b");
    url.searchParams.set("by", new TextDecoder("utf-16le").decode(new TextEncoder().encode("x\0")));
    this.visits.push({ url, at: structuredClone(visit).at });
    return visit;
  }

  last() {
    const [{ url, at }] = this.visits.slice(-1);
    return [url.href, at.toLocaleDateString(), (1234.5).toLocaleString(), ["B", "a"].sort((a, b) => a.localeCompare(b))];
  }

  years({ byId, byDay, stays, end }: z.infer<typeof Plan>) {
    const dates = [byId.get(7)?.at, ...byDay.keys(), [...stays][0].at, end.kind === "time" ? end.at : undefined];
    return dates.map((date) => date?.getFullYear());
  }

  local() {
    return new Date(0).toLocaleString("en-US", { timeZone: "Asia/Tokyo" });
  }
}
