// The plugin's exports to the host, and the globals available to a machine. Only the build imports this module.

/* global __cqjs */

// @ts-expect-error Only a host has it.
import * as environment from "coracle:fsm/environment@0.1.0";
// @ts-expect-error Only a host has it.
import { write } from "coracle:fsm/log@0.1.0";
// @ts-expect-error Only a host has it.
import { beginCollection, enable, endCollection } from "coracle:fsm/version5@0.1.0";
// @ts-expect-error Only a host has it.
import { exit } from "wasi:cli/exit@0.2.12";
import { answerWriter } from "./answers.js";
import { Misfit } from "./bare.js";
import { SHORT, asciiBytes, encoded, isAscii, number, toBytes, toLetters, toText } from "./bytes.js";
import { Classes, Root } from "./classes.js";
import { Collector } from "./collector.js";
import { textReader } from "./commands.js";
import { Refusal } from "./endings.js";
import { drawFrom, importCheck } from "./entropy.js";
import { OTHER_KIND, hasMethods } from "./kind.js";
import { explained } from "./lacks.js";
import { load } from "./load.js";
import { StateError } from "./places.js";
import { Eventual, drain, enqueue, isAsync, settled, takeOver } from "./promise.js";
import { save } from "./save.js";
import { stringMarks } from "./string_kinds.js";
import { onUnsupported, unsupported } from "./web/unsupported.js";
import { config, world } from "./world.js";

/** @typedef {{ read(most: number): Uint8Array }} Source */

/** The maximum number of bytes or characters transferred in one host call. */
const CHUNK = 65_536;

world.isHosted = true;
world.index = () => Number(environment.index());
world.config = (name) => optionalText(environment.config(toBytes(name)));

/** @type {(bytes: Uint8Array | null) => string | undefined} */
const optionalText = (bytes) => (bytes === null ? undefined : toText(bytes));

/**
 * Creates the plugin's exports from the author's class. `dispatcher` is given only for a machine with methods.
 * @type {(Machine: any, name: string, version: string, dispatcher?: (Machine: any, classes: Classes) => any) => object}
 */
