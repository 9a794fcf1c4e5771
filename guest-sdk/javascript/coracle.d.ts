// A machine is the class that main.js or main.ts exports by `export default`:
//
// - Its fields are the state: plain data, Date, BigInt, Uint8Array, Map, Set and instances of your classes, at any depth.
// - `static commands`, `static queries` and `static timers` name its methods, each with a `Method`. Commands may change
//   the state, queries only look, and timers are commands that no client can call. A method gets one object of named
//   arguments, and what it returns is sent as JSON. It may be async, but cannot wait for anything outside of the call.
// - The host calls `onStart()` after the creation, an upgrade and a restore, and `onMembers(members)` with the `Members`
//   at first and after each change. Both are optional, and need no declaration.
// - In place of named methods it may have `apply(command)` and `query(query)`. `static command` and `static query` say
//   what these two want. Without them it is whatever the text means in JSON, or else the text.
//
//   | type                              | takes                                                          |
//   |-----------------------------------|----------------------------------------------------------------|
//   | String, Number, Boolean, Integer  | that                                                           |
//   | BigInt                            | a whole number of any size, also as a text                     |
//   | Date                              | a text such as 2026-12-27T08:30:00Z                            |
//   | Uint8Array                        | base64; as the whole command, its bytes as they are            |
//   | [T], Set, SetOf(T)                | a list                                                         |
//   | Map, MapOf(K, T)                  | an object, or a list of [key, value]                           |
//   | { name: T, "age?": T, "...": T }  | an object; ? marks an optional field, ... stands for all others |
//   | nullable(T)                       | that, or null                                                  |
//   | tuple(A, B)                       | a list of just these (not in `fieldTypes`)                     |
//   | oneOf("s", "m")                   | one of these strings or numbers (not in `fieldTypes`)          |
//   | a class                           | an object with its `static fieldTypes`, or what its hook loads |
//   | Object                            | anything                                                       |
//   | a Standard Schema, such as zod's  | what it takes; `apply` gets its output (not in `fieldTypes`)   |
//   | any other function                | a value for which it says true (not in `fieldTypes`)           |
//
// More static fields, all optional:
//
// - `events = { ready: String, "key/": Entry }`: tells clients the types of events, by topic or its beginning.
// - `allowUnknownFields = true`: a command with a field that its type does not have is not malformed.
// - `fieldTypes = { due: Date }`: reads the bare forms that another language has saved. In any class.
// - `formerFields = { old: "new", gone: null, euros: (euros) => ({ cents: euros * 100 }) }`: renames, drops and converts
//   fields of an older build. In any class.
// - `addedFields = { rank: (job) => 0 }`: gives saved instances a new field whose first value is no literal.
// - `stateClasses = { Name: Class, Decimal: { class: Decimal, save, load } }`: classes that the build does not find, former
//   names of classes, and hooks for somebody else's.
// - `unsavedFields = ["cache"]`: fields of the machine that its constructor makes anew.
// - `droppedTables = ["carts"]`: tables of an older build whose rows an upgrade deletes.
//
// `Date.now()` is the time of the command, the same on all replicas, and so are random numbers. `console` writes into
// the node's log. Who wants another form for the state adds `snapshot()`, which yields strings or bytes, and
// `restore(chunks)`, which gets the bytes.

/// <reference lib="esnext.iterator" />

/** What `static commands`, `static queries` and `static timers` say of one method. */
export interface Method {
  /** Its arguments, such as `{ job: String, "tries?": Integer }`, or a schema of an object. None if it is left out. */
  takes?: object;
  /** The type of its result, which the node checks. An object in a top-level `const Job` gets that name. */
  gives?: unknown;
  /** For people. The default is the method's doc comment in the main file. */
  doc?: string;
}

/** What `onMembers` gets: the ids of the nodes that have the machine, as of this log index. */
export interface Members {
  index: number;
  voters: number[];
  learners: number[];
  witnesses: number[];
}

/** Refuses a command or query. The client gets the message, and the changes of the command are undone. */
export class Refusal extends Error {
  constructor(message: string);
}

/** Says "not yet". The command is undone, and a client that waits tries it again after an event on the topic. */
export class Wait extends Error {
  constructor(topic: string);
  readonly topic: string;
}

/** Tells those who watch or wait for the topic, if the command succeeds. A topic is 1 to 256 bytes of printable text. */
export function emit(topic: string, data?: unknown): void;

/**
 * Adds a timer that calls a timer method or command so many seconds from now, even if an equal timer is pending. To
 * reschedule a timer, `cancel` it first.
 */
export function after(seconds: number, method: string, args?: object): void;

