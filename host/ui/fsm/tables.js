// The stored rows of an fsm: a page of a table, or one row by its key.

import { get, path, request } from "../core/api.js";
import { h, put } from "../core/dom.js";
import { bytes, truncate, pluralize } from "../core/format.js";
import { stringify, parseVerbatim } from "../core/json.js";
import { empty, errorNotice, codeBlock, notice } from "../parts/blocks.js";
import { button, field, form, select, infoDialog } from "../parts/controls.js";
import { cursorPages } from "../parts/pages.js";
import { PAGE_ROWS, table } from "../parts/table.js";

/** @typedef {{name: string, rows: number, bytes: number}} TableSize */
/** @typedef {{key: unknown[], value?: unknown, text?: string, base64?: string}} Row */

const MAX_CELL_CHARACTERS = 200;

/** @param {AbortSignal} signal @param {string} fsm */
export function tablesTab(signal, fsm) {
  const body = h("div", "contents", empty("Loading\u2026"));
  /** @param {{tables: TableSize[]}} list */
  const show = ({ tables }) =>
    put(body, tables.length > 0 ? tableBrowser(signal, fsm, tables) : notice("info", "This fsm has no tables."));
  get(path`/v1/fsms/${fsm}/tables`, signal).then(show, (error) => put(body, errorNotice(error)));
  return body;
}

/** @param {AbortSignal} signal @param {string} fsm @param {TableSize[]} tables */
function tableBrowser(signal, fsm, tables) {
  const chosen = select(
    tables.map((size) => [size.name, `${size.name} (${pluralize(size.rows, "row")}, ${bytes(size.bytes)})`]),
  );
  const [key, pages] = [h("input", { required: true }), h("div", "contents")];
  /** Fetches rows of the selected table without rounding numbers. @param {string} rest */
  const read = async (rest) => {
    const response = await request("GET", path`/v1/fsms/${fsm}/tables/${chosen.value}/` + rest, undefined, { signal });
    return parseVerbatim(await response.text());
  };
  /** @param {string} after */
  const load = (after) =>
    /** @type {Promise<{rows: Row[], next?: string}>} */ (read(`rows?limit=${PAGE_ROWS}${after}`));
  const showFirstPage = () => put(pages, cursorPages("Rows", load, rowTable));
  chosen.onchange = showFirstPage;
  showFirstPage();
  const fields = [field("Table", chosen), field("Key", key, 'The key components as JSON, such as `"ann", 7`.')];
  const lookup = form(fields, "Get row", async () => showRow(await read(path`row?key=${key.value}`)));
  return [h("div", "card padded", lookup), pages];
}

/** @param {{rows: Row[], next?: string}} page */
function rowTable({ rows }) {
  return table(
    rows,
    [
      ["Key", (row) => h("code", "", truncate(stringify(row.key), MAX_CELL_CHARACTERS))],
      ["Value", (row) => truncate(valueText(row), MAX_CELL_CHARACTERS), "text"],
      ["Actions", (row) => button("Show", () => showRow(row)), "actions"],
    ],
    "There are no rows.",
  );
}

/** @param {Row} row */
const valueText = ({ value, text, base64 }) => text ?? (base64 ? `base64:${base64}` : stringify(value));

/** @param {unknown} row */
function showRow(row) {
  infoDialog("Row", codeBlock(stringify(row, 2)));
}
