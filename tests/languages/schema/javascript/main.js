// The machine of the model-based test. ../README.md explains the markers.
import { Integer, Table, after, nullable, send } from "./coracle.js";

const SCHEMA = 1;
const INDEX = "mail"; // only 1
// in 23: const INDEX = "email";

const User = {
  id: Integer,
  mail: String, score: nullable(Integer), // only 1
  // in 23: email: String, score: Integer, token: Integer, currency: String,
  // in 3: "note?": nullable(String),
};
const numbered = { takes: { number: Integer } };

export default class Club {
  static commands = {
    write: { takes: { ids: [Integer], mails: [String], score: Integer }, gives: Integer },
    ping: numbered, echo: numbered, receive: numbered,
  };
  static timers = { ring: numbered };
  static queries = { rows: { takes: { indexed: Boolean }, gives: [User] }, arrivals: { gives: [[Integer]] } };

  users = new Table(Integer, User, {
    indexes: [INDEX], // only 1
    // in 23: unique: [INDEX], version: 2,
    // in 2: migrate: ({ mail, ...rest }) =>
    // in 2:   ({ ...rest, email: mail, token: Math.floor(Math.random() * 2 ** 32), currency: "EUR" }),
  });
  rung = [];
  received = [];

  write({ ids, mails, score }) {
    for (const [at, id] of ids.entries()) {
      if (mails[at] === "") {
        this.users.delete(id);
        continue;
      }
      this.users.set(id, {
        id, mail: mails[at], score: score < 0 ? null : score, // only 1
        // in 23: id, token: 0, currency: "", ...this.users.get(id), email: mails[at], score,
        // in 3: note: "edited",
      });
    }
    return SCHEMA;
  }

  ping({ number }) {
    after(0.05, "ring", { number });
    send("peer", "echo", { number });
  }

  echo({ number }) {
    send("peer", "receive", { number });
  }

  ring({ number }) {
    this.rung.push(...Array.from(this.users.by(INDEX, "anchor").keys(), () => number));
  }

  receive({ number }) {
    this.received.push(...Array.from(this.users.by(INDEX, "anchor").keys(), () => number));
  }

  rows({ indexed }) {
    return [...(indexed ? this.users.by(INDEX) : this.users).values()];
  }

  arrivals() {
    return [this.rung, this.received];
  }
}
