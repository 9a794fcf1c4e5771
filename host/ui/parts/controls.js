// Buttons, fields and dialogs. Whatever they start runs once at a time, and its failure is shown.

/** @import { Child } from "../core/dom.js" */
import { h, put } from "../core/dom.js";
import { refresh } from "../core/poll.js";
import { failure, listing, notice, prose } from "./blocks.js";

const TOAST_MS = 6000;

export const toasts = h("div", { class: "toasts", role: "status" });

/** @param {string} text */
export function toast(text) {
  const shown = notice("good", text);
  put(toasts, shown);
  setTimeout(() => shown.remove(), TOAST_MS);
}

/** @param {string} label @param {() => unknown} act @param {"primary" | "danger" | ""} look */
export function button(label, act, look = "") {
  /** @param {Event} event */
  const onclick = (event) =>
    busy(/** @type {Element} */ (event.currentTarget), act, (error) => tell(label, failure(error)));
  return h("button", { type: "button", class: look, onclick }, label);
}

/** @param {string} title @param {string} text */
export function copyable(title, text) {
  const onCopy = () => copy(text).then(() => toast("Copied."));
  return h(
    "section",
    { class: "stack tight", "aria-label": title },
    h("div", "row spread", h("h3", "", title), button("Copy", onCopy)),
    listing(text),
  );
}

/** @param {string} text */
async function copy(text) {
  if (isSecureContext) return navigator.clipboard.writeText(text);
  // A page that came over plain HTTP has only the older way.
  /** @param {ClipboardEvent} event */
  const fill = (event) => {
    event.clipboardData?.setData("text/plain", text);
    event.preventDefault();
  };
  document.addEventListener("copy", fill);
  const isDone = document.execCommand("copy");
  document.removeEventListener("copy", fill);
  if (!isDone) throw new Error("The browser denied clipboard access. Select the text and copy it manually.");
}

/** @param {Child} label @param {HTMLElement} control @param {string} [help] */
export function field(label, control, help) {
  return h("label", "field", h("span", "", label), control, help && h("small", "", prose(help)));
}

/** @param {HTMLInputElement} box @param {Child[]} label */
export const choice = (box, ...label) => h("label", "choice", box, h("span", "", label));

/** @param {(string | [value: string, label: string])[]} options */
export function select(options) {
  const pairs = options.map((it) => (typeof it === "string" ? [it, it] : it));
  return h(
    "select",
    "",
    pairs.map(([value, label]) => h("option", { value }, label)),
  );
}

/**
 * A form that keeps what was typed if `act` fails.
 * @param {Child} body @param {string} verb @param {() => unknown} act
 * @param {{danger?: boolean, disabled?: boolean, beside?: Child}} options
 */
export function form(body, verb, act, { danger, disabled, beside } = {}) {
  const trouble = h("div", { role: "alert" });
  const submit = h("button", { class: danger ? "primary danger" : "primary", disabled }, verb);
  /** @param {Event} event */
  const onsubmit = (event) => {
    event.preventDefault();
    put(trouble);
    busy(submit, act, (error) => (trouble.isConnected ? put(trouble, failure(error)) : tell(verb, failure(error))));
  };
  return h(
    "form",
    { class: "stack", autocomplete: "off", spellcheck: "false", onsubmit },
    body,
    trouble,
    h("footer", "row", beside, submit),
  );
}

/**
 * Asks before `act` runs. What that answers is announced.
 * @param {string} title @param {Child} body @param {string} verb @param {() => Promise<string | void>} act
 */
export function ask(title, body, verb, act, { danger = false } = {}) {
  const finish = async () => {
    const said = await act();
    dialog.close();
    if (said) toast(said);
  };
  const dialog = open(title, form(body, verb, finish, { danger, beside: button("Cancel", () => dialog.close()) }));
}

/** @param {string} title @param {Child} body */
export function tell(title, body) {
  const dialog = open(
    title,
    h(
      "div",
      "stack",
      body,
      h(
        "footer",
        "row",
        button("Close", () => dialog.close()),
      ),
    ),
  );
}

/** @param {string} title @param {Child} body @returns {HTMLDialogElement} */
function open(title, body) {
  const dialog = h("dialog", { "aria-label": title }, h("h2", "", title), body);
  dialog.onclose = () => dialog.remove();
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

/**
 * The control is marked and not disabled, which would take the focus from it.
 * @param {Element} control @param {() => unknown} act @param {(error: unknown) => void} report
 */
async function busy(control, act, report) {
  if (control.ariaBusy) return;
  control.ariaBusy = "true";
  try {
    await act();
  } catch (error) {
    report(error);
  } finally {
    control.ariaBusy = null;
    refresh();
  }
}
