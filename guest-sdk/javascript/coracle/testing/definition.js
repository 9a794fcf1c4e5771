// Describes a machine's methods for the harness, using the same parsers and serializers as the plugin.

import "./engine.js";
import { answerWriter } from "../answers.js";
import { Misfit, parseExact } from "../bare.js";
import { Classes } from "../classes.js";
import { textReader } from "../commands.js";
import { scope } from "../defaults.js";
import { jsonWriter } from "../dispatch.js";
import { Refusal } from "../endings.js";
import { hasMethods } from "../kind.js";
import { declared, wireName } from "../methods.js";
import { checkedOutput, resultType } from "../outputs.js";
import { ALIAS_HINT, hasOtherCopies } from "./copies.js";
import { evaluateNear } from "./privates.js";

/** @import { MachineClass } from "../kind.js" */
/** @import { Method } from "../methods.js" */

scope.evaluate = evaluateNear;

/**
 * @typedef {object} Callable
 * @property {string} name The method's name in the schema.
 * @property {string} kind
 * @property {(args: unknown) => string | Uint8Array} spell Encodes arguments as a client does.
 * @property {(given: string | Uint8Array) => unknown} read
 * @property {(args: unknown) => unknown} code
 * @property {(outcome: unknown) => unknown} answer Converts a result to the value that a client receives.
 */

/**
 * @typedef {object} Definition
 * @property {boolean} hasMethods
 * @property {Map<string, Callable>} callables The methods, keyed by their names in the class.
 * @property {(name: string) => Method | undefined} method
 * @property {(value: unknown, hasFloats?: boolean) => string} toJson
 * @property {(topic: string, json: string) => void} [checkEvent] Throws if the data does not have the declared type.
 */

/** @type {(Machine: MachineClass) => Definition & { classes: Classes }} */
export function definitionOf(Machine) {
  if (typeof Machine !== "function") throw new TypeError("a Harness expects the class of a machine, without `new`");
  /** @type {string[]} */
  const faults = [];
  const definition = withPrintedSources(() => {
    const classes = new Classes(Machine, faults);
    const toJson = jsonWriter(answerWriter(classes));
    return { ...(hasMethods(Machine) ? withMethods : withApply)(Machine, classes, toJson), classes };
  });
  if (faults.length > 0 && hasOtherCopies()) {
    faults.unshift(`two copies of the SDK are loaded. If the machine imports the other copy, ${ALIAS_HINT}`);
  }
  if (faults.length > 0) throw new TypeError(["these declarations cannot be used:", ...faults].join("\n  "));
  return definition;
}

/** @type {(Machine: MachineClass, classes: Classes, toJson: Definition["toJson"]) => Definition} */
function withMethods(Machine, classes, toJson) {
  const { methods, events } = declared(Machine, classes, {});
  const callables = new Map();
  for (const method of methods.values()) {
    const name =
      ["onStart", "onMembers"].find((hook) => wireName(hook) === method.name && hook in Machine.prototype) ??
      method.name;
    const type = resultType(method);
    /** @type {Callable["answer"]} */
    const answer = (outcome) => checkedOutput(type, parseExact(toJson(outcome, method.givesFloats)), "result");
    callables.set(name, { ...method, spell: (args = {}) => toJson(args, true), answer });
  }
  const longestFirst = [...events].sort((a, b) => b.topic.length - a.topic.length);
  /** @type {Definition["checkEvent"]} */
  const checkEvent = (topic, json) => {
    const type = longestFirst.find(({ topic: name }) => covers(name, topic))?.type;
    if (type) checkedOutput(type, parseExact(json), `event ${topic}`);
  };
  return { hasMethods: true, callables, method: (name) => methods.get(wireName(name)), toJson, checkEvent };
}

/** @type {(Machine: MachineClass, classes: Classes, toJson: Definition["toJson"]) => Definition} */
function withApply(Machine, classes, toJson) {
  /** @type {(value: unknown) => value is string | Uint8Array} */
  const isRaw = (value) => typeof value === "string" || value instanceof Uint8Array;
  /** @type {(name: string, kind: "command" | "query") => [string, Callable]} */
  const callable = (name, kind) => {
    const readText = Machine[kind] === Uint8Array ? undefined : textReader(Machine, kind, classes);
    /** @type {Callable["read"]} */
    const read = (given) => {
      try {
        return readText ? readText(textOf(given)) : new Uint8Array(Buffer.from(given));
      } catch (error) {
        throw error instanceof Misfit ? new Refusal(`malformed: ${error.reason}`) : error;
      }
    };
    const code = /** @type {Callable["code"]} */ (Machine.prototype[name]);
    /** @type {Pick<Callable, "spell" | "answer">} */
    const forms = {
      spell: (command = "") => (isRaw(command) ? command : toJson(command)),
      answer: (outcome) => (isRaw(outcome) ? outcome.slice() : parseExact(toJson(outcome))),
    };
    return [name, { name, kind, read, code, ...forms }];
  };
  const callables = new Map([callable("apply", "command"), callable("query", "query")]);
  return { hasMethods: false, callables, method: () => undefined, toJson };
}

/** @type {(name: string, topic: string) => boolean} A declared topic covers the topics that a watch on it receives. */
const covers = (name, topic) =>
  topic === name || topic.startsWith(/[\dA-Za-z\P{ASCII}]$/u.test(name) ? `${name}/` : name);

/** @param {string | Uint8Array} given */
function textOf(given) {
  try {
    return typeof given === "string" ? given : new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(given);
  } catch {
    throw new Misfit("not UTF-8");
  }
}

/**
 * Runs `read` with class sources reindented to two spaces. The SDK parses fields from the source as the build formats
 * it, and test runners indent differently.
 * @template T
 * @param {() => T} read
 */
export function withPrintedSources(read) {
  const { toString } = Function.prototype;
  Function.prototype.toString = function () {
    const source = toString.call(this).replaceAll("\r\n", "\n");
    const outer = /\n([ \t]*)\}$/.exec(source)?.[1] ?? "";
    const step = new RegExp(`\\n${outer}([ \\t]+)\\S`).exec(source)?.[1] ?? "  ";
    const indents = new RegExp(`\\n${outer}((?:${step})*)`, "g");
    return source.replace(indents, (_, steps) => `\n${"  ".repeat(steps.length / step.length)}`);
  };
  try {
    return read();
  } finally {
    Function.prototype.toString = toString;
  }
}