export function start(Machine, name, version, dispatcher) {
  if (hasMethods(Machine) !== Boolean(dispatcher)) throw new TypeError(OTHER_KIND);
  if (buildTimeError) throw buildTimeError;
  const checkImports = importCheck();
  /** @type {string[]} */
  const faults = [];
  const classes = new Classes(Machine, faults);
  const readCommand = reader(Machine, "command", classes);
  const readQuery = reader(Machine, "query", classes);
  const methods = dispatcher?.(Machine, classes);
  if (faults.length > 0) throw new TypeError(["these declarations cannot be used:", ...faults, "(end)"].join("\n  "));
  checkImports();
  const toAnswer = resultEncoder(answerWriter(classes));
  // @ts-expect-error Only the engine has this global.
  const collector = new Collector(__cqjs, { beginCollection, endCollection });
  /** @type {any} */
  let machine;
  /** @type {Root} */
  let root;

  /** @param {() => void} [restore] */
  const begin = (restore) => {
    initInstance();
    machine = new Machine();
    settled(undefined);
    root = new Root(machine, classes);
    methods?.tables?.attach(root);
    if (methods?.tables) methods.tables.start(root, restore);
    else restore?.();
  };

  const plain = {
    describe() {
      enable();
      return { name: toBytes(name), version: toBytes(version) };
    },

    init: guarded(() => {
      begin();
      // Save once, so that an unsavable state fails at creation instead of at the first backup or upgrade.
      if (!machine.snapshot) save(root);
      collector.look();
    }),

    apply: guarded((frame) => {
      const entry = world.index();
      collector.before(entry);
      const lengths = new DataView(frame.buffer);
      // Converting the whole frame at once is cheaper than converting each command. The same holds for the reply.
      const text = Machine.command !== Uint8Array && isAscii(frame) ? toLetters(frame) : undefined;
      /** @type {(string | Uint8Array)[]} */
      const reply = [number(lengths.getUint32(0, true))];
      let isText = true;
      let isUndone = false;
      for (let at = 4; at < frame.length;) {
        const from = at + 4;
        at = from + lengths.getUint32(at, true);
        try {
          const answer = toAnswer(machine.apply(readCommand(text?.slice(from, at) ?? frame.slice(from, at))));
          if (typeof answer !== "string") isText = false;
          reply.push("\0", SHORT[answer.length] ?? number(answer.length), answer);
        } catch (error) {
          if (!(error instanceof Refusal)) throw error;
          drain();
          isUndone = true;
          reply.push("\x01", number(error.message.length), error.message);
        }
      }
      // The host discards a call with a refusal, so a collection would be wasted.
      if (!isUndone) collector.after(lengths.getUint32(0, true), frame.length, entry);
      return (isText && asciiBytes(reply.join(""))) || encoded(reply);
    }),

    query: guarded((query) => {
      const answer = toAnswer(machine.query(readQuery(query)));
      return typeof answer === "string" ? toBytes(answer) : answer;
    }),

    snapshot: guarded((sink) => {
      for (const piece of settled(machine.snapshot?.()) ?? pieces([...save(root), stringMarks(root)])) {
        sink.write(typeof piece === "string" ? toBytes(piece) : piece);
      }
    }),

    restore: guarded((source) => {
      begin(() => (machine.restore ? settled(machine.restore(chunks(source))) : load(root, texts(source))));
      collector.look();
    }),
  };
  if (!methods) return plain;

  return {
    ...plain,

    describe() {
      // Initialize the instance first, because declaring tables runs the machine's constructor.
      if (methods.tables) initInstance();
      try {
        methods.declare();
      } catch (error) {
        console.error(error instanceof StateError ? error.message : error);
        exit({ tag: "err" });
      }
      return plain.describe();
    },

    apply: guarded((frame) => {
      collector.before(world.index());
      return methods.apply(machine, frame, collector);
    }),

    query: guarded((query) => methods.query(machine, query)),
  };
}

/**
 * Wraps an export. A Refusal or a StateError is returned to the host. Any other error is logged and traps, so the host
 * undoes the call.
 * @type {(call: (argument: any) => unknown) => (argument: unknown) => unknown}
 */
const guarded = (call) => (argument) => {
  try {
    return call(argument);
  } catch (error) {
    // The host uses this setting to request the path of the field that a rollback must drop.
    if (error instanceof StateError && config("coracle.unknown_field")) {
      throw toBytes(JSON.stringify({ unknown_field: error.unknownField }));
    }
    if (error instanceof Refusal || error instanceof StateError) throw toBytes(error.message);
    console.error(error);
    exit({ tag: "err" });
  }
};

// ---- Commands and answers

/**
 * Returns a parser for commands or queries, which accepts bytes or already decoded text.
 * @type {(Machine: any, which: "command" | "query", classes: Classes) => (command: string | Uint8Array) => unknown}
 */
function reader(Machine, which, classes) {
  const type = Machine[which];
  if (type === Uint8Array) return (bytes) => bytes;
  const read = textReader(Machine, which, classes);
  return (command) => {
    const text = typeof command === "string" ? command : commandText(command);
    // A JSON string starts with a quote or whitespace, which sort before "#". Any other text needs no parsing.
    if (type === String && text >= "#") return text;
    try {
      return read(text);
    } catch (error) {
      throw error instanceof Misfit ? new Refusal(`malformed: ${error.reason}`) : error;
    }
  };
}

/** @type {(bytes: Uint8Array) => string} */
function commandText(bytes) {
  try {
    return toText(bytes);
  } catch {
    throw new Refusal("malformed: not UTF-8");
  }
}

/**
 * Returns a function that encodes a result as text or bytes.
 * @type {(toJson: (value: unknown) => string) => (outcome: unknown) => string | Uint8Array}
 */