/** The same at a time: a Date, or milliseconds as from `Date.now()`. */
export function at(time: Date | number, method: string, args?: object): void;

/** Removes all timers with this method and these arguments. */
export function cancel(method: string, args?: object): void;

/** A name from `static timers` that takes `answer: Answer`, alone or with its other arguments. */
export type Callback = string | readonly [method: string, args?: object];

/** Calls a method at the other end of a link, if the command succeeds. `then` takes every answer, `bounced` those that are not ok. */
export function send(
  link: string,
  method: string,
  args?: object,
  options?: { then?: Callback; bounced?: never } | { bounced?: Callback; then?: never },
): void;

/** What became of a message. It is plain data. */
export interface Answer<Result = unknown> {
  link: string;
  /** That of the message, which a hook sends as `webhook-id`. */
  id: string;
  outcome: "ok" | "refused" | "failed" | "unknown";
  /** The message is applied. */
  ok: boolean;
  /** The message is certainly not applied, so a refund is safe. */
  notApplied: boolean;
  /** The message may be applied or not. */
  unknown: boolean;
  /** What an fsm's method has returned; nothing checks its type. A whole number beyond 2^53 is a BigInt. */
  result: Result | null;
  /** For people: why it is not ok. */
  reason: string;
  /** A hook's HTTP status, or 0. */
  status: number;
  body: string;
  /** The body or reason is cut, or the result is left out. */
  truncated: boolean;
}

/** Wants the answer to a message, as a timer's argument `answer`. */
export const Answer: Collection<Answer> & {
  /** A hook's body as JSON, or undefined if it is something else. */
  json(answer: Answer): unknown;
};

/** The time that the running timer was set for. Undefined if a client calls. */
export function due(): Date | undefined;

/** Wants a whole number up to 2^53. */
export function Integer(value: unknown): value is number;

/** Wants a Set of such items. */
export function SetOf<const T>(item: T): Collection<Set<Wanted<T>>>;

/** Wants a Map with such keys and values. */
export function MapOf<const K, const T>(key: K, item: T): Collection<Map<Wanted<K>, Wanted<T>>>;

/** Wants a list of just these items. */
export function tuple<const T extends unknown[]>(...items: T): Collection<{ -readonly [At in keyof T]: Wanted<T[At]> }>;

/** Wants that, or null. */
export function nullable<const T>(type: T): Collection<Wanted<T> | null>;

/** Wants one of these values. */
export function oneOf<const T extends (string | number)[]>(...values: T): Collection<T[number]>;

export interface Collection<Value> {
  readonly "~wanted": Value;
}

/** A part of a table or an index. A bound may be only the first parts of a tuple. */
export interface Range<Bound> {
  /** The lowest that is in it. */
  start?: Bound | null;
  /** The lowest that is above it. */
  end?: Bound | null;
  /** Begins behind this, in the direction of the scan. */
  after?: Bound | null;
  /** The start of a String or Uint8Array key. For a tuple key or an index, the first whole parts. */
  prefix?: Bound | null;
  reverse?: boolean;
  limit?: number | null;
}

/** Rows in order. They are fetched while a loop runs, and the loop may change the table. */
export interface Rows<Key, Row, Bound> extends Iterable<[Key, Row]> {
  /** The number of rows. The result of `by` reads its rows to count them. */
  readonly size: number;
  scan(range?: Range<Bound>): IteratorObject<[Key, Row], any, any>;
  /** The same as `scan`. */
  entries(range?: Range<Bound>): IteratorObject<[Key, Row], any, any>;
  keys(range?: Range<Bound>): IteratorObject<Key, any, any>;
  values(range?: Range<Bound>): IteratorObject<Row, any, any>;
  forEach(callback: (row: Row, key: Key, rows: this) => void, thisArg?: unknown): void;
}

/** The field of an index, or its fields. */
export type Indexed<Row> = (keyof Row & string) | readonly (keyof Row & string)[];

export interface TableOptions<Row> {
  indexes?: readonly Indexed<Row>[];
  /** More indexes. A command that leaves two rows with the same value in one is refused. */
  unique?: readonly Indexed<Row>[];
  /** Of the rows that this build writes. The default is 1. */
  version?: number;
  /** Converts a row of an earlier version during the upgrade, which stores the result. */
  migrate?: (row: any, version: number) => Row;
}

