// Parses dates as Node.js does. The standard defines only ISO 8601, and QuickJS reads many other texts differently.

const MONTHS = "jan feb mar apr may jun jul aug sep oct nov dec".split(" ");

/** The hours east of Greenwich. */
const ZONES = new Map([
  ...Object.entries({ z: 0, ut: 0, utc: 0, gmt: 0 }),
  ...Object.entries({ edt: -4, est: -5, cdt: -5, cst: -6, mdt: -6, mst: -7, pdt: -7, pst: -8 }),
]);

/** Matches as much of an ISO date as the text starts with. A dash before an invalid field is dropped. */
const ISO_DAY = /^(\d{4}|[+-]\d{6})(?!\d)(?:-(?:(0[1-9]|1[0-2])(?!\d)(?:-(0[1-9]|[12]\d|3[01])(?!\d)|(-))?|()))?/;
const ISO_TIME = /^t(\d\d):(\d\d)(?::(\d\d)(?:\.(\d+))?)?(?:z|([+-])([01]\d|2[0-3]):?([0-5]\d))?$/;

const TOKEN = /\d+|[^\0-@\s]+|\s+|[^]/g;

/** The number of values of an hour, a minute, a second and a millisecond. */
const CLOCK_LIMITS = [24, 60, 60, 1000];
const MINUTE = 60_000;
const MAX_TIME = 8.64e15;
/** The calendar repeats after 400 years. */
const [CYCLE_YEARS, CYCLE_MILLISECONDS] = [400, 146_097 * 86_400_000];

/** @param {string} token */
const isNumber = (token) => /^\d/.test(token);
/** @param {string} token */
const isSign = (token) => token === "+" || token === "-";
/** @param {string} digits */
const millisecondsOf = (digits) => Number(digits.slice(0, 3).padEnd(3, "0"));
/** @param {number} number */
const isDay = (number) => number >= 1 && number <= 31;

/** @type {(day: number[], clock: number[], offsetMinutes: number) => number} */
function timeOf([year, month, day], clock, offsetMinutes) {
  const isEndOfDay = clock.every((field, at) => field === (at === 0 ? 24 : 0));
  if (!isEndOfDay && clock.some((field, at) => field >= CLOCK_LIMITS[at])) return NaN;
  if (month < 1 || month > 12 || !isDay(day)) return NaN;
  const [hour = 0, minute = 0, second = 0, millisecond = 0] = clock;
  // `Date.UTC` takes a small year for one after 1900, and rejects a local time just outside its range.
  const cycles = Math.floor(year / CYCLE_YEARS) - 1;
  const local = Date.UTC(year - cycles * CYCLE_YEARS, month - 1, day, hour, minute, second, millisecond);
  const time = local + cycles * CYCLE_MILLISECONDS - offsetMinutes * MINUTE;
  return Math.abs(time) <= MAX_TIME ? time : NaN;
}

/** Replaces each comment in parentheses, which may be nested or unclosed, with a comma. @param {string} text */
function withoutComments(text) {
  let depth = 0;
  return text.replace(/[^]/g, (letter) => {
    if (letter === "(") return depth++ === 0 ? "," : "";
    if (depth === 0) return letter;
    if (letter === ")") depth--;
    return "";
  });
}

/** Reads a free-form date such as `Feb 9, 2024 9:05 pm GMT+2`. Each `read` method returns whether its token fits. */
class FreeForm {
  /** @type {number[]} */
  clock = [];
  month = 0;
  /** @type {number | undefined} 0 for AM, and 12 for PM. */
  period;
  /** @type {{ sign: number, hours: number, minutes?: number } | undefined} */
  zone;

  /** @param {string} text @param {number[]} numbers The fields of the date that precede the text. */
  constructor(text, numbers) {
    this.tokens = (withoutComments(text).match(TOKEN) ?? []).reverse();
    this.numbers = numbers;
    /** Until the first number, unknown words are ignored. */
    this.hasBegun = numbers.length > 0;
  }

  get next() {
    return this.tokens.at(-1) ?? "";
  }

  take() {
    return this.tokens.pop() ?? "";
  }

  /** @param {string} symbol */
  skip(symbol) {
    return this.next === symbol && Boolean(this.take());
  }

