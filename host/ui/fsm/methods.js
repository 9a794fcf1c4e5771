// The methods of an fsm. One without methods gets the two that every fsm has, `apply` and `query`.

/** @import { Method } from "../core/model.js" */
import { get, is, path } from "../core/api.js";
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
const PLAIN = [
  { name: "apply", kind: "command", doc: "Sends a command as raw bytes. A command may change the state." },
  { name: "query", kind: "query", doc: "Sends a query as raw bytes. A query only reads the state." },
];

/** @param {AbortSignal} signal @param {string} fsm */
export function methodsTab(signal, fsm) {
  const body = h("div");
  let [shown, life] = ["", new AbortController()];
  signal.addEventListener("abort", () => life.abort());
  const update = async () => {
    /** @type {Method[]} */
    const methods = await get(path`/v1/fsms/${fsm}/schema`, signal).then(
      (schema) => schema.methods,
      (error) => (is(error, "no-methods") ? PLAIN : Promise.reject(error)),
    );
    // What was typed stays, unless an upgrade has changed the methods.
    if (stringify(methods) === shown) return;
    life.abort();
    [shown, life] = [stringify(methods), new AbortController()];
    put(body, chooser(life.signal, fsm, methods));
  };
  return polled(signal, body, update, SCHEMA_PAUSE_MS);
}

/** @param {AbortSignal} signal @param {string} fsm @param {Method[]} methods */
function chooser(signal, fsm, methods) {
  const callable = methods.filter((it) => it.kind !== "timer");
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
  /** Each form keeps its text and its answer while another is shown. @type {Map<Method, HTMLElement>} */
  const forms = new Map();
  const chosen = outlet(signal, 4, () => {
    const method = callable.find((it) => it.name === segments()[3]) ?? callable[0];
    if (!forms.has(method)) forms.set(method, methods === PLAIN ? plainForm(fsm, method) : typedForm(fsm, method));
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
