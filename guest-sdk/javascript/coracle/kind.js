// Tells a machine with named methods from one with a single `apply`.

/** What a machine throws that is being built as the other kind. */
export const OTHER_KIND = "coracle: the machine is of the other kind";

/** The static fields that declare methods, and what the schema calls those. */
export const KINDS = /** @type {const} */ ({ commands: "command", queries: "query", timers: "timer" });

/** @typedef {{ name: string, prototype: Record<string, unknown>, [field: string]: unknown }} MachineClass */

/** @param {MachineClass} Machine */
export function hasMethods(Machine) {
  const declared = Object.keys(KINDS).flatMap((field) => Object.entries(Machine[field] ?? {}));
  if (typeof Machine.prototype?.apply !== "function") return declared.length > 0;
  // A machine with `apply` may have static fields of these names for its own ends.
  return declared.some(([name, it]) => name === "apply" || ["takes", "gives", "checksFirst"].some((key) => key in Object(it)));
}
