// Distinguishes a machine with named methods from a machine with a single `apply`.

/** The error that tells build.js that it guessed the wrong kind of machine. */
export const OTHER_KIND = "coracle: the machine is of the other kind";

/** Maps the static fields that declare methods to the method kinds in the schema. */
export const KINDS = /** @type {const} */ ({ commands: "command", queries: "query", timers: "timer" });

/** @typedef {{ name: string, prototype: Record<string, unknown>, [field: string]: unknown }} MachineClass */

/** @param {MachineClass} Machine */
export function hasMethods(Machine) {
  const declared = Object.keys(KINDS).flatMap((field) => Object.entries(Machine[field] ?? {}));
  if (typeof Machine.prototype?.apply !== "function") return declared.length > 0;
  // A machine with `apply` may use static fields with these names for other purposes.
  return declared.some(
    ([name, declaration]) =>
      name === "apply" || ["takes", "gives"].some((key) => key in Object(declaration)),
  );
}

/** The error with which the build learns that each instance must import the modules itself. */
export const SEEDED_ON_IMPORT = "a module reads random numbers or the clock when it is imported";
