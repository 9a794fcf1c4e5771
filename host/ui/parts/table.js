// Tables. A long one holds all its rows as data, and only one page of them as elements.

/** @import { Child } from "../core/dom.js" */
import { h, patch } from "../core/dom.js";
import { whole } from "../core/format.js";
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
 * @property {(row: Row) => unknown[]} words What the filter searches.
 * @property {string} none Said when there is no row.
 * @property {Child} [tools] Stands beside the filter.
 */

/**
 * @template Row
 * @param {Row[]} rows @param {Column<Row>[]} columns @param {string} none
 */
export function table(rows, columns, none) {
  if (rows.length === 0) return empty(none);
  const titles = columns.map(([title, , look]) => h("th", { scope: "col", class: look }, h("span", "", title)));
  const lines = rows.map((row) =>
    h(
      "tr",
      "",
      columns.map(([title, cell, look]) => h("td", { class: look, "data-title": title }, h("div", "", cell(row)))),
    ),
  );
  return h("div", "scroll", h("table", "", h("thead", "", h("tr", "", titles)), h("tbody", "", lines)));
}

/** @param {() => void} oninput */
export const filterBox = (oninput) =>
  h("input", { type: "search", placeholder: "Filter", "aria-label": "Filter", oninput });

/** @param {number} first @param {number} total @param {(first: number) => void} turn */
export function pager(first, total, turn) {
  const end = Math.min(first + PAGE_ROWS, total);
  const buttons = total > PAGE_ROWS && [
    h("button", { disabled: first === 0, onclick: () => turn(first - PAGE_ROWS) }, "Previous"),
    h("button", { disabled: end === total, onclick: () => turn(end) }, "Next"),
  ];
  return h(
    "div",
    "row pager",
    total > 0 && h("small", "", `${whole(first + 1)}\u2013${whole(end)} of ${whole(total)}`),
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
 * @param {AbortSignal} signal @param {() => Promise<Row[]>} load @param {Layout<Row>} layout @param {number} [pauseMs]
 */
export function liveTable(signal, load, layout, pauseMs) {
  const paged = new PagedTable(layout);
  return polled(signal, paged.element, async () => paged.draw(await load()), pauseMs);
}
