// Validates the options of public functions. Plain JavaScript has no type checker, and an ignored option can widen a
// watch or apply a retry twice.

import { BadCall, type CoracleError } from "./errors.js";

/** The keys of an options type. A record makes the compiler check that the list is complete. */
export type OptionNames<T> = Record<keyof T, true>;

/** Returns a value's class name. `instanceof` is unreliable, because test runners and frames have their own classes. */
export function kindOf(value: unknown): string {
  const isThenable = typeof (value as { then?: unknown } | null | undefined)?.then === "function";
  return isThenable ? "Promise" : Object.prototype.toString.call(value).slice("[object ".length, -1);
}

/** Throws unless `options` is an object that has only keys in `names`. Messages omit values, which may be tokens. */
export function checkOptions<T>(
  call: string,
  options: T,
  names: OptionNames<T>,
  errorOf: (message: string) => CoracleError = (message) => new BadCall(message, "bad-call"),
): void {
  const valid = (): string => `the valid options are ${Object.keys(names).join(", ")}`;
  const kind = kindOf(options);
  if (kind !== "Object") throw errorOf(`the options of ${call} must be an object, but got ${kind}; ${valid()}`);
  const unknown = Object.keys(options as object).find((key) => !Object.hasOwn(names, key));
  if (unknown !== undefined) throw errorOf(`${call} has no option ${JSON.stringify(unknown)}; ${valid()}`);
}
