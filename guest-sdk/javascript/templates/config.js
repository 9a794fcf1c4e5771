import { emit, index, Integer, nullable, Refusal } from "./coracle.js";

const Entry = { key: String, value: nullable(String), version: Integer };

/**
 * Returns a new version. A restore resets `last`, but the log index and the clock keep increasing.
 * @param {number} last
 */
const nextVersion = (last) => Math.max(last + 1, index() + Date.now() * 1000);

/** A store of settings that clients can watch. Every change gets a higher version. */
export default class Config {
  static commands = {
    set: { takes: { key: String, value: String, "if_version?": Integer }, gives: Integer },
    remove: { takes: { key: String }, gives: Boolean },
  };
  static queries = {
    get: { takes: { key: String }, gives: nullable(Entry) },
    entries: { takes: { "prefix?": String }, gives: [Entry] },
  };
  static events = { "key/": Entry };

  values = new Map();
  version = 0;

  /**
   * Sets a key and returns its new version. `if_version` must match the current version, or be 0 for a new key.
   * @param {{ key: string, value: string, if_version?: number }} args
   */
  set({ key, value, if_version }) {
    // The key becomes part of a topic.
    if (new TextEncoder().encode(key).length > 200 || [...key].some((c) => c < " " || c === "\x7f")) {
      throw new Refusal("a key has at most 200 bytes, and no control characters");
    }
    const present = this.values.get(key)?.version ?? 0;
    if (if_version !== undefined && if_version !== present) throw new Refusal(`${key} has version ${present}`);
    this.version = nextVersion(this.version);
    const entry = { key, value, version: this.version };
    this.values.set(key, entry);
    emit(`key/${key}`, entry);
    return entry.version;
  }

  /** Removes a key and returns whether it existed. @param {{ key: string }} args */
  remove({ key }) {
    if (!this.values.delete(key)) return false;
    this.version = nextVersion(this.version);
    emit(`key/${key}`, { key, value: null, version: this.version });
    return true;
  }

  /** Returns the entry for a key, or null. @param {{ key: string }} args */
  get({ key }) {
    return this.values.get(key) ?? null;
  }

  /** Returns the entries whose keys start with `prefix`, sorted by key. */
  entries({ prefix = "" }) {
    const found = [...this.values.values()].filter(({ key }) => key.startsWith(prefix));
    return found.sort((a, b) => (a.key < b.key ? -1 : 1));
  }
}
