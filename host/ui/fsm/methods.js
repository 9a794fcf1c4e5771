// The Methods tab: a form for each method, or for raw `apply` and `query` calls if the fsm has no named methods.

/** @import { Method } from "../core/model.js" */
import { get, hasCode, path } from "../core/api.js";
import { h, put } from "../core/dom.js";
import { stringify } from "../core/json.js";
import { navigation, outlet, segments } from "../core/route.js";
import { empty, fsmAddress } from "../parts/blocks.js";
import { field } from "../parts/controls.js";
import { polled } from "../parts/live.js";
import { argumentsEditor } from "./arguments.js";
import { callForm } from "./call.js";

const SCHEMA_PAUSE_MS = 5000;

/** @type {Method[]} */
const RAW_METHODS = [
  { name: "apply", kind: "command", doc: "Sends a command as raw bytes. A command may change the state." },
  { name: "query", kind: "query", doc: "Sends a query as raw bytes. A query only reads the state." },
];

/** @param {AbortSignal} signal @param {string} fsm */
export function methodsTab(signal, fsm) {
  const body = h("div");
  let [shown, lifetime] = ["", new AbortController()];
  signal.addEventListener("abort", () => lifetime.abort());
  const update = async () => {
    /** @type {Method[]} */
    const methods = await get(path`/v1/fsms/${fsm}/schema`, signal).then(
      (schema) => schema.methods,
      (error) => (hasCode(error, "no-methods") ? RAW_METHODS : Promise.reject(error)),
    );
    // Preserve the user's input unless an upgrade has changed the methods.
    if (stringify(methods) === shown) return;
    lifetime.abort();
    [shown, lifetime] = [stringify(methods), new AbortController()];
    put(body, chooser(lifetime.signal, fsm, methods));
  };
  return polled(signal, body, update, SCHEMA_PAUSE_MS);
}

/** @param {AbortSignal} signal @param {string} fsm @param {Method[]} methods */
function chooser(signal, fsm, methods) {
  const callable = methods.filter((candidate) => candidate.kind !== "timer");
  if (callable.length === 0) return empty("This fsm has no method that clients can call.");
  const menu = navigation(
    signal,
    "Methods",
    "menu",
    callable.map(({ name, kind }) => [
      fsmAddress(fsm, "methods", name),
      [h("code", "", name), " ", h("small", "", kind)],
    ]),
  );
  /**
   * Caches the forms, so that switching methods preserves their input and response.
   * @type {Map<Method, HTMLElement>}
   */
  const forms = new Map();
  const chosen = outlet(signal, 4, () => {
    const method = callable.find((candidate) => candidate.name === segments()[3]) ?? callable[0];
    if (!forms.has(method))
      forms.set(method, methods === RAW_METHODS ? plainForm(fsm, method) : typedForm(fsm, method));
    return forms.get(method);
  });
  return h("div", "card methods", menu, chosen);
}

/** @param {string} fsm @param {Method} method */
function typedForm(fsm, method) {
  const { element, read } = argumentsEditor(method.params);
  return callForm(method, {
    url: path`/v1/fsms/${fsm}/call/${method.name}`,
    json: true,
    fields: element,
    body: () => stringify(read()),
  });
}

/** @param {string} fsm @param {Method} method */
function plainForm(fsm, method) {
  const text = h("textarea", { rows: 3 });
  const fields = field(method.kind === "query" ? "Query" : "Command", text, "Press Ctrl+Enter to send.");
  return callForm(method, { url: path`/v1/fsms/${fsm}/${method.name}`, json: false, fields, body: () => text.value });
}
