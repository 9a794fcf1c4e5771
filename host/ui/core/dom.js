// Builds and updates DOM elements. Strings always become text nodes, so untrusted text cannot inject markup.

/** @typedef {Node | string | number | bigint | false | null | undefined} Leaf */
/** @typedef {Leaf | Children} Child */
/** @typedef {{length: number, [at: number]: Child}} Children */
/** @typedef {Record<string, string | number | boolean | undefined | ((event: Event) => unknown)>} Attributes */

/** Characters that are invisible or reorder their neighbours, except for tabs and line feeds. */
const INVISIBLE = /(?![\t\n])[\p{Cc}\p{Bidi_Control}\u200b\u2028\u2029\ufeff]/gu;

/** Replaces invisible and bidirectional control characters with JSON-style escapes. @param {string} text */
export function printable(text) {
  return text.replace(INVISIBLE, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/**
 * Creates an HTML element. If `attributes` is a string, it is used as the class.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag @param {Attributes | string} attributes @param {Child[]} children
 */
export function h(tag, attributes = "", ...children) {
  return fill(document.createElement(tag), attributes, children);
}

/** @param {keyof SVGElementTagNameMap} tag @param {Attributes | string} attributes @param {Child[]} children */
export function svg(tag, attributes, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/** Replaces the children of `parent`. @param {Element} parent @param {Child[]} children */
export function put(parent, ...children) {
  parent.replaceChildren(...nodes(children));
}

/**
 * Updates the children of `parent` in place, which preserves focus, selection and scroll position. Only the `onclick`
 * handler is copied, so forms must stay outside patched content.
 * @param {Element} parent @param {Child[]} children
 */
export function patch(parent, ...children) {
  const [old, wanted] = [[...parent.childNodes], nodes(children)];
  old.slice(wanted.length).forEach((node) => node.remove());
  wanted.forEach((node, index) => (old[index] ? update(old[index], node) : parent.append(node)));
}

/** @param {ChildNode} old @param {Node} wanted */
function update(old, wanted) {
  if (old.nodeName !== wanted.nodeName) return old.replaceWith(wanted);
  if (!(old instanceof Element && wanted instanceof Element)) {
    if (old.nodeValue !== wanted.nodeValue) old.nodeValue = wanted.nodeValue;
    return;
  }
  for (const name of old.getAttributeNames()) {
    // A running action sets aria-busy, and removes it on completion.
    if (!wanted.hasAttribute(name) && name !== "aria-busy") old.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  if (old instanceof HTMLElement && wanted instanceof HTMLElement) old.onclick = wanted.onclick;
  patch(old, wanted.childNodes);
}

/**
 * @template {Element} Made
 * @param {Made} element @param {Attributes | string} attributes @param {Child[]} children
 */
function fill(element, attributes, children) {
  const named = typeof attributes === "string" ? { class: attributes || undefined } : attributes;
  for (const [name, value] of Object.entries(named)) {
    if (typeof value === "function") Reflect.set(element, name, value);
    else if (value !== undefined && value !== false) element.setAttribute(name, value === true ? "" : String(value));
  }
  for (const node of nodes(children)) element.append(node);
  return element;
}

/** @param {Child} child @returns {Node[]} */
function nodes(child) {
  if (child === false || child === null || child === undefined || child === "") return [];
  if (child instanceof Node) return [child];
  if (typeof child === "object") return Array.from(child).flatMap(nodes);
  return [document.createTextNode(printable(String(child)))];
}
