// The checks that a node makes before an upgrade, and the transfer of the state.

import { Refusal } from "../endings.js";
import { load } from "../load.js";
import { save } from "../save.js";
import { stringMarks } from "../string_kinds.js";
import { isAnswer } from "./network.js";
import { partsOf } from "./timers.js";

/** @import { Root } from "../classes.js" */
/** @import { MemoryStore } from "./store.js" */
/** @import { Definition } from "./definition.js" */
/** @import { Outbox } from "./network.js" */
/** @import { Timers } from "./timers.js" */

/**
 * Throws a Refusal if the new machine cannot take over the messages, timers or rows.
 * @param {Definition} definition
 * @param {Outbox} outbox
 * @param {Timers} timers Without the timers that the host cancels in this upgrade.
 * @param {MemoryStore} store
 */
export function checkUpgrade(definition, { queue }, timers, store) {
  const commands = timers.all().map((timer) => timer.command);
  for (const [name] of [...commands.filter(isAnswer), ...queue.map((message) => message.callback)].map(partsOf)) {
    if (name && definition.method(name)?.kind !== "timer") {
      throw new Refusal(`an answer is pending for ${name}: keep the method in \`static timers\``);
    }
  }
  if (definition.hasMethods) return;
  const refusal = (/** @type {string} */ reason) => new Refusal(`the machine has no methods, but ${reason}`);
  if (queue.length > 0) throw refusal(`the link ${queue[0].link} has messages: deliver them first`);
  if (commands.length > 0) throw refusal(`the timer ${partsOf(commands[0])[0]} is set: cancel the timer first`);
  const [table] = store.names();
  if (table) throw refusal(`the table ${table} has rows: delete them first`);
}

/** @param {Root} root */
export function snapshotOf(root) {
  /** @type {Iterable<string | Uint8Array>} */
  const saved = root.machine.snapshot?.() ?? [...save(root), stringMarks(root)];
  if (saved instanceof Promise) throw new TypeError("a Harness cannot wait for snapshot(): remove its `async`");
  return Array.from(saved, (piece) => new Uint8Array(Buffer.from(piece)));
}

/** @param {Root} from @param {Root} to */
export function transferState(from, to) {
  const pieces = snapshotOf(from);
  if (to.machine.restore) to.machine.restore(pieces.values());
  else load(to, Buffer.concat(pieces).toString());
}
