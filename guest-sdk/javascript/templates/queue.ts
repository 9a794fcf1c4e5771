import { after, cancel, emit, index, Integer, MapOf, Refusal, Wait, type Wanted } from "./coracle.js";

const MAX_TRIES = 3;

const Job = { job: String, tries: Integer };
const Taken = { job: String, ticket: Integer, tries: Integer };
const Stats = { dead: Integer, ready: Integer, taken: Integer };

/** A restore brings an old count back, but the log's index and the microseconds go on. */
const nextTicket = (last: number) => Math.max(last + 1, index() + Date.now() * 1000);

/** A queue of jobs. A job that is not done in time is given out again, three times at most. */
export default class Queue {
  static commands = {
    push: { takes: { job: String }, gives: Integer },
    take: { takes: { "seconds?": Number }, gives: Taken },
    done: { takes: { ticket: Integer } },
    revive: { gives: Integer },
  };
  static queries = { stats: { gives: Stats }, dead_letters: { gives: [String] } };
  static timers = { expire: { takes: { ticket: Integer } } };
  static events = { ready: String, done: String, dead: String };
  static fieldTypes = { taken: MapOf(Integer, Job) };

  // A Set keeps its order, and gives up its first item without moving all others as an array would.
  ready = new Set<Wanted<typeof Job>>();
  taken = new Map<number, Wanted<typeof Job>>();
  dead: string[] = [];
  tickets = 0;

  /** Adds a job, and answers how many are ready. */
  push({ job }: { job: string }): number {
    emit("ready", job);
    return this.ready.add({ job, tries: 0 }).size;
  }

  /** Gives out the oldest job for so many seconds, or waits for one. */
  take({ seconds = 30 }): Wanted<typeof Taken> {
    const [next] = this.ready;
    if (!next) throw new Wait("ready");
    this.tickets = nextTicket(this.tickets);
    const ticket = this.tickets;
    this.ready.delete(next);
    this.taken.set(ticket, next);
    after(seconds, "expire", { ticket });
    return { job: next.job, ticket, tries: ++next.tries };
  }

  /** Finishes a job. */
  done({ ticket }: { ticket: number }): void {
    const taken = this.taken.get(ticket);
    if (!taken) throw new Refusal("too late: the ticket has expired");
    this.taken.delete(ticket);
    cancel("expire", { ticket });
    emit("done", taken.job);
  }

  expire({ ticket }: { ticket: number }): void {
    const taken = this.taken.get(ticket);
    if (!taken) return;
    this.taken.delete(ticket);
    if (taken.tries < MAX_TRIES) this.ready.add(taken);
    else this.dead.push(taken.job);
    emit(taken.tries < MAX_TRIES ? "ready" : "dead", taken.job);
  }

  /** Makes the dead jobs ready again, and answers how many they were. */
  revive(): number {
    for (const job of this.dead) this.push({ job });
    return this.dead.splice(0).length;
  }

  /** How many jobs there are. */
  stats(): Wanted<typeof Stats> {
    return { dead: this.dead.length, ready: this.ready.size, taken: this.taken.size };
  }

  /** The jobs that have had all their tries. */
  dead_letters(): string[] {
    return this.dead;
  }
}
