// Components that refresh their content by polling.

/** @import { Child } from "../core/dom.js" */
import { h, patch } from "../core/dom.js";
import { clock } from "../core/format.js";
import { repeat } from "../core/poll.js";
import { empty, errorNotice } from "./blocks.js";

const POLL_INTERVAL_MS = 2000;

/**
 * Returns an element that polls `load` and renders each result with `view`.
 * @template Data
 * @param {AbortSignal} signal @param {() => Promise<Data>} load @param {(data: Data) => Child} view
 */
export function live(signal, load, view, intervalMs = POLL_INTERVAL_MS) {
  const body = h("div", "contents");
  return polled(signal, body, async () => patch(body, view(await load())), intervalMs);
}

/**
 * Polls `update`, which fills `body`. After a failure, the old content stays visible below the error and the time of
 * the last update.
 * @param {AbortSignal} signal @param {HTMLElement} body @param {() => Promise<unknown>} update
 */
export function polled(signal, body, update, intervalMs = POLL_INTERVAL_MS) {
  const errorBox = h("div", "trouble", h("div", "loading", empty("Loading\u2026")));
  let updatedMs = 0;
  body.hidden = true;
  repeat(signal, intervalMs, async () => {
    try {
      await update();
      updatedMs = Date.now();
      body.hidden = false;
      body.classList.remove("stale");
      patch(errorBox);
    } catch (error) {
      body.classList.add("stale");
      patch(errorBox, errorNotice(error, updatedMs > 0 && `Last updated at ${clock(updatedMs)}.`));
    }
  });
  return h("div", "contents", errorBox, body);
}
