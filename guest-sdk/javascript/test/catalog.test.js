// Tables from one build to the next.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Integer, MapOf, SetOf, Table, nullable, oneOf, tuple } from "../coracle.js";
import { MemoryStore } from "../coracle/testing/store.js";
import { tabled, wired } from "./tabled.js";

const of = (row, options, key = Integer) => () => ({ t: new Table(key, row, options) });
const N = { n: Integer };

function filled(count, fields = of(N), row = (n) => ({ n })) {
  const it = tabled(fields);
  it.change(({ t }) => {
    for (let n = 0; n < count; n++) t.set(n, row(n));
  });
  return it;
}

test("an upgrade that would lose or misread rows is refused", () => {
  const it = filled(250);
  const failsAt = (n) => of(N, { version: 2, migrate: (row) => (row.n === n ? {} : row) });
  for (const [next, message] of [
    [() => ({}), /t has rows.*droppedTables.*deletes its rows/],
    [of(N, {}, String), /keys of \(integer\), not \(string\)/],
    [of(N, { version: 2 }), /version 1. Add `migrate`/],
    [of({}), /row.n is gone/],
    [of({ ...N, m: Integer }), /row.m is new/],
    [of({ n: oneOf(1, 2) }), /row.n takes fewer/],
    [failsAt(99), /row 99 of the table t cannot be read/],
    [failsAt(125), /row 125 of the table t cannot be read/],
    [failsAt(150), /row 150 of the table t cannot be read/],
  ]) {
    assert.throws(() => it.upgrade(next), message);
    assert.doesNotThrow(() => filled(0).upgrade(next));
  }
  assert.throws(() => filled(1, of(N, { version: 2 })).upgrade(of(N)), /rows of version 2/);
  assert.throws(() => filled(1, of({ "n?": Integer })).upgrade(of(N)), /no longer optional/);
  assert.throws(() => filled(1, of({ n: nullable(Integer) })).upgrade(of(N)), /takes fewer/);
  assert.equal(it.upgrade(() => ({}), { droppedTables: ["t"] }).upgrade(of(N)).harness.state.t.size, 0);
});

test("a wider type needs no migration, and an index follows a new default", () => {
  class Row {
    static fieldTypes = { n: nullable(Number), rank: Integer };
    n;
    rank = 7;
  }
  const it = filled(2).upgrade(of({ ...N, "rank?": Integer }, { indexes: ["rank"] }));
  it.harness.advance(0);
  const next = it.upgrade(of(Row, { indexes: ["rank"] }));
  next.harness.advance(0);
  assert.deepEqual(next.look(({ t }) => [...t.by("rank", 7).keys()]), [0, 1]);
});

test("a row migrates once, and the migration can then be deleted", () => {
  const it = filled(3, of(N, { indexes: ["n"] })).upgrade(of(N, { indexes: ["n"], version: 2, migrate: ({ n }) => ({ n: n * 100 }) }));
  it.change(({ t }) => [t.get(1).n++, t.get(2)]);
  it.harness.advance(0);
  assert.deepEqual(it.upgrade().look(({ t }) => [...t.by("n").values({ start: 100 })]), [{ n: 101 }, { n: 200 }]);
  const versions = it.upgrade(of(Integer, { version: 3, migrate: (_, version) => version }));
  assert.deepEqual(versions.look(({ t }) => [...t.values()]), [2, 2, 2]);
  assert.deepEqual(versions.upgrade(of(Integer, { version: 3 })).look(({ t }) => [...t.values()]), [2, 2, 2]);
});

test("the old version can return until the new version writes a row", () => {
  const old = of(N, { indexes: ["n"] });
  const next = filled(2, old).upgrade(of(N, { indexes: ["n"], version: 2, migrate: ({ n }) => ({ n: n + 10 }) }));
  assert.deepEqual(next.upgrade(old).look(({ t }) => [...t.by("n", 1)]), [[1, { n: 1 }]]);
  next.change(({ t }) => t.get(0).n++);
  assert.throws(() => next.upgrade(old), /rows of version 2/);
});

test("a map moves into the table of its name", () => {
  for (const [type, key] of [[Integer, 5], [String, "5"], [tuple(String, Integer), ["a", 5]]]) {
    const old = tabled(() => ({ t: new Map([[key, { n: 1 }]]) }));
    assert.deepEqual(old.upgrade(of(N, { unique: ["n"] }, type)).upgrade().look(({ t }) => [...t.by("n", 1)]), [[key, { n: 1 }]]);
    assert.throws(() => old.upgrade(of({ n: oneOf(2) }, {}, type)), /t cannot move into the table/);
    assert.throws(() => old.upgrade(of(N, { version: 2 }, type)), /version 1 first/);
  }
});

