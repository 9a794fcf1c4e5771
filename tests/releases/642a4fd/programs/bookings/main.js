// A machine written against the JavaScript SDK of 0.3.0. This file never changes.
//
// It stores values of several types in rows, indexes, timer arguments and messages.

import { after, Answer, cancel, Integer, oneOf, send, Table, tuple } from "./coracle.js";

const LIFETIME_SECONDS = 3_000_000_000;

const Fare = oneOf("full", "child");
const Place = { hall: String, seat: Integer };
const Booking = { code: String, fare: Fare, at: Date, price: Number };
const Entry = { ...Place, booking: Booking };

const seats = (keys) => [...keys].map(([, seat]) => seat);

export default class Bookings {
  static commands = {
    book: { takes: { ...Place, ...Booking } },
    release: { takes: Place },
    matches: { takes: Entry, gives: Boolean },
  };
  static queries = {
    in_hall: { takes: { hall: String }, gives: [Integer] },
    with_code: { takes: { code: String }, gives: [Integer] },
    with_fare: { takes: { fare: Fare }, gives: [Integer] },
    since: { takes: { at: Date }, gives: [Integer] },
    confirmed_seats: { gives: [Integer] },
  };
  static timers = { expire: { takes: Entry }, audited: { takes: { ...Entry, answer: Answer } } };

  bookings = new Table(tuple(String, Integer), Booking, { indexes: ["fare", "at"], unique: ["code"] });
  confirmed = [];

  book({ hall, seat, code, fare, at, price }) {
    const entry = { hall, seat, booking: { code, fare, at, price } };
    this.bookings.set([hall, seat], entry.booking);
    after(LIFETIME_SECONDS, "expire", entry);
    send("audit", "matches", entry, { then: ["audited", entry] });
  }

  release({ hall, seat }) {
    cancel("expire", { hall, seat, booking: this.bookings.get([hall, seat]) });
    this.bookings.delete([hall, seat]);
  }

  matches({ hall, seat, booking }) {
    const stored = this.bookings.get([hall, seat]);
    return Object.keys(Booking).every((field) => stored[field].valueOf() === booking[field].valueOf());
  }

  audited({ answer, ...entry }) {
    if (answer.result && this.matches(entry)) this.confirmed.push(entry.seat);
  }

  expire(entry) {
    if (this.matches(entry)) this.bookings.delete([entry.hall, entry.seat]);
  }

  in_hall({ hall }) {
    return seats(this.bookings.keys({ prefix: [hall] }));
  }

  with_code({ code }) {
    return seats(this.bookings.by("code", code).keys());
  }

  with_fare({ fare }) {
    return seats(this.bookings.by("fare", fare).keys());
  }

  since({ at }) {
    return seats(this.bookings.by("at").keys({ start: at }));
  }

  confirmed_seats() {
    return this.confirmed.toSorted((left, right) => left - right);
  }
}
