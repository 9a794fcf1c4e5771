// Machines with methods: calls, effects, and the schema.

import assert from "node:assert/strict";
import { test } from "node:test";
import { after, at, cancel, client, due, emit } from "../coracle/effects.js";
import { Refusal, Wait } from "../coracle/endings.js";
import { hasMethods } from "../coracle/kind.js";
import { Eventual, takeOver } from "../coracle/promise.js";
import { docsOf } from "../coracle/rewrite.js";
import { Integer, MapOf, SetOf, nullable, oneOf, tuple } from "../coracle/types.js";
import { NOW, hosted } from "./wire.js";

takeOver();

/** A machine whose commands `run` and `checked`, and whose query `look`, do this. */
const doing = (work) =>
  hosted(
    class {
      static commands = { run: { takes: { "value?": Object } }, checked: {} };
      static queries = { look: {} };
      static timers = { ring: { takes: { "...": Object } }, count: { takes: { n: Integer } } };
      run({ value }) {
        return work(value);
      }
      checked() {
        return work();
      }
      look() {
        return work();
      }
      ring() {
        return due();
      }
      count() {}
      onStart() {}
      onMembers({ voters }) {
        return voters;
      }
    },
  );

const thrown = (error) => () => {
  emit("lost");
  throw error;
};

const SAFE_INTEGER = { type: "integer", minimum: 1 - 2 ** 53, maximum: 2 ** 53 - 1 };

test("results and events are JSON, whatever their letters and lengths", () => {
  const { apply } = doing((value) => (emit("k\u00f6/1", value), value));
  for (const value of ["a", "\u00e9\u{1f600}", "x".repeat(200), null, { a: [1.5] }]) {
    const json = JSON.stringify(value);
    const outcome = [0, json, ["emit", "k\u00f6/1", json]];
    assert.deepEqual(apply(`run {\n"value":${json}}`, `run {"value":${json}}`), [outcome, outcome]);
  }
  const many = Array.from({ length: 200 }, (_, position) => [0, `${position}`]);
  assert.deepEqual(doing(client).apply(...many.map(() => "run")), many);
});

test("half a surrogate pair passes through calls, events, timers, topics and refusals", () => {
  const half = '"a\\ud83d"';
  const { apply } = doing((value) => (emit(value, value), cancel("ring", { value }), value));
  assert.deepEqual(apply(`run {"value":${half}}`), [[0, half, ["emit", "a\ufffd", half], ["cancel", `ring {"value":${half}}`]]]);
  assert.deepEqual(doing(thrown(new Refusal("\ud83d"))).apply("run"), [[129, "\ufffd"]]);
});

test("a refusal or a wait ends the frame", () => {
  const refusing = doing(thrown(new Refusal("n\u00f6"))).apply("run", "run");
  assert.deepEqual(refusing, [[129, "n\u00f6"]]);
  assert.deepEqual(doing(thrown(new Wait("a"))).apply("run", "run"), [[130, "a"]]);
  assert.deepEqual(doing(() => Eventual.resolve().then(thrown(new Refusal("late")))).apply("run"), [[129, "late"]]);
  assert.throws(() => doing(thrown(new Error("bug"))).apply("run"), /bug/);
});

test("a bad call runs nothing, and the frame goes on", () => {
  const { apply, fire, query } = doing(() => assert.fail("it has run"));
  assert.deepEqual(apply("ring", "look", "toString", "run [1]", "run {", 'run {"vale":1}', Buffer.of(255)), [
    [3, 'there is no command "ring"; there are run, checked'],
    [3, 'there is no command "look"; there are run, checked'],
    [3, 'there is no command "toString"; there are run, checked'],
    [3, "run: the arguments are no JSON object"],
    [3, "run: the arguments are no JSON object"],
    [3, "run: vale: unknown field, want {value}"],
    [3, "the call is not UTF-8"],
  ]);
  assert.deepEqual(fire('count {"n":"1"}'), [[3, "count: n: want Integer"]]);
  assert.deepEqual(fire("count"), [[3, "count: n: want Integer"]]);
  assert.throws(() => query("run"), new Refusal('\x03bad call: there is no query "run"; there are look'));
});

