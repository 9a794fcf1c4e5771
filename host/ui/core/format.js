// Formats numbers, sizes and times for display.

export const NONE = "\u2013";
export const DOT = " \u00b7 ";

const WHOLE = new Intl.NumberFormat("en");
const ROUNDED = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const COMPACT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

/** @param {number | bigint | null | undefined} value */
export const integer = (value) => (value === undefined || value === null ? NONE : WHOLE.format(value));

/** @param {number | bigint} value */
export const compact = (value) => COMPACT.format(value);

/** @param {number} value */
export const perSecond = (value) => `${compact(value)}/s`;

/** @param {number} count @param {string} noun */
export const pluralize = (count, noun) => `${integer(count)} ${noun}${count === 1 ? "" : "s"}`;

/** @param {number | null | undefined} id */
export const nodeName = (id) => (id ? `n${id}` : NONE);

/** @param {string} digest */
export const shortDigest = (digest) => digest.slice(0, 12);

/** @param {string} name Such as `awaiting_plugin`. */
export const spaced = (name) => name.replaceAll("_", " ");

/** @param {number | bigint} count */
export function bytes(count) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
  const power = Math.floor(Math.log2(Math.max(1, Number(count))) / 10);
  return `${ROUNDED.format(Number(count) / 1024 ** power)} ${units[power]}`;
}

/** Formats a limit or a quota in the unit that its name implies. @param {string} name @param {number | bigint} value */
export const amount = (name, value) => (name.endsWith("_bytes") ? bytes(value) : integer(value));

/** @param {number} ms */
export function duration(ms) {
  if (ms > 0 && ms < 1) return `${ROUNDED.format(ms * 1000)} \u00b5s`;
  if (ms < 1000) return `${ROUNDED.format(ms)} ms`;
  if (ms < 60e3) return `${ROUNDED.format(ms / 1000)} s`;
  if (ms < 3600e3) return `${Math.round(ms / 60e3)} min`;
  if (ms < 48 * 3600e3) return `${Math.round(ms / 360e3) / 10} h`;
  return pluralize(Math.round(ms / 86400e3), "day");
}

/** @param {number} ms Since the Unix epoch. */
export function relative(ms) {
  const seconds = Math.round((Number(ms) - Date.now()) / 1000);
  if (seconds === 0) return "now";
  return seconds > 0 ? `in ${duration(seconds * 1000)}` : `${duration(-seconds * 1000)} ago`;
}

/** Formats a timestamp as local time, with the date unless it is today. @param {number} ms Since the Unix epoch. */
export function clock(ms) {
  const date = new Date(Number(ms));
  const time = date.toTimeString().slice(0, 8);
  if (date.toDateString() === new Date().toDateString()) return time;
  const day = [date.getFullYear(), date.getMonth() + 1, date.getDate()];
  return `${day.map((part) => String(part).padStart(2, "0")).join("-")} ${time}`;
}

/** @param {string} text @param {number} max */
export function truncate(text, max) {
  return text.length > max ? `${text.slice(0, max)}\u2026 (${pluralize(text.length - max, "more character")})` : text;
}
