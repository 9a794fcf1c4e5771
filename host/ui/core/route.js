// Addresses such as #/fsms/kv/methods/put. Each part of a page follows its own segments, so the rest stays as it is.

/** @import { Child } from "./dom.js" */
import { h, put } from "./dom.js";

export function segments() {
  try {
    return location.hash.slice(2).split("/").map(decodeURIComponent);
  } catch {
    return [location.hash];
  }
}

/**
 * Shows what `make` returns, anew whenever one of the first `depth` segments changes.
 * @param {AbortSignal} signal @param {number} depth
 * @param {(signal: AbortSignal) => Child} make Its signal aborts when its result is taken away.
 */
export function outlet(signal, depth, make) {
  const element = h("div", "stack");
  let [shown, life] = ["", new AbortController()];
  signal.addEventListener("abort", () => life.abort());
  follow(signal, () => {
    const wanted = JSON.stringify(segments().slice(0, depth));
    if (wanted === shown) return;
    life.abort();
    [shown, life] = [wanted, new AbortController()];
    put(element, make(life.signal));
  });
  return element;
}

/**
 * Links, of which the one for the present address is marked, or else the first.
 * @param {AbortSignal} signal @param {string} label @param {string} look @param {[href: string, content: Child][]} links
 */
export function navigation(signal, label, look, links) {
  const element = h("nav", { class: look, "aria-label": label });
  put(
    element,
    links.map(([href, content]) => h("a", { href }, content)),
  );
  follow(signal, () => {
    const current = Math.max(
      0,
      links.findIndex(([href]) => `${location.hash}/`.startsWith(`${href}/`)),
    );
    [...element.children].forEach((link, at) => (link.ariaCurrent = at === current ? "page" : null));
  });
  return element;
}

/** @param {AbortSignal} signal @param {() => void} show */
function follow(signal, show) {
  // Before `show`, so that outer parts hear of a change first and end the inner ones.
  addEventListener("hashchange", show, { signal });
  show();
}