  /** @param {number} number */
  readNumber(number) {
    const { clock, zone } = this;
    this.hasBegun = true;
    if (this.skip(":")) {
      if (this.skip(":")) return clock.push(number, 0) === 2;
      this.skip(".");
      return clock.push(number) <= CLOCK_LIMITS.length;
    }
    const continuesClock = clock.length > 0 && number < CLOCK_LIMITS[clock.length];
    if (this.skip(".") && continuesClock) {
      return isNumber(this.next) && this.endClock(number, millisecondsOf(this.take()));
    }
    if (zone && zone.minutes === undefined && number < 60) {
      zone.minutes = number;
      return true;
    }
    if (continuesClock) return this.endClock(number) && /^(\s+|[z+-])?$/.test(this.next);
    this.skip("-");
    return this.numbers.push(number) <= 3;
  }

  /** @param {number[]} fields */
  endClock(...fields) {
    this.clock = [...this.clock, ...fields, 0, 0].slice(0, CLOCK_LIMITS.length);
    return true;
  }

  /** @param {string} word */
  readWord(word) {
    const [month, hours] = [MONTHS.indexOf(word.slice(0, 3)) + 1, ZONES.get(word)];
    if (/^[ap]m$/.test(word) && this.clock.length > 0) this.period = word === "am" ? 0 : 12;
    else if (month > 0) {
      this.month = month;
      this.skip("-");
    } else if (hours !== undefined && this.hasBegun) this.zone = { sign: -1, hours: -hours, minutes: 0 };
    else return !this.hasBegun && !isNumber(this.next);
    return true;
  }

  /** @param {string} symbol */
  readOffset(symbol) {
    const digits = isNumber(this.next) ? this.take() : "";
    const [sign, number] = [symbol === "-" ? -1 : 1, Number(digits)];
    this.hasBegun = true;
    if (this.next === ":") this.zone = { sign, hours: number };
    else if (digits.length <= 2) this.zone = { sign, hours: number, minutes: 0 };
    else this.zone = { sign, hours: Math.floor(number / 100), minutes: number % 100 };
    return this.next === ":" || (digits.length >= 1 && digits.length <= 4);
  }

  /** @param {string} token */
  read(token) {
    if (isNumber(token)) return this.readNumber(Number(token));
    if (/^[^\0-@\s]/.test(token)) return this.readWord(token);
    const isUtc = this.zone?.hours === 0 && this.zone.minutes === 0;
    if (isSign(token) && (isUtc || this.clock.length > 0)) return this.readOffset(token);
    return !this.hasBegun || !(isSign(token) || token === ")");
  }

  /** Returns the year, the month and the day. A first number that can be a day or a month is not the year. */
  day() {
    const [first, second = 1, third = 1] = this.numbers;
    const [withName, withoutName] = isDay(first)
      ? [[second, this.month, first], [third, first, second]]
      : [[first, this.month, second], [first, second, third]];
    const [year, ...rest] = this.month ? withName : withoutName;
    return [year < 0 || year > 99 ? year : year + (year < 50 ? 2000 : 1900), ...rest];
  }

  time() {
    while (this.tokens.length > 0) if (!this.read(this.take())) return NaN;
    const { clock, period, zone } = this;
    if (this.numbers.length === 0 || (period !== undefined && clock[0] > 12)) return NaN;
    if (period !== undefined) clock[0] = (clock[0] % 12) + period;
    return timeOf(this.day(), clock, zone ? zone.sign * (zone.hours * 60 + (zone.minutes ?? 0)) : 0);
  }
}

/** Returns the time in milliseconds, or NaN. Local time is UTC. @param {string} given */
export function parseDate(given) {
  const text = given.split("\0", 1)[0].replace(/[A-Z]+/g, (letters) => letters.toLowerCase());
  const [start, year, month, day, afterMonth, afterYear] = ISO_DAY.exec(text) ?? [];
  if (start === undefined) return new FreeForm(text, []).time();
  if (year === "-000000") return new FreeForm(text.slice(year.length), []).time();
  const rest = text.slice(start.length);
  const isIso = afterMonth === undefined && afterYear === undefined && /^($|t(?![^\0-@\s]))/.test(rest);
  if (!isIso) return new FreeForm(rest, [year, month, day].filter(Boolean).map(Number)).time();

  const time = rest ? ISO_TIME.exec(rest) : [];
  if (!time) return NaN;
  const [, hour = "0", minute = "0", second = "0", fraction = "", sign = "+", hours = "0", minutes = "0"] = time;
  if (hour === "24" && Number(fraction) > 0) return NaN;
  const clock = [Number(hour), Number(minute), Number(second), millisecondsOf(fraction)];
  const offset = (sign === "-" ? -1 : 1) * (Number(hours) * 60 + Number(minutes));
  return timeOf([year, month ?? 1, day ?? 1].map(Number), clock, offset);
}
