import { z } from "zod";
import { Integer, MapOf, Refusal } from "./coracle.js";
import { Job, Shape, described, hook, scramble } from "./random.js";

/** Holds whatever a seed makes. */
export default class Everything {
  static stateClasses = { Sealed: hook };
  static fieldTypes = { jobs: MapOf(Integer, Job) };
  static query = String;
  static command = z.discriminatedUnion("op", [
    z.object({ op: z.literal("scramble"), seed: z.number() }),
    z.object({ op: z.literal("echo"), id: z.coerce.bigint().refine(async (id) => id > 0n) }),
    z.object({ op: z.literal("litter"), cycles: z.number() }),
    z.object({ op: z.literal("grow"), objects: z.number() }),
  ]);

  any = null;
  map = new Map();
  set = new Set();
  jobs = new Map();
  big = 0n;
  time = new Date(0);
  shape = new Shape(0);
  #ballast = [];

  async apply(command) {
    await Promise.all([null, Promise.resolve()]);
    if (command.op === "scramble") {
      Object.assign(this, new Everything());
      scramble(this, command.seed);
    } else if (command.op === "echo") {
      if (command.id === 13n) throw new Refusal("unlucky");
      return { id: command.id, at: new Date(0), bytes: new Uint8Array([1]), mean: NaN, keys: new Map([[[1], new Set([2])]]) };
    } else if (command.op === "litter") {
      for (let left = command.cycles; left > 0; left--) {
        const parent = { text: "x".repeat(1000) };
        parent.child = { parent };
      }
    } else {
      for (let left = command.objects; left > 0; left--) this.#ballast.push({ left });
      return this.#ballast.length;
    }
  }

  query(what) {
    return what === "ballast" ? this.#ballast.length : described(this);
  }
}
