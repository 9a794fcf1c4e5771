// Accesses private fields such as `#count`, and the variables of modules, through the Node.js inspector. Plugins use
// generated code instead.

import { Session } from "node:inspector";
import { mainGlobal } from "./engine.js";

/** The name of the global that passes objects to the inspector. */
const INSPECTOR_GLOBAL = "coracleDesk";
const [OBJECT, VALUE] = [
  `${INSPECTOR_GLOBAL}.objects[${INSPECTOR_GLOBAL}.at]`,
  `${INSPECTOR_GLOBAL}.values[${INSPECTOR_GLOBAL}.at]`,
];

/** @type {WeakMap<object, string[]>} The names of private fields, by prototype. */
const known = new WeakMap();

/** @type {Session | undefined} */
let session;

/** Returns the names of an object's private fields. @param {object} object */
export function privateFields(object) {
  const prototype = Object.getPrototypeOf(object);
  if (!prototype) return [];
  const fields = known.get(prototype) ?? (mayHavePrivates(prototype) ? listPrivateFields(object) : []);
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

/**
 * Evaluates an expression with the variables that a function can see.
 * @type {(code: Function, source: string) => unknown}
 */
export function evaluateNear(code, source) {
  const names = new Set(source.match(/[A-Za-z_$][\w$]*/g));
  const exposed = { code, variables: new Map() };
  if (names.size > 0) {
    withInspector(exposed, (session) => {
      /** @type {(method: string, params: object) => any} */
      const ask = (method, params) => {
        let answer;
        session.post(`Runtime.${method}`, params, (_, result) => (answer = result));
        return answer;
      };
      const objectGroup = INSPECTOR_GLOBAL;
      /** @type {(expression: string) => string} */
      const idOf = (expression) => ask("evaluate", { expression, objectGroup }).result.objectId;
      /** @type {(objectId: string) => { result: any[], internalProperties: any[] }} */
      const membersOf = (objectId) => ask("getProperties", { objectId, ownProperties: true });
      const { internalProperties } = membersOf(idOf(`${INSPECTOR_GLOBAL}.code`));
      const scopes = membersOf(internalProperties.find(({ name }) => name === "[[Scopes]]").value.objectId).result;
      const local = scopes.filter(({ value }) => value?.objectId && value.description !== "Global");
      // An inner scope comes first, and hides the outer ones.
      for (const { name, value } of local.reverse().flatMap(({ value }) => membersOf(value.objectId).result)) {
        if (!names.has(name) || !value) continue;
        ask("callFunctionOn", {
          objectId: idOf(INSPECTOR_GLOBAL),
          functionDeclaration: "function (name, value) { this.variables.set(name, value); }",
          arguments: [{ value: name }, value],
        });
      }
      ask("releaseObjectGroup", { objectGroup });
    });
  }
  return new Function(...exposed.variables.keys(), `"use strict"; return ${source}`)(...exposed.variables.values());
}

/** @type {(prototype: object | null) => boolean} */
const mayHavePrivates = (prototype) =>
  prototype !== null &&
  (String(prototype.constructor).includes("#") || mayHavePrivates(Object.getPrototypeOf(prototype)));

/** @param {object} object */
function listPrivateFields(object) {
  /** @type {string[]} */
  let fields = [];
  withInspector(object, (session) => {
    session.post(
      "Runtime.evaluate",
      { expression: INSPECTOR_GLOBAL, objectGroup: INSPECTOR_GLOBAL },
      (_, { result }) => {
        session.post("Runtime.getProperties", { objectId: result.objectId, ownProperties: true }, (_, all) => {
          /** @type {{ name: string, value?: unknown }[]} */
          const members = Reflect.get(all ?? {}, "privateProperties") ?? [];
          fields = members.filter((member) => "value" in member).map((member) => member.name);
        });
      },
    );
    session.post("Runtime.releaseObjectGroup", { objectGroup: INSPECTOR_GLOBAL });
  });
  return fields;
}

/** @type {(objects: object[], values: unknown[], statement: string) => unknown[]} */
function forEach(objects, values, statement) {
  const exposed = { objects, values, at: 0 };
  // The inspector can access private fields only in the outermost scope, so the code has no declaration or `try`.
  const position = `${INSPECTOR_GLOBAL}.at`;
  const expression = `for (; ${position} < ${objects.length}; ${position}++) void (${statement});`;
  withInspector(exposed, (session) => session.post("Runtime.evaluate", { expression, replMode: true }));
  if (exposed.at === objects.length) return values;
  throw new TypeError(
    `a Harness cannot reach a private field of ${objects[exposed.at].constructor.name}, to undo its changes. ` +
      "If the class and an ancestor have private fields with the same name, rename one of them",
  );
}

/**
 * Runs `use` with an object exposed to the inspector. A session on the same thread responds synchronously.
 * @type {(desk: object, use: (session: Session) => void) => void}
 */
function withInspector(exposed, use) {
  if (!session) (session = new Session()).connect();
  Reflect.set(mainGlobal, INSPECTOR_GLOBAL, exposed);
  try {
    use(session);
  } finally {
    Reflect.deleteProperty(mainGlobal, INSPECTOR_GLOBAL);
  }
}