test("a new index is ready at once, and a restore writes nothing", (context) => {
  const indexed = filled(400).upgrade(of(N, { unique: ["n"] }));
  indexed.harness.fire("coracle_fill_indexes");
  assert.throws(() => indexed.change(({ t }) => void t.set(-1, { n: 399 })), /must be unique/);
  const writes = ["put", "remove", "clear"].map((name) => context.mock.method(MemoryStore.prototype, name).mock);
  const restored = indexed.upgrade();
  assert.deepEqual(writes.map((mock) => mock.callCount()), [0, 0, 0]);
  assert.deepEqual([restored.look(({ t }) => t.by("n").size), restored.harness.timers], [400, []]);
});

test("a duplicate aborts the upgrade, and nulls do not", () => {
  const old = filled(200, of(N), (n) => ({ n: n % 199 }));
  const unique = of({ ...N, "name?": String }, { unique: ["name", "n"] });
  assert.throws(() => old.upgrade(unique), /t.n has failed.*two rows have 0 .the keys 0 and 199.*upgrade again/);
  old.change(({ t }) => t.delete(0));
  assert.deepEqual(old.upgrade(unique).look(({ t }) => [...t.by("n", 0).keys()]), [199]);
});

test("large rows make short pages, and an undeclared index is cleared", () => {
  const [store, Row] = [new MemoryStore(), { ...N, text: String }];
  const outcomes = wired(of(Row), store).batch(
    ({ t }) => [1, 2, 3].forEach((n) => t.set(n, { n, text: "x".repeat(530_000) })),
    ({ t }) => [...t.keys()],
  );
  assert.deepEqual(outcomes[1], [0, "[1,2,3]"]);
  wired(of(Row, { indexes: ["n"] }), store);
  assert.equal(store.count(Buffer.from("t.n")), 3n);
  wired(of(Row), store);
  assert.equal(store.count(Buffer.from("t.n")), 0n);
});

test("the rows and entries of another SDK are taken over", () => {
  const store = new MemoryStore();
  const put = (table, key, layout, value) => store.put(Buffer.from(table), Buffer.from(key), layout, Buffer.from(value));
  const properties = { n: { type: "integer", minimum: 0 }, at: { type: "string", format: "date-time" } };
  const layouts = { 4: { version: 1, type: { type: "object", title: "Row", properties } } };
  put(".catalog", "t", 0, JSON.stringify({ key: ["boolean"], current: 4, layouts, indexes: { at: {} } }));
  put("t", "\x03", 4, '{"at": {"~#time": "2026-01-01T00:00:00Z"}, "n": 1}');
  put("t.at", "\x072026-01-01T00:00:00Z\0\x01\x03", 0, "");
  const { batch } = wired(of({ ...N, at: Date }, { indexes: ["at"] }, Boolean), store);
  const lookUp = ({ t }) => [...t.by("at", new Date("2026-01-01")).keys()];
  assert.deepEqual(batch(lookUp, ({ t }) => t.delete(true)), [[0, "[true]"], [0, "true"]]);
  assert.equal(store.count(Buffer.from("t.at")), 0n);
});

const marked = (make) =>
  class Row {
    static fieldTypes = { n: Integer, "mark?": String };
    static addedFields = { mark: make };
  };

test("a random default or migration takes effect once for each row", () => {
  const [Optional, unique, draw] = [{ ...N, "mark?": String }, ["mark"], () => crypto.randomUUID()];
  const marks = ({ t }) => [...t.by("mark").values()].map((row) => row.mark);
  for (const [Row, version] of [[marked(draw), 1], [Optional, 2]]) {
    const migrate = (row) => ({ ...row, mark: draw() });
    const next = filled(3, of(Optional, { unique })).upgrade(of(Row, { unique, version, migrate }));
    assert.equal(new Set(next.look(marks)).size, 3);
    const last = next.upgrade(of(marked(() => "other"), { unique, version }));
    assert.deepEqual(last.look(marks), next.look(marks));
    assert.throws(() => last.change(({ t }) => delete t.get(1).mark), /would be read back as its default/);
  }
});