/** An ordered map on disk. Changing a row changes the table until the command ends; then the row is frozen. */
export interface Table<Key, Row> extends Rows<Key, Row, Key extends unknown[] ? Partial<Key> | Key[0] : Key> {
  readonly size: number;
  get(key: Key): Row | undefined;
  has(key: Key): boolean;
  set(key: Key, row: Row): this;
  delete(key: Key): boolean;
  clear(): void;
  /** The rows whose first indexed fields have these values. A bound is a list of the other fields, and then the key. */
  by(index: Indexed<Row>, ...values: unknown[]): Rows<Key, Row, unknown>;
}

/**
 * Declares a table, as the first value of a public field of a machine with methods. A key is String, Integer, BigInt,
 * Boolean, Uint8Array, Date, a `oneOf`, or a `tuple` of these. A row has any type but a Standard Schema.
 */
export const Table: new <K, R>(key: K, row: R, options?: NoInfer<TableOptions<Wanted<R>>>) => Table<Wanted<K>, Wanted<R>>;

/** A value in a state from another language that JavaScript has no type for, such as a UUID. It is saved as it was read. */
export class Foreign {
  private constructor();
  readonly tag: string;
  readonly value: unknown;
}

/** The number of the log entry. It never falls, but commands that came together have the same. */
export function index(): number;

/** A setting that was given when the machine was created. */
export function config(name: string): string | undefined;

/** The name of the caller's access token. With it `apply` gets its commands one by one, which takes longer. */
export function caller(): string | undefined;

/** The values of a declared type: `push({ job }: Wanted<typeof Queue.commands.push.takes>)`. */
export type Wanted<T> =
  T extends StringConstructor ? string
  : T extends NumberConstructor ? number
  : T extends BooleanConstructor ? boolean
  : T extends BigIntConstructor ? bigint
  : T extends DateConstructor ? Date
  : T extends Uint8ArrayConstructor ? Uint8Array
  : T extends ObjectConstructor ? unknown
  : T extends Collection<infer Value> ? Value
  : T extends { "~standard": { types?: { output: infer Value } | undefined } } ? Value
  : T extends (value: any) => value is infer Value ? Value
  : T extends abstract new (...given: any) => infer Value ? Value
  : T extends readonly (infer Item)[] ? Wanted<Item>[]
  : { [Key in keyof T as Key extends `${string}?` | "..." ? never : Key]: Wanted<T[Key]> } & {
      [Key in keyof T as Key extends `${infer Name}?` ? Name : never]?: Wanted<T[Key]>;
    } & (T extends { "...": infer Other } ? Record<string, Wanted<Other>> : unknown);

declare global {
  var console: Record<"trace" | "debug" | "log" | "info" | "warn" | "error", (...values: unknown[]) => void>;

  var crypto: {
    getRandomValues<T extends ArrayBufferView>(array: T): T;
    randomUUID(): string;
  };

  class TextEncoder {
    readonly encoding: string;
    encode(text?: string): Uint8Array<ArrayBuffer>;
    encodeInto(text: string, into: Uint8Array): { read: number; written: number };
  }

  /** Reads UTF-8, UTF-16 and Latin-1. */
  class TextDecoder {
    constructor(encoding?: string, options?: { fatal?: boolean; ignoreBOM?: boolean });
    readonly encoding: string;
    readonly fatal: boolean;
    readonly ignoreBOM: boolean;
    decode(bytes?: ArrayBuffer | ArrayBufferView, options?: { stream?: boolean }): string;
  }

  class URL {
    constructor(url: string | URL, base?: string | URL);
    static canParse(url: string | URL, base?: string | URL): boolean;
    static parse(url: string | URL, base?: string | URL): URL | null;
    href: string;
    readonly origin: string;
    protocol: string;
    username: string;
    password: string;
    host: string;
    hostname: string;
    port: string;
    pathname: string;
    search: string;
    readonly searchParams: URLSearchParams;
    hash: string;
    toJSON(): string;
  }

  class URLSearchParams {
    constructor(given?: string | Record<string, string> | Iterable<readonly string[]>);
    readonly size: number;
    append(name: string, value: string): void;
    delete(name: string, value?: string): void;
    get(name: string): string | null;
    getAll(name: string): string[];
    has(name: string, value?: string): boolean;
    set(name: string, value: string): void;
    sort(): void;
    forEach(call: (value: string, name: string, params: URLSearchParams) => void, self?: unknown): void;
    entries(): IterableIterator<[string, string]>;
    keys(): IterableIterator<string>;
    values(): IterableIterator<string>;
    [Symbol.iterator](): IterableIterator<[string, string]>;
  }

  /** A deep copy. An instance of your own class becomes a plain object. */
  function structuredClone<T>(value: T, options?: { transfer?: ArrayBuffer[] }): T;

  function atob(base64: string): string;

  function btoa(letters: string): string;

  function queueMicrotask(work: () => void): void;
}
