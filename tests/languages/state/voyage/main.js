// Makes the state that the other three take over, and judges it when it is back.

const WHEN = Date.UTC(2026, 11, 27, 8, 30, 0, 250);
const BIG = 2n ** 100n + 1n;

export default class Voyage {
  static command = String;
  static fieldTypes = { big: BigInt, when: Date, raw: Uint8Array };

  floats = [];
  big = 0n;
  when = new Date(0);
  raw = new Uint8Array();
  tags = new Set();
  notes = {};
  // No language declares what is in here.
  cargo = null;
  jobs = {};
  waiting = [];

  apply() {
    const job = { log: "javascript" };
    this.floats = [NaN, Infinity, -Infinity, 0.1];
    this.big = BIG;
    this.when = new Date(WHEN);
    this.raw = Uint8Array.of(0, 255);
    this.tags = new Set(["oar"]);
    this.notes = { "~#ref": "only a key" };
    this.cargo = {
      when: new Date(WHEN),
      raw: Uint8Array.of(0, 255),
      set: new Set([1]),
      map: new Map([[true, NaN]]),
    };
    this.jobs = { a: job };
    this.waiting = [job];
  }

  query() {
    const { cargo, floats } = this;
    const isWhole = (it) =>
      it.when.getTime() === WHEN && it.raw instanceof Uint8Array && it.raw.join() === "0,255";
    const holds = {
      floats: floats.length === 4 && [NaN, Infinity, -Infinity, 0.1].every((it, at) => Object.is(it, floats[at])),
      declared: this.big === BIG && isWhole(this),
      tags: this.tags.size === 1 && this.tags.has("oar"),
      notes: this.notes["~#ref"] === "only a key",
      cargo: isWhole(cargo) && cargo.set.has(1) && Number.isNaN(cargo.map.get(true)),
    };
    return { wrong: Object.keys(holds).filter((name) => !holds[name]), log: this.waiting[0].log };
  }
}