test("a class in an untyped field gets its default once", () => {
  class Row {
    n = 0;
  }
  const old = tabled(of({ any: Object }), { stateClasses: { Row } });
  old.change(({ t }) => void t.set(1, { any: new Row() }));
  const next = old.upgrade(undefined, { stateClasses: { Row: marked(() => crypto.randomUUID()) } });
  assert.deepEqual(next.look(({ t }) => t.get(1)), next.look(({ t }) => t.get(1)));
  assert.throws(() => old.upgrade(), /no class Row/);
});

test("a narrower key, set or check function is tried on all rows", () => {
  const keys = Array.from({ length: 201 }, (_, n) => n).filter((n) => n !== 100);
  assert.throws(() => filled(201).upgrade(of(N, {}, oneOf(...keys))), /has the key 100/);
  assert.throws(() => filled(201, of({ n: () => true })).upgrade(of({ n: (n) => n !== 100 })), /row 100/);
  assert.throws(() => filled(201, of([Integer]), (n) => [n, 100]).upgrade(of(SetOf(Integer))), /row 100.*duplicate item/);
});

test("a migration keeps the order of a map, however it passes the map on", () => {
  const Queue = MapOf(String, Integer);
  for (const keys of [["907", "12", "344"], ["b", "9", "~#odd", "1"]]) {
    const queue = (order) => new Map(order.map((key) => [key, 1]));
    const old = filled(1, of({ a: Queue, b: [Queue] }), () => ({ a: queue(keys), b: [queue(keys.toReversed())] }));
    const migrated = (migrate) => {
      const next = old.upgrade(of({ "...": Queue, "b?": [Queue] }, { version: 2, migrate }));
      return next.look(({ t }) => Object.values(t.get(0)).flat().map((map) => [...map.keys()]));
    };
    for (const migrate of [
      (row) => row,
      (row) => structuredClone(row),
      ({ a, b }) => ({ renamed: a, b }),
      ({ a, b }) => ({ a: { ...a }, b }),
      ({ a, b }) => ({ renamed: new Map(Object.entries(a)), b }),
    ]) {
      assert.deepEqual(migrated(migrate), [keys, keys.toReversed()], String(migrate));
    }
    assert.deepEqual(migrated(({ a }) => ({ a: { ...a, 0: 1 } })), [[...keys, "0"]]);
    assert.throws(() => migrated(({ a }) => ({ renamed: { ...a } })), /row.renamed is ambiguous/);
  }
});

test("a migration keeps shared objects, bytes and large numbers", () => {
  const shared = { n: 1 };
  for (const [type, value] of [[Uint8Array, Uint8Array.of(255)], [BigInt, 2n ** 70n], [Number, -0]]) {
    const Row = { a: N, b: N, value: type };
    const old = filled(1, of(Row), () => ({ a: shared, b: shared, value }));
    const row = old.upgrade(of(Row, { version: 2, migrate: (row) => row })).harness.state.t.get(0);
    assert.deepEqual([row.a === row.b, row.value], [true, value]);
  }
});

test("a migration reads the state and other rows, and changes neither", () => {
  const shop = (version, migrate) => (machine) => ({
    t: new Table(Integer, N, { indexes: ["n"], version, migrate: (row) => migrate(machine, row) }),
    rates: new Table(Integer, N, { version, migrate: ({ n }) => ({ n: n * 10 }) }),
    fee: 0,
  });
  const old = filled(1, shop(1));
  old.change((machine) => void machine.rates.set(0, { n: (machine.fee = 2) }));
  const next = old.upgrade(shop(2, (machine) => ({ n: machine.rates.get(0).n + machine.fee })));
  assert.throws(() => old.upgrade(shop(2, (machine) => ({ n: machine.fee++ }))), /has changed the state/);
  assert.deepEqual(next.look(({ t, rates, fee }) => [t.get(0).n, rates.get(0).n, fee]), [22, 20, 2]);
  assert.throws(() => old.upgrade(shop(2, ({ rates }) => ({ n: rates.get(0).n++ }))), /only a command can change/);
  assert.throws(() => old.upgrade(shop(2, ({ t }) => ({ n: t.by("n").size }))), /t.n is being built/);
});