test("a query that waits marks its error, for the host", () => {
  const { query } = doing(() => {
    throw new Wait("a");
  });
  assert.throws(() => query("look"), new Refusal("\x02not yet: a"));
});

test("timers have exact times and canonical commands", () => {
  const { apply } = doing(() => {
    after(1.5, "ring", { b: { z: 1.0, 10: 2n, 9: new Date(0) }, a: "\u00e9", gone: undefined, "\u{1f600}": 1, "\uffff": [0.5] });
    at(new Date(1_800_000_000_001), "run");
    after(Infinity, "onStart");
    cancel("count", { n: 1 });
  });
  const ring = 'ring {"a":"\u00e9","b":{"10":2,"9":"1970-01-01T00:00:00.000Z","z":1},"\uffff":[0.5],"\u{1f600}":1}';
  assert.deepEqual(apply("run")[0].slice(2), [
    ["set", NOW + 1_500_000_000n, ring],
    ["set", 1_800_000_000_001_000_000n, "run {}"],
    ["set", 2n ** 64n - 1n, "on_start {}"],
    ["cancel", 'count {"n":1}'],
  ]);
});

test("timers reach commands, timers and hooks", () => {
  const { apply, fire } = doing(due);
  assert.deepEqual(apply("run"), [[0, "null"]]);
  for (const command of ["run {}", "ring {}"]) assert.deepEqual(fire(command), [[0, '"2027-01-15T08:00:00.123Z"']]);
  assert.deepEqual(fire("on_start"), [[0, "null"]]);
  assert.deepEqual(fire('on_members {"index":3,"learners":[],"voters":[1,2],"witnesses":[]}'), [[0, "[1,2]"]]);
});

test("a wrong effect is a bug at once", () => {
  for (const [work, said] of [
    [() => after(1, "rnig"), /not "rnig"/],
    [() => after(1, "look"), /not "look"/],
    [() => cancel("count", { n: "1" }), /cannot call count: n: want Integer/],
    [() => after(1, "count", 1), /no JSON object/],
    [() => after("1", "ring"), /expects seconds/],
    [() => at(new Date(NaN), "ring"), /expects a Date/],
    [() => emit("a\nb"), /is not a valid topic/],
    [() => emit("\u00e9".repeat(129)), /is not a valid topic/],
    [() => new Wait(""), /is not a valid topic/],
  ]) {
    assert.throws(() => doing(work).apply("run"), said);
  }
  const { apply, query } = doing(() => emit("a"));
  apply("run");
  assert.throws(() => query("look"), /only a method .* can call emit/);
});

test("the schema has the known arguments of a method that accepts others too", () => {
  class Inbox {
    static allowUnknownFields = true;
    static commands = { keep: { takes: { digest: Uint8Array } } };
    keep() {}
  }
  const [{ params, open_params }] = hosted(Inbox).schema.methods;
  assert.equal(params, undefined);
  assert.deepEqual(open_params.properties, { digest: { type: "string", format: "byte" } });
});

test("the schema has the constant defaults", () => {
  class Note {
    static fieldTypes = { text: String };
    text = "none";
  }
  const takes = Object.fromEntries([..."abcdefg"].map((name) => [`${name}?`, Object]));
  class Desk {
    static commands = { put: { takes }, write: { takes: Note } };
    static queries = { look: { takes } };
    put({ a = "x, g = 1", b: renamed = -1_000, c = null, d = Math.max(1, 2), e = 'y' /* , g = 2 */, f = 1 + 2, g = a }) {
      return [a, renamed, c, d, e, f, g];
    }
    write() {}
    look({ a = 1 }) {
      return a;
    }
  }
  const defaults = hosted(Desk).schema.methods.map(({ params }) =>
    params.filter((param) => "default" in param).map((param) => [param.name, param.default]),
  );
  assert.deepEqual(defaults, [[["a", "x, g = 1"], ["b", -1000], ["c", null], ["e", "y"], ["f", 3]], [["text", "none"]], []]);
});

