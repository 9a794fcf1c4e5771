// Validates `static commands`, `static queries`, `static timers` and `static events`, and builds the schema.

import { ANSWER_TYPE } from "./answered.js";
import { Misfit, isPlain } from "./bare.js";
import { argumentsReader } from "./commands.js";
import { constantDefaults } from "./defaults.js";
import { described } from "./described.js";
import { checkTopic } from "./endings.js";
import { primitivesTest } from "./generated.js";
import { KINDS } from "./kind.js";
import { Integer, typeOf } from "./types.js";

/** @import { Classes } from "./classes.js" */
/** @import { Described } from "./described.js" */
/** @import { MachineClass } from "./kind.js" */
/** @typedef {{ takes?: unknown, gives?: unknown, doc?: string }} Declaration */

/**
 * @typedef {object} Method
 * @property {string} name The method's name in the schema.
 * @property {"command" | "query" | "timer"} kind
 * @property {(args: unknown) => unknown} code
 * @property {(text: string) => unknown} read Parses the arguments, or throws a Misfit.
 * @property {{ name: string, type: Described, optional?: true, default?: unknown }[]} [params] Undefined if the host
 *   cannot check them.
 * @property {Described} [openParams] The type of the arguments if `params` is undefined. Upgrades compare this type.
 * @property {{ read: (text: string) => unknown, surelyFits: (args: Record<string, unknown>) => boolean }} [callback]
 *   Validates the arguments other than `answer`, for a timer method that receives answers.
 * @property {(args: unknown) => string | undefined} writePlain The canonical JSON of valid, primitive arguments.
 * @property {Described} result
 * @property {boolean} [givesFloats] The declared result contains a `Number`.
 * @property {string} [doc]
 */

const NAME = /^[A-Za-z_]\w{0,63}$/;
const EXPECTED_NAME = "expected 1 to 64 characters from a-z, A-Z, 0-9 and _, not starting with a digit";

const KEYS = ["takes", "gives", "doc"];

/** The lifecycle methods that the host calls, with their argument types. */
const HOOKS = new Map([
  ["on_start", {}],
  ["on_members", { index: Integer, voters: [Integer], learners: [Integer], witnesses: [Integer] }],
]);

/** @type {(name: string) => string} */
export const wireName = (name) => (name === "onStart" ? "on_start" : name === "onMembers" ? "on_members" : name);

/**
 * Returns a machine's methods by name, its events and its schema. Adds declaration errors to `classes.faults`.
 * @param {MachineClass} Machine
 * @param {Classes} classes
 * @param {Record<string, string>} docs
 */
export function declared(Machine, classes, docs) {
  /** @type {Map<string, Method>} */
  const methods = new Map();
  /** @type {(name: string, kind: Method["kind"], declaration: Declaration, where: string) => void} */
  const add = (name, kind, declaration, where) => {
    const fault = faultOf(Machine, name, kind, declaration) ?? (methods.has(wireName(name)) && "is declared twice");
    if (fault) return void classes.faults.push(`${where} ${fault}`);
    const defaults = {
      takes: HOOKS.get(wireName(name)) ?? {},
      doc: Object.hasOwn(docs, name) ? docs[name] : undefined,
    };
    methods.set(wireName(name), methodOf(Machine, name, kind, { ...defaults, ...declaration }, where, classes));
  };
  for (const [field, kind] of Object.entries(KINDS)) {
    for (const [name, declaration] of Object.entries(Machine[field] ?? {})) {
      add(name, kind, declaration, `${Machine.name}.${field}.${name}`);
    }
  }
  for (const name of ["onStart", "onMembers", ...HOOKS.keys()]) {
    if (name in Machine.prototype && !methods.has(wireName(name))) add(name, "timer", {}, `${Machine.name}.${name}`);
  }

  const events = Object.entries(Machine.events ?? {}).map(([topic, type]) => {
    try {
      checkTopic(topic);
    } catch (error) {
      classes.faults.push(`${Machine.name}.events: ${/** @type {Error} */ (error).message}`);
    }
    return { topic, type: describeOutput(type, `${Machine.name}.events.${topic}`, classes) };
  });
  const listed = Array.from(methods.values(), ({ name, kind, doc, params, openParams, result }) => {
    return { name, kind, doc: doc || undefined, params, open_params: openParams, result };
  });
  return { methods, events, schema: JSON.stringify({ methods: listed, events, timers_by_value: true }) };
}