const resultEncoder = (toJson) => (outcome) => {
  const value = isAsync ? settled(outcome) : outcome;
  if (typeof value === "string") return value;
  if (value === undefined || value === null) return "null";
  if (typeof value === "number") {
    if (Number.isSafeInteger(value)) return `${value}`;
    if (Number.isInteger(value)) throw new RangeError(`the answer ${value} is not exact: use a BigInt`);
  }
  return value instanceof Uint8Array ? value : toJson(value);
};

// ---- State

/** @type {(source: Source) => Generator<Uint8Array>} */
function* chunks(source) {
  for (let chunk = source.read(CHUNK); chunk.length > 0; chunk = source.read(CHUNK)) yield chunk;
}

/** @type {(source: Source) => Generator<string>} */
function* texts(source) {
  const decoder = new TextDecoder("utf-8", { fatal: true });
  for (const chunk of chunks(source)) yield decoder.decode(chunk, { stream: true });
  yield decoder.decode();
}

/** @type {(parts: Iterable<string>) => Generator<string>} */
function* pieces(parts) {
  for (const text of parts) {
    for (let at = 0; at < text.length;) {
      // Do not split a surrogate pair.
      const end = at + CHUNK + Number((text.codePointAt(at + CHUNK - 1) ?? 0) > 0xffff);
      yield text.slice(at, end);
      at = end;
    }
  }
}

// ---- Globals for authors and packages

/** @type {any} Untyped, because these globals implement only part of their browser interfaces. */
const globals = globalThis;

/** @type {Error | undefined} The first use of an unsupported feature during the build, which a package may catch. */
let buildTimeError;
onUnsupported((error) => (buildTimeError ??= error));

globals.coracleMissingFile = (/** @type {string} */ path) =>
  unsupported(`a package loads ${path} by a computed name, which the build cannot follow. Import that file yourself`);

globals.Promise = Eventual;
globals.queueMicrotask = enqueue;

/**
 * Console output from build time, buffered until an instance can write to the log.
 * @type {[number, string][] | undefined}
 */
let buildTimeLog = [];

globals.console = {};
for (const [name, level] of Object.entries({ trace: 0, debug: 1, log: 2, info: 2, warn: 3, error: 4 })) {
  globals.console[name] = (/** @type {unknown[]} */ ...values) => {
    for (const line of values.map(shown).join(" ").split("\n")) {
      if (buildTimeLog) buildTimeLog.push([level, line]);
      else write(level, toBytes(line));
    }
  };
}

/** @type {(value: unknown) => string} */
function shown(value) {
  if (typeof value === "string") return value;
  if (value instanceof Error) return [explained(String(value)), ...authorFrames(value)].join("\n");
  try {
    return JSON.stringify(value) ?? String(value);
  } catch {
    return String(value);
  }
}

/**
 * Returns the stack frames in the author's files, using the position table that the build embeds.
 * @type {(error: Error) => string[]}
 */
function authorFrames({ stack = "" }) {
  /** @type {[number, number, string][]} */
  const known = JSON.parse(globals.coraclePlaces ?? "[]");
  return stack.split("\n").flatMap((frame) => {
    const [, line, column] = /:(\d+):(\d+)/.exec(frame) ?? [];
    const place = known.find(([at, from]) => at === Number(line) && from <= Number(column))?.[2];
    return place ? [frame.replace(/\(.*\)/, `(${place})`)] : [];
  });
}

/** Initializes an instance, which starts as a copy of the memory at the end of the build. */
function initInstance() {
  for (const [level, line] of buildTimeLog ?? []) write(level, toBytes(line));
  buildTimeLog = undefined;
  takeOver();
  drawFrom(environment.random);
  onUnsupported((error) => {
    console.error(error);
    exit({ tag: "err" });
  });
}

// In a deferred bundle, this module runs in an instance, and before the author's modules.
if (globals.coracleIsDeferred) initInstance();
