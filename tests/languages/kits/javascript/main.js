import {
  Answer, Integer, MapOf, Refusal, Table, Wait,
  after, at, caller, cancel, config, due, emit, nullable, oneOf, send, tuple,
} from "./coracle.js";

function finish(end, text) {
  if (end === "refuse") throw new Refusal(`no ${text}`);
  if (end === "wait") throw new Wait("later");
  if (end === "trap") throw new RangeError(text);
}

const Note = { text: String, "end?": String };
const Item = { owner: String, rank: Integer, code: nullable(String), text: String };
const Change = { op: String, "key?": String, "owner?": String, "rank?": Integer, "code?": String, "size?": Integer };
const Write = { changes: [Change], "end?": String };
const Bounds = { "prefix?": String, "start?": String, "end?": String, "after?": String };
const Level = oneOf("low", "high");
const Visit = { name: String, level: Level, day: String, id: String };
const Answered = { tag: String, answer: Answer };

export default class Bell {
  static commands = {
    note: { takes: Note },
    plan: { takes: { names: [String], millis: [Integer] } },
    write: { takes: Write },
    book: { takes: { hall: String, numbers: [Integer] } },
    post: { takes: { link: String, method: String, args: Object, tag: String, "callback?": String, "end?": String } },
    visit: { takes: { ...Visit, millis: Integer, zone: Integer } },
    echo: { takes: Note },
    nest: { takes: { depth: Integer } },
    set_mode: { takes: { mode: String } },
    set_price: { takes: { key: Integer, amount: Integer } },
    // if version 1
    prepare: { takes: { what: String } },
    // end
  };
  static queries = {
    notes: {},
    voters: {},
    about: { takes: { key: String } },
    rank: { takes: { key: String } },
    keys: { takes: { ...Bounds, "limit?": Integer, "reverse?": Boolean } },
    owned: { takes: { owner: String, "start?": Integer, "end?": Integer } },
    coded: { takes: { code: String } },
    visited: { takes: { index: String } },
    visited_since: { takes: { millis: Integer } },
    all_prices: {},
    // if version 1
    // else
    // ranked: { takes: { rank: Integer } },
    // moved_rows: {},
    // end
  };
  static timers = {
    ring: { takes: { name: String } },
    answered: { takes: Answered },
    // if version 1
    retired: {},
    abandoned: { takes: Answered },
    // end
  };

  #noted = [];
  planned = 0;
  members = 0;
  mode = "";
  visits = new Table(tuple(Level, String, Date, String), { ...Visit, at: Date }, {
    indexes: ["level", "day", "at", "id"],
  });
  seats = new Table(tuple(String, Integer), Integer);
  // if version 1
  items = new Table(String, Item, { indexes: [["owner", "rank"]], unique: ["code"] });
  prices = new Table(Integer, { euros: Integer });
  rekeyed = new Table(Integer, Integer);
  retyped = new Table(Integer, Integer);
  moved = new Map();
  dropped = new Table(Integer, Integer);
  forgotten = new Table(Integer, Integer);
  static fieldTypes = { moved: MapOf(Integer, Integer) };
  // else
  // items = new Table(String, Item, { indexes: [["owner", "rank"], "rank"], unique: ["code"] });
  // prices = new Table(Integer, { cents: Integer }, { version: 2, migrate: Bell.toCents });
  // rekeyed = new Table(String, Integer);
  // retyped = new Table(Integer, String);
  // moved = new Table(Integer, Integer);
  // static droppedTables = ["dropped"];
  // end

  static toCents({ euros }) {
    if (euros < 0) throw new RangeError("negative price");
    return { cents: 100 * euros };
  }

  onMembers({ voters }) {
    this.members = voters.length;
    emit("members", this.members);
  }

  note({ text, end }) {
    this.#noted = [...this.#noted, text];
    emit(`note/${text}`, caller());
    after(3600, "ring", { name: text });
    finish(end, text);
    return this.#noted.length;
  }

  plan({ names, millis }) {
    this.planned = new Date().getTime();
    names.forEach((name, place) => (millis[place] < 0 ? cancel("ring", { name }) : after(millis[place] / 1000, "ring", { name })));
  }

