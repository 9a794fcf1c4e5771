export default class Lock {
  static formerFields = {
    tokens: null, // dropped
    held: (held) => ({
      // Renamed, and with another type. For a new name alone, write `held: "holders"`.
      holders: new Map(Object.entries(held).map(([lock, it]) => [lock, new Holder(it.owner, new Date(it.until * 1000))])),
    }),
  };
  static command = String;
  static query = String;

  holders = new Map();

  apply(lock) {
    this.holders.delete(lock);
  }

  query(lock) {
    return this.holders.get(lock);
  }
}

class Holder {
  constructor(name, until) {
    this.name = name;
    this.until = until;
  }
}