test("the schema has the declared types, and calls are held to them", () => {
  class Node {
    static fieldTypes = { "next?": Node };
    next;
  }
  class Shop {
    static commands = {
      order: { takes: { size: oneOf("s", "m"), "at?": tuple(Date, nullable(Integer)), note: Object }, gives: Node },
      clear: { doc: "Clears." },
    };
    static queries = { all: { takes: { "...": String } } };
    static events = { "sold/": MapOf(String, [Number]) };
    order({ at }) {
      return at[0].getTime();
    }
    clear() {}
    all() {
      return "all";
    }
  }
  const { schema, faults, apply, query } = hosted(Shop, { order: "Orders." });
  const time = { type: "string", format: "date-time", "x-fraction-digits": 3 };
  const pair = { type: "array", prefixItems: [time, { anyOf: [SAFE_INTEGER, { type: "null" }] }] };
  const params = [{ name: "size", type: { enum: ["s", "m"] } }, { name: "at", type: pair, optional: true }, { name: "note", type: {} }];
  const result = { type: "object", title: "Node", properties: { next: {} }, required: [] };
  assert.deepEqual(faults, []);
  assert.deepEqual(schema, {
    methods: [
      { name: "order", kind: "command", doc: "Orders.", params, result },
      { name: "clear", kind: "command", doc: "Clears.", params: [], result: { type: "null" } },
      { name: "all", kind: "query", result: {} },
    ],
    events: [{ topic: "sold/", type: { type: "object", additionalProperties: { type: "array", items: { type: "number" } } } }],
    timers_by_value: true,
  });
  const orders = ['"s","at":["1970-01-01T00:00:01Z",null],"note":1', '"x","note":1', '"s","at":[],"note":1', '"s"'];
  assert.deepEqual(apply(...orders.map((it) => `order {"size":${it}}`)), [
    [0, "1000"],
    [3, 'order: size: want "s" or "m"'],
    [3, "order: at: want a list of 2"],
    [3, "order: note: want any value"],
  ]);
  assert.equal(query('all {"a":"b"}'), '"all"');
});

test("the schema marks sets and the types of keys", () => {
  const { schema } = hosted(
    class {
      static queries = { tags: { gives: MapOf(Integer, SetOf(String)) } };
      tags() {}
    },
  );
  assert.deepEqual(schema.methods[0].result, {
    type: "object",
    "x-keys": SAFE_INTEGER,
    additionalProperties: { type: "array", items: { type: "string" }, "x-set": true },
  });
});

test("a Standard Schema gives what the host knows of its JSON Schema", () => {
  const json = { type: "object", properties: { n: { type: "integer", multipleOf: 2 } }, additionalProperties: false };
  const takes = { "~standard": { validate: (value) => ({ value }), jsonSchema: { input: () => json } } };
  const { schema } = hosted(
    class {
      static commands = { add: { takes } };
      add() {}
    },
  );
  assert.deepEqual(schema.methods[0].params, [{ name: "n", type: { type: "integer" }, optional: true }]);
});

test("all faults of the declarations are named", () => {
  class Bad {
    static commands = { absent: {}, a: { job: String }, b: { takes: String }, c: { takes: { "a-b": String } }, onStart: {}, "1": {} };
    static queries = { c: {} };
    static events = { "": String };
    a() {}
    b() {}
    c() {}
  }
  const places = hosted(Bad).faults.map((fault) => fault.split(" ")[0].slice("Bad.".length));
  const commands = ["1", "absent", "a", "b.takes", "c.takes.a-b", "onStart"].map((it) => `commands.${it}`);
  assert.deepEqual(places, [...commands, "queries.c", "events:"]);
});

test("a machine with apply may have static fields of the same names", () => {
  const machine = (commands) => Object.assign(class { apply() {} }, { commands });
  assert.deepEqual([undefined, ["add"], { add: { n: Integer } }].map(machine).map(hasMethods), [false, false, false]);
  assert.deepEqual([{ apply: {} }, { add: { takes: {} } }].map(machine).map(hasMethods), [true, true]);
});

test("doc comments are those of the default class", () => {
  const members = "{\n  /** A field. */\n  n = 0;\n  /**\n   * Adds\n   * one.\n   * @param {object} args\n   */\n  async add(args) {\n  }\n}\n";
  const other = "class Other {\n  /** No. */\n  add() {}\n}\n";
  assert.deepEqual(docsOf(`${other}export default class A ${members}${other}`), { add: "Adds one." });
  assert.deepEqual(docsOf(`${other}class A ${members}export default A;`), { add: "Adds one." });
});
