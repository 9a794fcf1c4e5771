// Parts of a page that keep themselves up to date.

/** @import { Child } from "../core/dom.js" */
import { h, patch } from "../core/dom.js";
import { clock } from "../core/format.js";
import { repeat } from "../core/poll.js";
import { empty, failure } from "./blocks.js";

const PAUSE_MS = 2000;

/**
 * Shows `view` of what `load` answers, again and again.
 * @template Data
 * @param {AbortSignal} signal @param {() => Promise<Data>} load @param {(data: Data) => Child} view
 */
export function live(signal, load, view, pauseMs = PAUSE_MS) {
  const body = h("div", "contents");
  return polled(signal, body, async () => patch(body, view(await load())), pauseMs);
}

/**
 * Shows `body`, which `update` fills. When that fails the last content stays, under the reason and its age.
 * @param {AbortSignal} signal @param {HTMLElement} body @param {() => Promise<unknown>} update
 */
export function polled(signal, body, update, pauseMs = PAUSE_MS) {
  const trouble = h("div", "trouble", h("div", "loading", empty("Loading\u2026")));
  let updatedMs = 0;
  body.hidden = true;
  repeat(signal, pauseMs, async () => {
    try {
      await update();
      updatedMs = Date.now();
      body.hidden = false;
      body.classList.remove("stale");
      patch(trouble);
    } catch (error) {
      body.classList.add("stale");
      patch(trouble, failure(error, updatedMs > 0 && `Last updated at ${clock(updatedMs)}.`));
    }
  });
  return h("div", "contents", trouble, body);
}
