// A list that the node returns one page at a time. It loads only on request, because reads count against the tenant.

/** @import { Child } from "../core/dom.js" */
import { h, patch } from "../core/dom.js";
import { card, empty, errorNotice } from "./blocks.js";

/**
 * @template {{next?: string}} Page
 * @param {string} title
 * @param {(after: string) => Promise<Page>} load Gets the query parameter that selects the page.
 * @param {(page: Page) => Child} view
 */
export function cursorPages(title, load, view) {
  const [body, buttons] = [h("div", "", empty("Loading\u2026")), h("div", "row pager")];
  let latestRequest = 0;
  /** @param {string} label @param {string[] | false} cursors */
  const pageButton = (label, cursors) =>
    h("button", { disabled: !cursors, onclick: () => cursors && show(cursors) }, label);
  /** @param {string[]} cursors `next` of each page before the one to show. @returns {Promise<void>} */
  const show = async (cursors) => {
    const [request, after] = [++latestRequest, cursors.at(-1)];
    const { content, next } = await load(after ? `&after=${encodeURIComponent(after)}` : "").then(
      (page) => ({ content: view(page), next: page.next }),
      (error) => ({ content: errorNotice(error), next: undefined }),
    );
    if (request !== latestRequest) return;
    patch(body, content);
    patch(
      buttons,
      pageButton("Reload", cursors),
      pageButton("Previous", cursors.length > 0 && cursors.slice(0, -1)),
      pageButton("Next", next !== undefined && [...cursors, next]),
    );
  };
  show([]);
  return card(title, body, buttons);
}
