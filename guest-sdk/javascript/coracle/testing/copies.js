// Detects a machine that imports another project's copy of the SDK. A harness cannot see the tables, effects or
// refusals of such a machine.

import { copies } from "../copies.js";
import { running } from "../effects.js";
import { Refusal, Wait } from "../endings.js";
import { Table } from "../table.js";

export const ALIAS_HINT =
  'add an alias so both projects import one SDK (see "Machines of two projects" in docs/authors/unit-tests.md)';

export class OtherSdkError extends TypeError {
  /** @param {string} what The part of the other copy that the machine uses. */
  constructor(what) {
    super(`two copies of the SDK are loaded, and the machine uses ${what} of the other copy: ${ALIAS_HINT}`);
  }
}

export const hasOtherCopies = () => copies.length > 1;

/** @param {object} state */
export function checkOwnTables(state) {
  for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(state))) {
    if (value?.constructor?.coracleObstacle && value.scan && !(value instanceof Table)) {
      throw new OtherSdkError(`a Table (${name})`);
    }
  }
}

/** @param {unknown} error What a method has thrown. */
export function checkOwnError(error) {
  if (error instanceof OtherSdkError) throw error;
  if (error instanceof Refusal || error instanceof Wait) return;
  if (copies.some((copy) => error instanceof copy.Refusal || error instanceof copy.Wait)) {
    throw new OtherSdkError("Refusal or Wait");
  }
}

/**
 * Makes the functions of the other copies throw during a call, and returns the function that restores them. Otherwise
 * those copies would drop events, timers and messages, as they do for a method that is called without a harness.
 */
export function blockOtherCopies() {
  const fail = () => {
    throw new OtherSdkError("a function, such as emit() or send(),");
  };
  const host = { declare: fail, client: fail, due: fail, time: fail, index: fail };
  const restores = copies.filter((copy) => copy.running !== running).map((copy) => {
    const before = { running: { ...copy.running }, world: { ...copy.world } };
    Object.assign(copy.running, { host, method: fail, toJson: fail, reply: { push: fail } });
    Object.assign(copy.world, { index: fail, config: fail });
    return () => {
      Object.assign(copy.running, before.running);
      Object.assign(copy.world, before.world);
    };
  });
  return () => restores.forEach((restore) => restore());
}
