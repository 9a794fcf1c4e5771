// Dispatches commands and queries to a machine's methods, and encodes the replies (docs/reference/contract.md).

import { answerWriter } from "./answers.js";
import { Misfit } from "./bare.js";
import { SHORT, asciiBytes, encoded, fromLetters, fromUtf8, isAscii, number, toBytes, toLetters } from "./bytes.js";
import { running } from "./effects.js";
import { Refusal, Wait } from "./endings.js";
import { declared, wireName } from "./methods.js";
import { drain, isAsync, settled } from "./promise.js";

/** @import { Classes } from "./classes.js" */
/** @import { Collector } from "./collector.js" */
/** @import { Host } from "./effects.js" */
/** @import { MachineClass } from "./kind.js" */
/** @import { Method } from "./methods.js" */
/** @import { Tables } from "./tables/tables.js" */

const [REFUSED, NOT_YET, BAD_CALL] = [1, 2, 3];

/** The status flag that makes the host roll back the memory. */
const UNDO = 128;

/** The offset of the first command in a frame, after the count and that command's length. */
const FIRST_COMMAND = 8;

/** Error prefixes that replace the status byte, which a query reply does not have. */
const [QUERY_WAITS, BAD_QUERY] = ["\x02not yet: ", "\x03bad call: "];

/** The maximum number of characters of client input quoted in an error. */
const MAX_SHOWN = 300;

/**
 * @param {MachineClass} Machine
 * @param {Classes} classes
 * @param {Host} host
 * @param {Record<string, string>} docs
 * @param {Tables} [tables]
 */
export function dispatcher(Machine, classes, host, docs, tables) {
  const { methods, schema } = declared(Machine, classes, docs);
  /** @type {(...kinds: string[]) => Map<string, Method>} */
  const only = (...kinds) => new Map([...methods].filter(([, method]) => kinds.includes(method.kind)));
  const [commands, queries, timerTargets] = [only("command"), only("query"), only("command", "timer")];
  const toJson = jsonWriter(answerWriter(classes));
  const encodeText = tables?.store.imports.encodeText;
  Object.assign(running, { host, toJson, method: (/** @type {string} */ name) => methods.get(wireName(name)) });

  return {
    tables,

    declare: () => host.declare(toBytes(tables ? tables.addedTo(schema, Machine, classes) : schema)),

    /** @type {(machine: object, frame: Uint8Array, collector: Pick<Collector, "after">) => Uint8Array} */
    apply(machine, frame, collector) {
      const lengths = new DataView(frame.buffer);
      const count = lengths.getUint32(0, true);
      const reachable = count === 1 && Number(host.due()) !== 0 ? timerTargets : commands;
      // Zero the command count, whose bytes could otherwise make an ASCII frame fail the ASCII check.
      lengths.setUint32(0, 0);
      // Converting the whole frame at once is cheaper than converting each command. The same holds for the reply.
      const letters = toLetters(frame);
      const conversion = reachable === timerTargets && tables?.answerConversion(letters.slice(FIRST_COMMAND));
      if (conversion) {
        collector.after(count, frame.length, Number(host.index()));
        const { isRefused, result } = conversion;
        const [status, effects] = isRefused ? [REFUSED + UNDO, ""] : [0, number(0)];
        return fromLetters(number(count) + String.fromCharCode(status) + number(result.length) + result + effects);
      }
      const isText = encodeText && count > 1 ? encodeText(letters).length === letters.length : isAscii(frame);
      const reply = (running.reply = [""]);
      let position = 0;
      let isUndone = false;
      for (let at = 4; position < count;) {
        const from = at + 4;
        at = from + lengths.getUint32(at, true);
        running.position = position++;
        running.effects = 0;
        // Reserve slots for the result and the effect count, which precede the effects but are known only afterwards.
        const slot = reply.push("\0", "", "", "", "", "") - 6;
        let method;
        let isCalled = false;
        try {
          const text = isText ? letters.slice(from, at) : textOf(letters.slice(from, at));
          const space = text.indexOf(" ");
          method =
            reachable.get(space < 0 ? text : text.slice(0, space)) ?? throwUnknownMethod(text, reachable, "command");
          const args = method.read(space < 0 ? "{}" : text.slice(space + 1));
          isCalled = true;
          tables?.begin(true);
          const outcome = method.code.call(machine, args);
          const json = toJson(isAsync ? settled(outcome) : outcome, method.givesFloats);
          tables?.commit();
          tables?.end(true);
          reply[slot + 1] = SHORT[json.length] ?? number(json.length);
          reply[slot + 2] = json;
          reply[slot + 3] = SHORT[running.effects] ?? number(running.effects);
        } catch (error) {
          const [status, message] = statusOfError(error, method);
          drain();
          isUndone = isCalled || status !== BAD_CALL;
          tables?.end(!isUndone);
          reply.length = slot;
          reply.push(String.fromCharCode(isUndone ? status + UNDO : status), number(message.length), message);
          if (isUndone) break;
        }
      }
      running.reply = undefined;
      running.position = 0;
      reply[0] = number(position);
      if (!isUndone) collector.after(count, frame.length, Number(host.index()));
      return bytesOf(reply, encodeText);
    },

    /** @type {(machine: object, query: Uint8Array) => Uint8Array} Runs a query, or throws a Refusal. */
    query(machine, query) {
      let method;
      try {
        const text = isAscii(query) ? toLetters(query) : textOf(toLetters(query));
        const space = text.indexOf(" ");
        method = queries.get(space < 0 ? text : text.slice(0, space)) ?? throwUnknownMethod(text, queries, "query");
        const args = method.read(space < 0 ? "{}" : text.slice(space + 1));
        tables?.beginQuery();
        const json = toJson(settled(method.code.call(machine, args)), method.givesFloats);
        tables?.endQuery();
        return (encodeText ?? toBytes)(json);
      } catch (error) {
        tables?.endQuery();
        if (error instanceof Wait) throw new Refusal(QUERY_WAITS + error.topic);
        throw error instanceof Misfit ? new Refusal(BAD_QUERY + statusOfError(error, method)[1]) : error;
      }
    },
  };
}

