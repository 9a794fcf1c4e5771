// Reaches fields such as `#count` from outside of their class, as the debugger's console does. A build adds accessors for that.

import { Session } from "node:inspector";

/** The global through which objects get to the console. */
const DESK = "coracleDesk";
const [OBJECT, VALUE] = [`${DESK}.objects[${DESK}.at]`, `${DESK}.values[${DESK}.at]`];

/** @type {WeakMap<object, string[]>} The names of private fields, by prototype. */
const known = new WeakMap();

/** @type {Session | undefined} */
let session;

/**
 * The names of an object's private fields.
 * @param {object} object
 */
export function privateFields(object) {
  const prototype = Object.getPrototypeOf(object);
  if (!prototype) return [];
  const fields = known.get(prototype) ?? (mayHavePrivates(prototype) ? listed(object) : []);
  known.set(prototype, fields);
  return fields;
}

/** @type {(field: string, objects: object[]) => unknown[]} */
export const readPrivate = (field, objects) => forEach(objects, [], `${VALUE} = ${OBJECT}.${field}`);

/** @type {(field: string, objects: object[], values: unknown[]) => void} */
export const writePrivate = (field, objects, values) => void forEach(objects, values, `${OBJECT}.${field} = ${VALUE}`);

/**
 * Lets a snapshot reach the private fields of a machine.
 * @param {object} machine
 * @param {import("../classes.js").Layout} layout
 */
export function revealPrivateFields(machine, layout) {
  for (const field of privateFields(machine)) {
    layout.privates.set(field, {
      get: (object) => readPrivate(field, [object])[0],
      set: (object, value) => writePrivate(field, [object], [value]),
    });
  }
}

/** @type {(prototype: object | null) => boolean} */
const mayHavePrivates = (prototype) =>
  prototype !== null && (String(prototype.constructor).includes("#") || mayHavePrivates(Object.getPrototypeOf(prototype)));

/** @param {object} object */
function listed(object) {
  /** @type {string[]} */
  let fields = [];
  withDesk(object, (session) => {
    session.post("Runtime.evaluate", { expression: DESK, objectGroup: DESK }, (_, { result }) => {
      session.post("Runtime.getProperties", { objectId: result.objectId, ownProperties: true }, (_, all) => {
        /** @type {{ name: string, value?: unknown }[]} */
        const members = Reflect.get(all ?? {}, "privateProperties") ?? [];
        fields = members.filter((it) => "value" in it).map((it) => it.name);
      });
    });
    session.post("Runtime.releaseObjectGroup", { objectGroup: DESK });
  });
  return fields;
}

/** @type {(objects: object[], values: unknown[], statement: string) => unknown[]} */
function forEach(objects, values, statement) {
  const desk = { objects, values, at: 0 };
  // The console reaches private fields only from its outermost scope, so this declares nothing and catches nothing.
  const expression = `for (; ${DESK}.at < ${objects.length}; ${DESK}.at++) void (${statement});`;
  withDesk(desk, (session) => session.post("Runtime.evaluate", { expression, replMode: true }));
  if (desk.at === objects.length) return values;
  throw new TypeError(
    `a Harness cannot reach a private field of ${objects[desk.at].constructor.name}, to undo its changes. ` +
      "If the class and an ancestor have private fields with the same name, rename one of them",
  );
}

/** @type {(desk: object, use: (session: Session) => void) => void} The session is of this thread, so it works at once. */
function withDesk(desk, use) {
  if (!session) (session = new Session()).connect();
  Reflect.set(globalThis, DESK, desk);
  try {
    use(session);
  } finally {
    Reflect.deleteProperty(globalThis, DESK);
  }
}
