// Buttons, fields and dialogs. A control ignores clicks while its action runs, and displays any error.

/** @import { Child } from "../core/dom.js" */
import { h, put } from "../core/dom.js";
import { refresh } from "../core/poll.js";
import { errorNotice, codeBlock, notice, prose } from "./blocks.js";

const TOAST_MS = 6000;

export const toasts = h("div", { class: "toasts", role: "status" });

/** @param {string} text */
export function toast(text) {
  const shown = notice("good", text);
  put(toasts, shown);
  setTimeout(() => shown.remove(), TOAST_MS);
}

/** @param {string} label @param {() => unknown} act @param {"primary" | "danger" | ""} className */
export function button(label, act, className = "") {
  /** @param {Event} event */
  const onclick = (event) =>
    runAction(/** @type {Element} */ (event.currentTarget), act, (error) => infoDialog(label, errorNotice(error)));
  return h("button", { type: "button", class: className, onclick }, label);
}

/** @param {string} title @param {string} text */
export function copyable(title, text) {
  const onCopy = () => copy(text).then(() => toast("Copied."));
  return h(
    "section",
    { class: "stack tight", "aria-label": title },
    h("div", "row spread", h("h3", "", title), button("Copy", onCopy)),
    codeBlock(text),
  );
}

/** @param {string} text */
async function copy(text) {
  if (isSecureContext) return navigator.clipboard.writeText(text);
  // The Clipboard API is unavailable over plain HTTP, so fall back to execCommand.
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
  const pairs = options.map((option) => (typeof option === "string" ? [option, option] : option));
  return h(
    "select",
    "",
    pairs.map(([value, label]) => h("option", { value }, label)),
  );
}

/**
 * Returns a form that runs `act` on submission, and preserves the input if `act` fails.
 * @param {Child} body @param {string} verb @param {() => unknown} act
 * @param {{danger?: boolean, disabled?: boolean, beside?: Child}} options
 */
export function form(body, verb, act, { danger, disabled, beside } = {}) {
  const errorBox = h("div", { role: "alert" });
  const submit = h("button", { class: danger ? "primary danger" : "primary", disabled }, verb);
  /** @param {Event} event */
  const onsubmit = (event) => {
    event.preventDefault();
    put(errorBox);
    runAction(submit, act, (error) =>
      errorBox.isConnected ? put(errorBox, errorNotice(error)) : infoDialog(verb, errorNotice(error)),
    );
  };
  return h(
    "form",
    { class: "stack", autocomplete: "off", spellcheck: "false", onsubmit },
    body,
    errorBox,
    h("footer", "row", beside, submit),
  );
}

/**
 * Opens a dialog that runs `act` on confirmation. The text that `act` returns is shown as a toast.
 * @param {string} title @param {Child} body @param {string} verb @param {() => Promise<string | void>} act
 */
export function confirmDialog(title, body, verb, act, { danger = false } = {}) {
  const finish = async () => {
    const message = await act();
    dialog.close();
    if (message) toast(message);
  };
  const dialog = open(title, form(body, verb, finish, { danger, beside: button("Cancel", () => dialog.close()) }));
}

/** Opens a dialog that only has a Close button. @param {string} title @param {Child} body */
export function infoDialog(title, body) {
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
 * Runs `act` unless the control is busy. The control is marked with aria-busy, because disabling it would remove the
 * focus.
 * @param {Element} control @param {() => unknown} act @param {(error: unknown) => void} report
 */
async function runAction(control, act, report) {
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
