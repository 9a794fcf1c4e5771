import { after, cancel, emit, index, Integer, nullable, Refusal, Wait } from "./coracle.js";

const Holder = { owner: String, token: Integer };

/**
 * A restore brings an old count back, but the log's index and the microseconds go on.
 * @param {number} last
 */
const nextToken = (last) => Math.max(last + 1, index() + Date.now() * 1000);

/** Locks with leases. Each new holder gets a larger token, to show to whatever the lock protects. */
export default class Lock {
  static commands = {
    acquire: { takes: { lock: String, owner: String, "seconds?": Number }, gives: Integer },
    renew: { takes: { lock: String, token: Integer, "seconds?": Number } },
    release: { takes: { lock: String, token: Integer } },
  };
  static queries = { holder: { takes: { lock: String }, gives: nullable(Holder) } };
  static timers = { expire: { takes: { lock: String } } };
  static events = { "free/": Integer };

  held = new Map();
  tokens = 0;

  /** Takes the lock for so many seconds, or waits until it is free. Answers the token. */
  acquire({ lock, owner, seconds = 30 }) {
    // The name becomes part of a topic.
    if (new TextEncoder().encode(lock).length > 200 || [...lock].some((c) => c < " " || c === "\x7f")) {
      throw new Refusal("a name has at most 200 bytes, and no control characters");
    }
    if (this.held.has(lock)) throw new Wait(`free/${lock}`);
    this.tokens = nextToken(this.tokens);
    this.held.set(lock, { owner, token: this.tokens });
    after(seconds, "expire", { lock });
    return this.tokens;
  }

  /** Lets the lease end so many seconds from now. */
  renew({ lock, token, seconds = 30 }) {
    if (this.held.get(lock)?.token !== token) throw new Refusal("the lease has ended");
    cancel("expire", { lock });
    after(seconds, "expire", { lock });
  }

  /** Gives the lock back. */
  release({ lock, token }) {
    if (this.held.get(lock)?.token !== token) throw new Refusal("the lease has ended");
    cancel("expire", { lock });
    this.expire({ lock });
  }

  expire({ lock }) {
    const holder = this.held.get(lock);
    this.held.delete(lock);
    if (holder) emit(`free/${lock}`, holder.token);
  }

  /** Who holds the lock. */
  holder({ lock }) {
    return this.held.get(lock) ?? null;
  }
}
