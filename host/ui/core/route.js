// Routing for URL fragments such as #/fsms/kv/methods/put. A component is rendered again only when its own segments
// change.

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
 * Returns an element that shows the result of `make`, and calls `make` again when one of the first `depth` segments
 * changes.
 * @param {AbortSignal} signal @param {number} depth
 * @param {(signal: AbortSignal) => Child} make Receives a signal that aborts when the content is removed.
 */
export function outlet(signal, depth, make) {
  const element = h("div", "stack");
  let [shown, lifetime] = ["", new AbortController()];
  signal.addEventListener("abort", () => lifetime.abort());
  follow(signal, () => {
    const wanted = JSON.stringify(segments().slice(0, depth));
    if (wanted === shown) return;
    lifetime.abort();
    [shown, lifetime] = [wanted, new AbortController()];
    put(element, make(lifetime.signal));
  });
  return element;
}

/**
 * Returns a navigation menu that marks the link for the current URL, or the first link if none matches.
 * @param {AbortSignal} signal @param {string} label @param {string} className
 * @param {[href: string, content: Child][]} links
 */
export function navigation(signal, label, className, links) {
  const element = h("nav", { class: className, "aria-label": label });
  put(
    element,
    links.map(([href, content]) => h("a", { href }, content)),
  );
  follow(signal, () => {
    const current = Math.max(
      0,
      links.findIndex(([href]) => `${location.hash}/`.startsWith(`${href}/`)),
    );
    [...element.children].forEach((link, index) => (link.ariaCurrent = index === current ? "page" : null));
  });
  return element;
}

/** @param {AbortSignal} signal @param {() => void} show */
function follow(signal, show) {
  // Register before calling `show`, so that outer components are notified first and can abort the inner ones.
  addEventListener("hashchange", show, { signal });
  show();
}
