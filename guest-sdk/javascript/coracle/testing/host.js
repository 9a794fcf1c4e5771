// Simulates the node during one call: provides the clock and the host functions, and decodes the effects.

import { encoded } from "../bytes.js";
import { running } from "../effects.js";
import { world } from "../world.js";
import { blockOtherCopies } from "./copies.js";
import { mainGlobal } from "./engine.js";

/** @import { Send } from "./network.js" */
/** @import { Definition } from "./definition.js" */

/**
 * @typedef {object} Call
 * @property {bigint} time In nanoseconds.
 * @property {bigint} due
 * @property {number} index
 * @property {string | undefined} caller
 * @property {Map<string, string>} config
 * @property {boolean} hasEffects
 */

const [EMIT, SEND, ADD] = [0, 3, 4];

/**
 * Begins a call, and returns the function that ends it.
 * @type {(definition: Definition, call: Call) => () => void}
 */
export function hosted({ method, toJson }, { time, due, index, caller, config, hasEffects }) {
  const before = { running: { ...running }, world: { ...world } };
  const client = () => (caller === undefined ? null : new Uint8Array(Buffer.from(caller)));
  const host = { declare() {}, client, due: () => due, time: () => time, index: () => index };
  Object.assign(running, { host, method, toJson, reply: hasEffects ? [""] : undefined, effects: 0 });
  Object.assign(world, { isHosted: true, index: host.index, config: (/** @type {string} */ name) => config.get(name) });
  const startClock = stopClock(Number(time / 1_000_000n));
  const unblock = blockOtherCopies();
  return () => {
    unblock();
    startClock();
    Object.assign(running, before.running);
    Object.assign(world, before.world);
  };
}

/** @param {number} millis */
function stopClock(millis) {
  const { env } = mainGlobal.process;
  const [RealDate, zone] = [Date, env.TZ];
  const now = () => millis;
  globalThis.Date = new Proxy(RealDate, {
    apply: () => new RealDate(millis).toString(),
    construct: (_, given, Class) => Reflect.construct(RealDate, given.length > 0 ? given : [millis], Class),
    get: (_, name) => (name === "now" ? now : Reflect.get(RealDate, name)),
  });
  RealDate.prototype.constructor = Date;
  // A plugin's time zone is UTC. Also check half a year ahead, to detect daylight saving time.
  const isElsewhere = [0, 183].some((days) => new RealDate(millis + days * 86_400_000).getTimezoneOffset() !== 0);
  if (isElsewhere) env.TZ = "UTC";
  return () => {
    globalThis.Date = RealDate.prototype.constructor = RealDate;
    if (isElsewhere && zone === undefined) delete env.TZ;
    else if (isElsewhere) env.TZ = zone;
  };
}

/**
 * Decodes the effects of the current command (docs/reference/contract.md).
 * @returns {({ topic: string, json: string } | { send: Send } | { command: string, due?: bigint })[]}
 */
export function effectsOf() {
  const bytes = Buffer.from(encoded(running.reply ?? [""]));
  let at = 0;
  const take = (/** @type {number} */ length) => bytes.subarray(at, (at += length));
  const text = () => take(take(4).readUInt32LE()).toString();
  return Array.from({ length: running.effects }, () => {
    const [kind] = take(1);
    if (kind === EMIT) return { topic: text(), json: text() };
    if (kind === SEND) {
      const [link, command, [when]] = [text(), text(), take(1)];
      return { send: { link, command, when, callback: when ? text() : "" } };
    }
    return { due: kind === ADD ? take(8).readBigUInt64LE() : undefined, command: text() };
  });
}