  ring({ name }) {
    this.#noted.push(name + (caller() ?? ""));
    emit(`rung/${name}`, due() - this.planned);
    if (name === "again") at(due().getTime() + 50, "ring", { name: "echo" });
    if (this.mode !== "repaired") finish(name, name);
  }

  notes() {
    return this.#noted;
  }

  voters() {
    return this.members;
  }

  about({ key }) {
    if (key === "emit") emit("asked");
    finish(key, "key");
    return [config(key) ?? "", caller()];
  }

  write({ changes, end }) {
    this.#noted.push("write");
    for (const { op, key, owner = "", rank = 0, code = null, size = 0 } of changes) {
      const item = { owner, rank, code, text: "x".repeat(size) };
      if (op === "put") this.items.set(key, item);
      if (op === "fill") for (let n = 0; n < rank; n++) this.items.set(`${n}`.padStart(3, "0"), { ...item, rank: n });
      if (op === "edit") Object.assign(this.items.get(key), { rank, code });
      if (op === "promote") for (const row of this.items.by(["owner", "rank"], owner).values()) row.rank += rank;
      if (op === "delete") this.items.delete(key);
      if (op === "clear") this.items.clear();
    }
    finish(end, "write");
    return this.items.size;
  }

  rank({ key }) {
    return this.items.get(key)?.rank;
  }

  keys(range) {
    return [...this.items.keys(range)];
  }

  owned({ owner, ...range }) {
    return [...this.items.by(["owner", "rank"], owner).keys(range)];
  }

  coded({ code }) {
    return [...this.items.by("code", code).keys()];
  }

  book({ hall, numbers }) {
    for (const number of numbers) this.seats.set([hall, number], number);
    return Array.from(this.seats.keys({ prefix: [hall] }), (key) => key[1]);
  }

  visit({ name, level, day, millis, id }) {
    return this.visits.set([level, day, new Date(millis), id], { name, level, day, at: new Date(millis), id }).size;
  }

  visited({ index }) {
    const entries = [...(index ? this.visits.by(index) : this.visits)];
    return entries.filter(([key, visit]) => key[2].getTime() === visit.at.getTime()).map(([, visit]) => visit.name);
  }

  visited_since({ millis }) {
    return Array.from(this.visits.by("at").values({ start: new Date(millis) }), (visit) => visit.name);
  }

  post({ link, method, args, tag, callback = "then", end }) {
    send(link, method, args, callback === "none" ? {} : { [callback]: ["answered", { tag }] });
    finish(end, tag);
  }

  answered({ tag, answer: { link, outcome, result, reason, status, body, truncated } }) {
    this.#noted.push(tag + (caller() ?? ""));
    emit(`answer/${tag}`, [link, outcome, tag === "deep" ? null : result, reason, status, body, truncated]);
    if (tag === "again") this.post({ link: "peer", method: "echo", args: { text: "second" }, tag: "echo" });
    if (this.mode !== "repaired") finish(tag, tag);
  }

  echo({ text, end }) {
    finish(end, text);
    return text;
  }

  nest({ depth }) {
    return Array.from({ length: depth }).reduce((value) => [value], 0);
  }

  set_mode({ mode }) {
    this.mode = mode;
  }

  all_prices() {
    return [...this.prices.values()];
  }

  // if version 1
  set_price({ key, amount }) {
    this.prices.set(key, { euros: amount });
  }

  onStart() {
    emit("began", config("colour") ?? "");
    if (this.mode === "repair") this.mode = "repaired";
    if (this.mode === "repeat") after(3600, "onStart");
    finish(this.mode, "start");
  }

  prepare({ what }) {
    if (what === "timer") after(0, "retired");
    else if (what === "callback") send("hook", "charge", {}, { then: ["abandoned", { tag: "refuse" }] });
    else return this[what].set(this[what].size, 7).size;
    return 0;
  }

  retired() {
    if (this.mode !== "repaired") finish("trap", "retired");
    emit("retired");
  }

  abandoned(args) {
    this.answered(args);
  }
  // else
  // set_price({ key, amount }) {
  //   this.prices.set(key, { cents: amount });
  // }
  //
  // ranked({ rank }) {
  //   return [...this.items.by("rank", rank).keys()];
  // }
  //
  // moved_rows() {
  //   return [...this.moved.values()];
  // }
  // end
}
