// The SDK of Coracle for JavaScript and TypeScript. coracle.d.ts describes what a machine uses of it.
// Node.js imports this in unit tests, so what needs the host or changes globals is in coracle/plugin.js.

import { toText } from "./coracle/bytes.js";
import { client } from "./coracle/caller.js";
import "./coracle/copies.js";

export { ANSWER_TYPE as Answer } from "./coracle/answered.js";
export { Foreign } from "./coracle/bare.js";
export { after, at, cancel, due, emit } from "./coracle/effects.js";
export { Refusal, Wait } from "./coracle/endings.js";
export { send } from "./coracle/sends.js";
export { Table } from "./coracle/table.js";
export { config, index } from "./coracle/world.js";
export { Integer, MapOf, SetOf, nullable, oneOf, tuple } from "./coracle/types.js";

export function caller() {
  const name = client();
  return name === null ? undefined : toText(name);
}