test("a migration cannot copy a random value that the same upgrade generates", () => {
  const Row = { n: Integer, "id?": Number };
  const shop = (version, migrate) => (machine) => ({
    t: new Table(Integer, Row, { version, migrate: () => migrate(machine.users) }),
    users: new Table(Integer, Row, { indexes: ["n"], version, migrate: ({ n }) => ({ n, id: Math.random() }) }),
  });
  const old = filled(20, shop(1));
  old.change(({ users }) => void users.set(0, { n: 7 }));
  for (const copy of [
    (users) => ({ n: 0, id: users.get(0).id }),
    (users) => ({ n: 0, id: users.get(0).id + Math.random() }),
    (users) => ({ n: 0, id: parseInt(crypto.randomUUID(), 16) * users.get(0).id }),
    (users) => ({ n: 0, id: crypto.getRandomValues(new Uint32Array(1))[0] * users.get(0).id }),
    (users) => ({ n: 0, id: Number(users.get(0).id < 1e-9) }),
    (users) => ({ n: 0, id: [...users.values()][0].id }),
    (users) => ({ n: Math.floor(Math.random() * 1e9), id: [...users.by("n", 7).values()][0].id }),
  ]) {
    assert.throws(() => old.upgrade(shop(2, copy)), /row.id depends on a random value of users\[0\].*separate upgrade/);
  }
  const next = old.upgrade(shop(2, (users) => ({ n: users.get(0).n, id: Math.round(Math.random()) })));
  assert.equal(next.look(({ t }) => t.get(19).n), 7);
});

test("a copy that the check cannot see matches the stored random value", () => {
  const shop = (version) => (machine) => {
    // Only the first lookup is copied, so the repeated conversions agree with it.
    let copy;
    return {
      t: new Table(Integer, String, { version, migrate: () => (copy ??= machine.users.get(0)) }),
      users: new Table(Integer, String, { version, migrate: () => `${crypto.randomUUID()} ${Math.random()}` }),
    };
  };
  const old = tabled(shop(1));
  old.change(({ t, users }) => {
    t.set(0, "");
    for (let key = 0; key < 100; key++) users.set(key, "");
  });
  const ids = [old, old].flatMap(({ upgrade }) =>
    upgrade(shop(2)).look(({ t, users }) => {
      assert.equal(t.get(0), users.get(0));
      return [...users.values()];
    }),
  );
  assert.equal(new Set(ids.flatMap((id) => id.split(" "))).size, 400);
  assert.match(ids[0], /^\w{8}-\w{4}-4\w{3}-[89ab]\w{3}-\w{12} /);
});

test("a migration reads another table's index that is being built", () => {
  const shop = (version) => (machine) => ({
    t: new Table(Integer, N, {
      version,
      migrate: () => ({ n: Number([...machine.rates.by("n").keys({ start: 10, end: 30, reverse: true })].join("")) }),
    }),
    rates: new Table(Integer, N, { indexes: ["n"], version, migrate: ({ n }) => ({ n: n * 10 }) }),
  });
  const old = filled(1, shop(1));
  old.change(({ rates }) => [3, 1, 2, 0].forEach((n, key) => rates.set(key, { n })));
  const next = old.upgrade(shop(2));
  assert.equal(next.look(({ t }) => t.get(0).n), 21);
  assert.equal(next.change(({ rates }) => rates.set(9, { n: 10 }).by("n", 10).size), 2);
  old.change(({ rates }) => void Array.from({ length: 2001 }, (_, n) => rates.set(n, { n })));
  assert.throws(() => old.upgrade(shop(2)), /rates.n is being built.*separate upgrade/);
});

test("an unreadable row can be replaced or deleted, and leaves no entries", () => {
  let least = 0;
  const store = new MemoryStore();
  const { batch } = wired(of({ n: (n) => n >= least, at: Date }, { unique: [["at", "n"]] }), store);
  batch(({ t }) => [0, 1].forEach((n) => t.set(n, { n, at: new Date(0) })));
  least = 2;
  const outcomes = batch(({ t }) => [t.set(1, { n: 2, at: new Date(0) }).delete(0), ...t.by("at,n").keys()]);
  assert.deepEqual([outcomes, store.count(Buffer.from("t.at,n"))], [[[0, "[true,1]"]], 1n]);
});

test("a dot in its name does not make an index of a plain table", () => {
  for (const name of ["logs.old", "t.n"]) {
    const store = new MemoryStore();
    store.put(Buffer.from(name), Buffer.from("key"), 0, Buffer.from("value"));
    assert.throws(() => wired(of(N, { indexes: ["n"] }), store), /has rows, and this build lacks it/);
  }
});
