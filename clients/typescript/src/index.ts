// Calls and watches the state machines of a Coracle cluster, from Node.js or a browser.

export { Client, connect, Fsm } from "./client.js";
export type { CommandOptions, Consistency, QueryOptions, Result } from "./client.js";
export type { Options } from "./context.js";
export { BadCall, CoracleError, Gap, NotApplied, NotYet, Refused, Unknown } from "./errors.js";
export type { CreateFsmOptions, FsmInfo } from "./fsms.js";
export type { Event, StartingWatch, Watch, WatchOptions } from "./watch.js";
