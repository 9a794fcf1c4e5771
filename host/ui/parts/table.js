// Table components. A paged table keeps all rows in memory, but renders only the current page.

/** @import { Child } from "../core/dom.js" */
import { h, patch } from "../core/dom.js";
import { integer } from "../core/format.js";
import { empty } from "./blocks.js";
import { polled } from "./live.js";

export const PAGE_ROWS = 25;

/**
 * @template Row
 * @typedef {[title: string, cell: (row: Row) => Child, look?: "number" | "text" | "wide" | "actions"]} Column
 */

/**
 * @template Row
 * @typedef {object} Layout
 * @property {Column<Row>[]} columns
 * @property {(row: Row) => unknown[]} words Returns the values that the filter searches.
 * @property {string} none The text to show when there are no rows.
 * @property {Child} [tools] Controls to show beside the filter.
 */

/**
 * @template Row
 * @param {Row[]} rows @param {Column<Row>[]} columns @param {string} emptyText
 */
export function table(rows, columns, emptyText) {
  if (rows.length === 0) return empty(emptyText);
  const titles = columns.map(([title, , className]) =>
    h("th", { scope: "col", class: className }, h("span", "", title)),
  );
  const lines = rows.map((row) =>
    h(
      "tr",
      "",
      columns.map(([title, cell, className]) =>
        h("td", { class: className, "data-title": title }, h("div", "", cell(row))),
      ),
    ),
  );
  return h("div", "scroll", h("table", "", h("thead", "", h("tr", "", titles)), h("tbody", "", lines)));
}

/** @param {() => void} oninput */
export const filterBox = (oninput) =>
  h("input", { type: "search", placeholder: "Filter", "aria-label": "Filter", oninput });

/** @param {number} first @param {number} total @param {(first: number) => void} goToOffset */
export function pager(first, total, goToOffset) {
  const end = Math.min(first + PAGE_ROWS, total);
  const buttons = total > PAGE_ROWS && [
    h("button", { disabled: first === 0, onclick: () => goToOffset(first - PAGE_ROWS) }, "Previous"),
    h("button", { disabled: end === total, onclick: () => goToOffset(end) }, "Next"),
  ];
  return h(
    "div",
    "row pager",
    total > 0 && h("small", "", `${integer(first + 1)}\u2013${integer(end)} of ${integer(total)}`),
    buttons,
  );
}

/**
 * A table with a filter and pages.
 * @template Row
 */
export class PagedTable {
  /** @type {Row[]} */
  #rows = [];
  #first = 0;
  #layout;
  #body = h("div");
  #pager = h("div");
  #filter = filterBox(() => this.#turn(0));

  /** @param {Layout<Row>} layout */
  constructor(layout) {
    this.#layout = layout;
    this.element = h(
      "section",
      "card",
      h("header", "", h("div", "row", this.#filter, layout.tools), this.#pager),
      this.#body,
    );
    this.draw();
  }

  /** @param {Row[]} rows */
  draw(rows = this.#rows) {
    this.#rows = rows;
    const found = this.#found();
    if (this.#first >= found.length) this.#first = 0;
    const shown = found.slice(this.#first, this.#first + PAGE_ROWS);
    patch(
      this.#body,
      table(shown, this.#layout.columns, rows.length ? "Nothing matches the filter." : this.#layout.none),
    );
    patch(
      this.#pager,
      pager(this.#first, found.length, (first) => this.#turn(first)),
    );
  }

  #found() {
    const wanted = this.#filter.value.toLowerCase().split(" ").filter(Boolean);
    if (wanted.length === 0) return this.#rows;
    return this.#rows.filter((row) => {
      const text = this.#layout.words(row).join(" ").toLowerCase();
      return wanted.every((word) => text.includes(word));
    });
  }

  /** @param {number} first */
  #turn(first) {
    this.#first = first;
    this.draw();
  }
}

/**
 * A paged table that keeps itself up to date.
 * @template Row
 * @param {AbortSignal} signal @param {() => Promise<Row[]>} load @param {Layout<Row>} layout
 * @param {number} [intervalMs]
 */
export function liveTable(signal, load, layout, intervalMs) {
  const paged = new PagedTable(layout);
  return polled(signal, paged.element, async () => paged.draw(await load()), intervalMs);
}
