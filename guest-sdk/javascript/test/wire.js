// Calls a machine with methods as the host does, in Node.js.

import { Classes, Root } from "../coracle/classes.js";
import { dispatcher } from "../coracle/dispatch.js";
import { startTables } from "../coracle/testing/catalog.js";
import { world } from "../coracle/world.js";
import "./native.js";

world.isHosted = true;

export const NOW = 1_800_000_000_123_456_789n;

export const u32 = (n) => Buffer.from(Uint32Array.of(n).buffer);

function outcomes(reply, encoding) {
  let at = 0;
  const take = (length) => Buffer.from(reply).subarray(at, (at += length));
  const text = () => take(take(4).readUInt32LE()).toString(encoding);
  const list = (read) => Array.from({ length: take(4).readUInt32LE() }, read);
  const effects = [() => ["emit", text(), text()], undefined, () => ["cancel", text()]];
  const callback = ([when]) => (when ? [when, text()] : []);
  effects.push(() => ["send", text(), text(), ...callback(take(1))]);
  effects.push(() => ["set", take(8).readBigUInt64LE(), text()]);
  const all = list(() => {
    const [status] = take(1);
    return [status, text(), ...(status === 0 ? list(() => effects[take(1)[0]]()) : [])];
  });
  if (at !== reply.length) throw new Error(`the reply has ${reply.length} bytes, not ${at}`);
  return all;
}

/** Each outcome is its status, its text and its effects. Nothing is undone here. */
export function hosted(Machine, docs = {}, tables = undefined) {
  const [faults, machine] = [[], new Machine()];
  let [due, schema] = [0n];
  const host = {
    declare: (bytes) => (schema = JSON.parse(Buffer.from(bytes))),
    due: () => due,
    client: (position) => position,
    time: () => NOW,
    index: () => 1n,
  };
  const classes = new Classes(Machine, faults);
  const methods = dispatcher(Machine, classes, host, docs, tables);
  if (tables) startTables(tables, tables.store.imports, new Root(machine, classes));
  methods.declare();
  const call = (time, commands, encoding) => {
    due = time;
    const parts = commands.map((it) => Buffer.from(it)).flatMap((it) => [u32(it.length), it]);
    const frame = new Uint8Array(Buffer.concat([u32(commands.length), ...parts]));
    return outcomes(methods.apply(machine, frame, { after() {} }), encoding);
  };
  return {
    faults,
    machine,
    schema,
    apply: (...commands) => call(0n, commands),
    fire: (command, encoding) => call(NOW, [command], encoding),
    query: (text) => Buffer.from(methods.query(machine, new Uint8Array(Buffer.from(text)))).toString(),
  };
}
