// A machine is the class that main.js or main.ts exports by `export default`:
//
// - Its fields are the state. They go into snapshots as JSON; a field may also be a Map with strings as keys, or a Set.
// - `apply(command)` may change them, `query(query)` only looks. What they return is the answer. Neither may be async.
// - `static command` and `static query` say what these two want: String, Number, Boolean, Integer, [String] for a list,
//   { name: String, "age?": Integer } for an object, Uint8Array for the bytes as they are, or a function that says
//   whether a value will do. Without them it is whatever the text means in JSON, or else the text.
//
// `Date.now()` is the time of the command, the same on all replicas, and so are random numbers. `console` writes into
// the node's log. Who wants another form for the state adds `snapshot()`, which yields strings or bytes, and
// `restore(chunks)`, which gets the bytes.

/** Refuses a command or query. The client gets the message, and what has changed until then stays changed. */
export class Refusal extends Error {
  constructor(message: string);
}

/** Wants a whole number up to 2^53. */
export function Integer(value: unknown): value is number;

/** The number of the log entry. It never falls, but commands that came together have the same. */
export function index(): number;

/** A setting that was given when the machine was created. */
export function config(name: string): string | undefined;

/** The name of the client's access token. With it a machine gets its commands one by one, which takes longer. */
export function caller(): string | undefined;

/** What `apply` gets: `apply({ name }: Wanted<typeof Register.command>)`. */
export type Wanted<T> = T extends StringConstructor
  ? string
  : T extends NumberConstructor
    ? number
    : T extends BooleanConstructor
      ? boolean
      : T extends Uint8ArrayConstructor
        ? Uint8Array
        : T extends (value: any) => value is infer Value
          ? Value
          : T extends (infer Item)[]
            ? Wanted<Item>[]
            : { [Key in keyof T as Key extends `${string}?` ? never : Key]: Wanted<T[Key]> } & {
                [Key in keyof T as Key extends `${infer Name}?` ? Name : never]?: Wanted<T[Key]>;
              };

declare global {
  var console: Record<"trace" | "debug" | "log" | "info" | "warn" | "error", (...values: unknown[]) => void>;

  var crypto: {
    getRandomValues<T extends ArrayBufferView>(array: T): T;
    randomUUID(): string;
  };

  class TextEncoder {
    encode(text?: string): Uint8Array;
  }

  class TextDecoder {
    constructor(encoding?: string, options?: { fatal?: boolean });
    decode(bytes?: ArrayBuffer | ArrayBufferView, options?: { stream?: boolean }): string;
  }
}
