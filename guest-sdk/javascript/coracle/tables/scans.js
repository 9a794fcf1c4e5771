// Iterates over a range of a table or an index, which the host returns in pages.

import { FIRST_PAGE, MAX_PAGE } from "./store.js";

/** @import { Index } from "./indexes.js" */
/** @import { Span } from "./ranges.js" */
/** @import { Rows } from "./rows.js" */
/** @import { Call, Page } from "./store.js" */
/** @typedef {"keys" | "values" | "entries"} Yielded */

/** A loop with a limit usually reads that many rows, so its first page may be this large. */
const MAX_FIRST_PAGE = 128;

/** The maximum length of a page that a query parses at once. The work is wasted if the loop ends early. */
const MAX_PARSED_AHEAD = 16_384;

export const [ROW_SEPARATOR, KEY_SEPARATOR] = [",\n", "\u0100"];

/** @type {(rows: Rows) => TypeError} */
const scanEndedError = ({ name }) =>
  new TypeError(`a scan of the table ${name} cannot continue in a later call: keep the last key, and use \`after\``);

/**
 * @param {Rows} rows
 * @param {Span} span
 * @param {Yielded} yielded
 * @param {Call | undefined} call The call that has begun the scan.
 * @param {Index} [index]
 * @param {unknown[]} [sought] The values for the first fields of the index.
 * @returns {Generator<any>}
 */
export function* scan(rows, { start, end, reverse, limit }, yielded, call, index, sought) {
  const { store, host, queried } = rows;
  if (call !== store.call) throw scanEndedError(rows);
  if (limit === 0) return;
  if (sought && call?.canWrite) rows.updateIndexes(index?.mayMeetUnassigned(sought));
  const { clearings } = host;
  const isQuery = call?.tracksRows === false;
  const needsKeys = yielded !== "values";
  const selection = { table: rows.name, version: rows.layout, index: index?.selection ?? null };
  // Remember the yielded keys. Otherwise a row that the loop moves forward in the index would repeat forever.
  const visitedKeys = index && !isQuery ? new Set() : undefined;
  let size = Math.min(limit, limit === Infinity ? FIRST_PAGE : MAX_FIRST_PAGE);
  while (start < end) {
    /** @type {Page} */
    const page =
      index?.unbuilt?.page(start, end, reverse) ?? store.imports.scanJson(selection, start, end, reverse, size);
    if (page.storedKeys === "") return;
    const isJson = rows.values.isJson && !page.tagged;
    const isLast = limit <= size || !page.last;
    if (isQuery && isJson && isLast && !needsKeys && queried.isEmpty && page.values.length <= MAX_PARSED_AHEAD) {
      const all = JSON.parse(page.values);
      if (!all.includes(null)) {
        queried.setPage(page.storedKeys, all);
        for (let at = 0; at < all.length; at++) yield all[at];
        return;
      }
    }
    const texts = page.values.slice(1, -1).split(ROW_SEPARATOR);
    const keys = page.storedKeys.split(KEY_SEPARATOR);
    const entries = visitedKeys && page.entries.split(KEY_SEPARATOR);
    const decoded = needsKeys && rows.keys.isJson ? JSON.parse(page.keys) : undefined;
    for (let at = 0; at < keys.length; at++) {
      const key = keys[at];
      const text = texts[at] === "null" ? "" : texts[at];
      let row;
      if (isQuery) {
        row = queried.get(key);
        if (row === undefined) queried.set(key, (row = isJson && text ? JSON.parse(text) : rows.load(key, text)));
      } else if (!visitedKeys?.has(key)) {
        row = (index && entries ? rows.behind(index, entries[at], key, text) : rows.fetch(key, text))?.row;
        if (row !== undefined) visitedKeys?.add(key);
      }
      if (row === undefined) continue;
      if (needsKeys) {
        const decodedKey = decoded?.[at] ?? rows.keys.decode(key);
        yield yielded === "keys" ? decodedKey : [decodedKey, row];
      } else yield row;
      if (--limit === 0) return;
      if (call !== store.call) throw scanEndedError(rows);
      if (clearings !== host.clearings) return;
    }
    if (!page.last) return;
    if (reverse) end = page.last;
    else start = `${page.last}\0`;
    size = Math.min(size * 2, MAX_PAGE);
  }
}