/** @type {(write: ReturnType<typeof answerWriter>) => ReturnType<typeof answerWriter>} */
export const jsonWriter = (write) => (value, hasFloats) => {
  if (typeof value === "number") {
    if (Number.isSafeInteger(value)) return `${value}`;
    if (Number.isInteger(value) && !hasFloats) throw new RangeError(`the number ${value} is not exact: use a BigInt`);
  }
  if (value === undefined || value === null) return "null";
  return typeof value === "string" ? JSON.stringify(value) : write(value, hasFloats);
};

/** @type {(letters: string) => string} */
function textOf(letters) {
  try {
    // The command may still be ASCII, because a length prefix alone can make its frame non-ASCII.
    return isAscii(fromLetters(letters)) ? letters : fromUtf8(letters);
  } catch {
    throw new Misfit("the call is not UTF-8");
  }
}

/** @type {(text: string) => string} */
const shortened = (text) => (text.length > MAX_SHOWN ? `${text.slice(0, MAX_SHOWN)}...` : text);

/** @type {(text: string, known: Map<string, Method>, kind: string) => never} */
function throwUnknownMethod(text, known, kind) {
  const name = JSON.stringify(shortened(text.split(" ", 1)[0]));
  throw new Misfit(`there is no ${kind} ${name}; there are ${[...known.keys()].join(", ") || "none"}`);
}

/**
 * Returns the status and the message for a thrown value. Rethrows unexpected errors.
 * @type {(error: unknown, method: Method | undefined) => [number, string]}
 */
function statusOfError(error, method) {
  if (error instanceof Wait) return [NOT_YET, error.topic];
  if (error instanceof Refusal) return [REFUSED, error.message];
  if (!(error instanceof Misfit)) throw error;
  return [BAD_CALL, method ? `${method.name}: ${shortened(error.reason)}` : error.reason];
}

/**
 * @param {string[]} reply In the format of `encoded`.
 * @param {(text: string) => Uint8Array} [encodeText] The host's UTF-8 encoder.
 */
function bytesOf(reply, encodeText) {
  const letters = reply.join("");
  const bytes = encodeText ? undefined : asciiBytes(letters);
  if (bytes) return bytes;
  // Usually only lengths and timer deadlines are non-ASCII, so the payloads need no encoding.
  const texts = [];
  for (let at = 3; at < reply.length; at += 3) texts.push(reply[at]);
  const text = texts.join("");
  const isText = encodeText ? encodeText(text.toWellFormed()).length === text.length : asciiBytes(text);
  return isText ? fromLetters(letters) : encoded(reply);
}
