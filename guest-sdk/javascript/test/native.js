// Runs the SDK in Node.js, without a component.

import v8 from "node:v8";
import vm from "node:vm";
import { Classes, Root } from "../coracle/classes.js";
import { textReader } from "../coracle/commands.js";
import { load } from "../coracle/load.js";
import { announced, revealed } from "../coracle/rewrite.js";
import { save } from "../coracle/save.js";

// What QuickJS has, and older releases of Node.js lack.
if (!JSON.rawJSON) {
  v8.setFlagsFromString("--harmony-json-parse-with-source");
  JSON.rawJSON = vm.runInNewContext("JSON.rawJSON");
}
Uint8Array.prototype.toBase64 ??= function () {
  return Buffer.from(this).toString("base64");
};
Uint8Array.fromBase64 ??= (text) => Uint8Array.from(atob(text.toString() === text ? text : "!"), (letter) => letter.charCodeAt(0));

let files = 0;

/** Imports code as the build does. It must be laid out as esbuild prints it. */
export function built(source) {
  const file = `file${++files}.js`;
  const code = `${announced(revealed(source, () => true), file)}\n//# sourceURL=${file}`;
  return import(`data:text/javascript,${encodeURIComponent(code)}`);
}

const known = new Map();

export function classesOf(Machine) {
  if (!known.has(Machine)) known.set(Machine, new Classes(Machine, []));
  return known.get(Machine);
}

export const begun = (Machine) => new Root(new Machine(), classesOf(Machine));

/** The state of a new machine after a change. */
export function saved(Machine, change = () => {}) {
  const root = begun(Machine);
  change(root.machine);
  return save(root).join("");
}

export function loaded(Machine, text) {
  const root = begun(Machine);
  load(root, text);
  return root.machine;
}

/** What `apply` gets, or why the command is malformed. */
export function command(declared, text, statics = {}) {
  const Machine = Object.assign(class {}, { command: declared }, statics);
  try {
    return textReader(Machine, "command", classesOf(Machine))(text);
  } catch (error) {
    if (error instanceof Error) throw error;
    return `malformed: ${error.reason}`;
  }
}
