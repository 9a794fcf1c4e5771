export default class Lock {
  static formerFields = {
    tokens: null, // dropped
    // Renamed, and with another type. For a new name alone, write `held: "owners"`.
    held: (held) => ({ owners: new Map(Object.entries(held).map(([lock, it]) => [lock, it.owner])) }),
  };
  static queries = { owner: { takes: { lock: String } } };
  static timers = { expire: { takes: { lock: String } } };

  owners = new Map();

  owner({ lock }) {
    return this.owners.get(lock);
  }

  expire({ lock }) {
    this.owners.delete(lock);
  }
}
