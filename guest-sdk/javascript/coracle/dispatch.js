// Calls the methods that commands and queries name, and writes the reply of a machine with methods (docs/reference/contract.md).

import { answerWriter } from "./answers.js";
import { Misfit } from "./bare.js";
import { SHORT, asciiBytes, encoded, fromLetters, fromUtf8, isAscii, number, toBytes, toLetters } from "./bytes.js";
import { running } from "./effects.js";
import { Refusal, Wait } from "./endings.js";
import { declared, wireName } from "./methods.js";
import { SAMPLE_PERIOD, warnIfMistyped } from "./outputs.js";
import { drain, isAsync, settled } from "./promise.js";

/** @import { Classes } from "./classes.js" */
/** @import { Collector } from "./collector.js" */
/** @import { Host } from "./effects.js" */
/** @import { MachineClass } from "./kind.js" */
/** @import { Method } from "./methods.js" */
/** @import { Tables } from "./tables/tables.js" */

const [REFUSED, NOT_YET, BAD_CALL] = [1, 2, 3];

/** Added to a status, it has the host put the memory back. */
const UNDO = 128;

/** The offset of the first command in a frame, after the count and that command's length. */
const FIRST_COMMAND = 8;

/** A query has no status, so these begin its error. */
const [QUERY_WAITS, BAD_QUERY] = ["\x02not yet: ", "\x03bad call: "];

/** Most letters of a client's words that an error repeats. */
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
  const only = (...kinds) => new Map([...methods].filter(([, it]) => kinds.includes(it.kind)));
  const [commands, queries, ofTimers] = [only("command"), only("query"), only("command", "timer")];
  const toJson = jsonWriter(answerWriter(classes));
  const encodeText = tables?.store.imports.encodeText;
  let results = 0;
  Object.assign(running, { host, toJson, method: (/** @type {string} */ name) => methods.get(wireName(name)) });

  return {
    tables,

    declare: () => host.declare(toBytes(tables ? tables.addedTo(schema, Machine, classes) : schema)),

    /** @type {(machine: object, frame: Uint8Array, collector: Pick<Collector, "after">) => Uint8Array} */
    apply(machine, frame, collector) {
      const lengths = new DataView(frame.buffer);
      const count = lengths.getUint32(0, true);
      const reachable = count === 1 && Number(host.due()) !== 0 ? ofTimers : commands;
      // A large count alone would make the frame look as if it were not ASCII.
      lengths.setUint32(0, 0);
      // To convert all commands at once costs less than one by one, and so it is with the answers.
      const letters = toLetters(frame);
      const conversion = reachable === ofTimers && tables?.answerConversion(letters.slice(FIRST_COMMAND));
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
      for (let at = 4; position < count; ) {
        const from = at + 4;
        at = from + lengths.getUint32(at, true);
        running.position = position++;
        running.effects = 0;
        // The result and the number of effects come before the effects, and are known only after them.
        const slot = reply.push("\0", "", "", "", "", "") - 6;
        let method;
        let isCalled = false;
        try {
          const text = isText ? letters.slice(from, at) : textOf(letters.slice(from, at));
          const space = text.indexOf(" ");
          method = reachable.get(space < 0 ? text : text.slice(0, space)) ?? unknown(text, reachable, "command");
          const args = method.read(space < 0 ? "{}" : text.slice(space + 1));
          isCalled = true;
          tables?.begin(true);
          const outcome = method.code.call(machine, args);
          const json = toJson(isAsync ? settled(outcome) : outcome, method.givesFloats);
          if (++results % SAMPLE_PERIOD === 0) warnIfMistyped(method, json);
          tables?.commit();
          tables?.end(true);
          reply[slot + 1] = SHORT[json.length] ?? number(json.length);
          reply[slot + 2] = json;
          reply[slot + 3] = SHORT[running.effects] ?? number(running.effects);
        } catch (error) {
          const [status, words] = endingOf(error, method);
          drain();
          isUndone = tables?.mustUndo(error) || (status !== BAD_CALL && !(isCalled && method?.checksFirst));
          tables?.end(!isUndone);
          reply.length = slot;
          reply.push(String.fromCharCode(isUndone ? status + UNDO : status), number(words.length), words);
          if (isUndone) break;
        }
      }
      running.reply = undefined;
      running.position = 0;
      reply[0] = number(position);
      if (!isUndone) collector.after(count, frame.length, Number(host.index()));
      return bytesOf(reply, encodeText);
    },

    /** @type {(machine: object, query: Uint8Array) => Uint8Array} Throws a Refusal. */
    query(machine, query) {
      let method;
      try {
        const text = isAscii(query) ? toLetters(query) : textOf(toLetters(query));
        const space = text.indexOf(" ");
        method = queries.get(space < 0 ? text : text.slice(0, space)) ?? unknown(text, queries, "query");
        const args = method.read(space < 0 ? "{}" : text.slice(space + 1));
        tables?.beginQuery();
        const json = toJson(settled(method.code.call(machine, args)), method.givesFloats);
        if (++results % SAMPLE_PERIOD === 0) warnIfMistyped(method, json);
        tables?.endQuery();
        return (encodeText ?? toBytes)(json);
      } catch (error) {
        tables?.endQuery();
        if (error instanceof Wait) throw new Refusal(QUERY_WAITS + error.topic);
        throw error instanceof Misfit ? new Refusal(BAD_QUERY + endingOf(error, method)[1]) : error;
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
    // A frame with a long command is not ASCII for that length alone.
    return isAscii(fromLetters(letters)) ? letters : fromUtf8(letters);
  } catch {
    throw new Misfit("the call is not UTF-8");
  }
}

/** @type {(text: string) => string} */
const shortened = (text) => (text.length > MAX_SHOWN ? `${text.slice(0, MAX_SHOWN)}...` : text);

/** @type {(text: string, known: Map<string, Method>, kind: string) => never} */
function unknown(text, known, kind) {
  const name = JSON.stringify(shortened(text.split(" ", 1)[0]));
  throw new Misfit(`there is no ${kind} ${name}; there are ${[...known.keys()].join(", ") || "none"}`);
}

/**
 * The status and the words for what a call has thrown. A bug is thrown on.
 * @type {(error: unknown, method: Method | undefined) => [number, string]}
 */
function endingOf(error, method) {
  if (error instanceof Wait) return [NOT_YET, error.topic];
  if (error instanceof Refusal) return [REFUSED, error.message];
  if (!(error instanceof Misfit)) throw error;
  return [BAD_CALL, method ? `${method.name}: ${shortened(error.reason)}` : error.reason];
}

/** @param {string[]} reply As `encoded` takes it. @param {(text: string) => Uint8Array} [encodeText] The host's. */
function bytesOf(reply, encodeText) {
  const letters = reply.join("");
  const bytes = encodeText ? undefined : asciiBytes(letters);
  if (bytes) return bytes;
  // Mostly a length or the time of a timer is all that is not ASCII.
  const texts = [];
  for (let at = 3; at < reply.length; at += 3) texts.push(reply[at]);
  const text = texts.join("");
  const isText = encodeText ? encodeText(text.toWellFormed()).length === text.length : asciiBytes(text);
  return isText ? fromLetters(letters) : encoded(reply);
}