/** @type {(Machine: MachineClass, name: string, kind: string, declaration: Declaration) => string | undefined} */
function faultOf(Machine, name, kind, declaration) {
  if (!NAME.test(name)) return `is not a valid method name: ${EXPECTED_NAME}`;
  if (!isPlain(declaration)) return "is not a valid declaration: expected {} or { takes, gives }";
  if ("checksFirst" in declaration) {
    return "has `checksFirst`, but every refusal is now undone: delete it, or run `coracle sdk update`";
  }
  const unknown = Object.keys(declaration).find((key) => !KEYS.includes(key));
  if (unknown) return `has \`${unknown}\`: expected only ${KEYS.join(", ")}. Declare arguments in \`takes\``;
  if (!["string", "undefined"].includes(typeof declaration.doc)) return "has a `doc` that is not a string";
  if (HOOKS.has(wireName(name)) && kind !== "timer") return "is called only by the host: remove this declaration";
  const code = Machine.prototype[name];
  if (typeof code !== "function" || code === Reflect.get(Object.prototype, name) || name === "constructor") {
    return `has no method: add \`${name}(args) {}\` to the class`;
  }
  if (name === "snapshot" || name === "restore") {
    return "is reserved for saving and restoring the state: choose another name";
  }
}

/** @type {(declaration: unknown, where: string, classes: Classes) => ReturnType<typeof typeOf>} */
const typed = (declaration, where, classes) =>
  typeOf(declaration, where, { faults: classes.faults, isHooked: classes.isHooked.bind(classes), isMethod: true });

/** @type {(declaration: unknown, where: string, classes: Classes) => Described} */
const describeOutput = (declaration, where, classes) =>
  declaration === null ? { type: "null" } : described(typed(declaration, where, classes), "output", classes);

/**
 * @param {MachineClass} Machine
 * @param {string} name
 * @param {Method["kind"]} kind
 * @param {Declaration} declaration
 * @param {string} where
 * @param {Classes} classes
 * @returns {Method}
 */
function methodOf(Machine, name, kind, { takes, gives, doc }, where, classes) {
  const code = /** @type {Method["code"]} */ (Machine.prototype[name]);
  const type = typed(takes, `${where}.takes`, classes);
  if (type && !["shape", "class", "schema"].includes(type.kind)) {
    classes.faults.push(`${where}.takes must name its arguments: expected an object such as { job: String }`);
  }
  const isOpen = Machine.allowUnknownFields === true;
  const input = described(type, "input", classes);
  const { properties, required = [], additionalProperties } = input;
  const isClosed = properties && !additionalProperties && !isOpen;
  // The host uses defaults only to compare timers, which cannot call a query.
  const defaults = isClosed && kind !== "query" ? constantDefaults(code, type, classes) : undefined;
  const params = Object.entries(properties ?? {}).map(([name, type]) => {
    if (!NAME.test(name)) classes.faults.push(`${where}.takes.${name} is not a valid parameter name: ${EXPECTED_NAME}`);
    if (required.includes(name)) return { name, type };
    return { name, type, optional: /** @type {const} */ (true), default: defaults?.get(name) };
  });
  const givesNothing = gives === undefined && !/\breturn\b(?!;)/.test(String(code));
  const read = withRequired(argumentsReader(type, `${where}.takes`, isOpen, classes), required, type);
  const result = describeOutput(givesNothing ? null : gives, `${where}.gives`, classes);
  const surelyFits = primitivesTest(type?.fields);
  const sortedNames = params.map((param) => param.name).sort();
  return {
    name: wireName(name),
    kind,
    code,
    read,
    writePlain: (args) => (surelyFits(args) ? JSON.stringify(args, sortedNames) : undefined),
    callback: kind === "timer" ? callbackOf(type, read) : undefined,
    params: isClosed ? params : undefined,
    openParams: isClosed || kind === "query" ? undefined : input,
    result,
    givesFloats: JSON.stringify(result).includes('"type":"number"'),
    doc,
  };
}

/** @type {(type: ReturnType<typeof typeOf>, read: Method["read"]) => Method["callback"]} */
function callbackOf(type, read) {
  if (!type?.fields || type.fields.get("answer")?.type?.declared !== ANSWER_TYPE) return undefined;
  return {
    read: (text) => read(`{"answer":{"outcome":"ok"}${text === "{}" ? "" : ","}${text.slice(1)}`),
    surelyFits: primitivesTest(new Map([...type.fields].filter(([name]) => name !== "answer"))),
  };
}

/**
 * Wraps a reader to reject missing required arguments, which an untyped field would otherwise accept.
 * @type {(read: Method["read"], required: string[], type: ReturnType<typeof typeOf>) => Method["read"]}
 */
function withRequired(read, required, type) {
  const untyped = required.filter((name) => type?.fields && type.fields.get(name)?.type?.kind !== "value");
  if (untyped.length === 0) return read;
  return (text) => {
    const args = /** @type {object} */ (read(text));
    for (const name of untyped) if (!Object.hasOwn(args, name)) throw new Misfit(`${name}: want any value`);
    return args;
  };
}
