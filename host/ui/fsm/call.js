// The form that calls a method, and the equivalent curl command.

/** @import { Child } from "../core/dom.js" */
/** @import { Method } from "../core/model.js" */
import { ApiError, ROOT, hasCode, request } from "../core/api.js";
import { curl } from "../core/curl.js";
import { h, patch, put } from "../core/dom.js";
import { DOT, duration } from "../core/format.js";
import { pretty } from "../core/json.js";
import { hasRole } from "../core/session.js";
import { badge, errorNotice, codeBlock, prose } from "../parts/blocks.js";
import { copyable, field, form, select } from "../parts/controls.js";
import { typeName } from "./arguments.js";

/** @param {Method} method @param {{url: string, json: boolean, fields: Child, body: () => string}} call */
export function callForm(method, { url, json, fields, body }) {
  const isQuery = method.kind === "query";
  const consistency = select([
    ["", "linearizable: sees every acknowledged command"],
    ["lease", "lease: linearizable if the clocks are reliable"],
    ["stale", "stale: may miss recent commands"],
  ]);
  const headers = () => ({
    "Content-Type": json ? "application/json" : "application/octet-stream",
    ...(consistency.value && { "Coracle-Consistency": consistency.value }),
  });
  const [line, responseBox] = [
    h("div"),
    h("section", { class: "stack tight", "aria-label": "Response", "aria-live": "polite" }),
  ];
  const showLine = () => {
    try {
      patch(line, copyable("With curl", curl(ROOT + url, headers(), body())));
    } catch (error) {
      patch(line, h("h3", "", "With curl"), h("p", "muted", error instanceof Error && error.message));
    }
  };
  const send = isQuery ? post : idempotentSender();
  const submit = async () => {
    put(responseBox);
    const [text, startedMs] = [body(), performance.now()];
    put(
      responseBox,
      await send(url, text, headers()).then(
        (response) => reply(response, json, performance.now() - startedMs),
        renderError,
      ),
    );
  };
  const disabled = !isQuery && !hasRole("write");
  const inputs = [
    fields,
    isQuery && field("Consistency", consistency),
    disabled && h("small", "", "Sending commands requires the write role."),
  ];
  const about = h(
    "div",
    "",
    h("h2", "", method.name, " ", method.result && h("small", "", `\u2192 ${typeName(method.result)}`)),
    h("p", "muted", prose(method.doc ?? "")),
  );
  showLine();
  return h(
    "div",
    { class: "call padded", oninput: showLine },
    form([about, inputs], isQuery ? "Run query" : "Send command", submit, { disabled }),
    line,
    responseBox,
  );
}

/** @param {string} url @param {string} body @param {Record<string, string>} headers */
function post(url, body, headers) {
  return request("POST", url, body, { headers });
}

/**
 * Returns a sender that reuses the idempotency key after an unknown outcome, so that a retry cannot apply the command
 * twice.
 * @returns {typeof post}
 */
function idempotentSender() {
  /** @type {{body: string, key: string} | undefined} */
  let unresolved;
  return async (url, body, headers) => {
    const key = unresolved?.body === body ? unresolved.key : newKey();
    try {
      const response = await post(url, body, { ...headers, "Idempotency-Key": key });
      // A response that breaks off looks like a failure to the user, so the key is needed until the body has arrived.
      await response.clone().arrayBuffer().catch(() => throwUnknown("The response is incomplete."));
      unresolved = undefined;
      return response;
    } catch (error) {
      const problem = error instanceof ApiError ? error.problem : undefined;
      if (problem?.outcome === "unknown") {
        unresolved = { body, key };
        problem.hint =
          "The command may have been applied. Resending it unchanged from this form will not apply it twice.";
      } else if (!problem?.retryable) unresolved = undefined;
      throw error;
    }
  };
}

/** @param {string} detail */
function throwUnknown(detail) {
  throw new ApiError({ code: "unreachable", detail, outcome: "unknown", retryable: true });
}

/** Returns a random idempotency key. `crypto.randomUUID` is unavailable over plain HTTP. */
function newKey() {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** @param {Response} response @param {boolean} json @param {number} ms */
async function reply(response, json, ms) {
  const content = new Uint8Array(await response.arrayBuffer());
  const notes = [duration(ms), `index ${response.headers.get("Coracle-Index")}`];
  if (response.headers.get("Idempotency-Replayed") === "true") notes.push("response to the earlier attempt");
  let text;
  try {
    text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(content);
  } catch {
    text = Array.from(content, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
    notes.push("not UTF-8, shown in hex");
  }
  if (!text) notes.push("empty");
  return [outcome(badge("ok", "good"), notes.join(DOT)), codeBlock(json ? pretty(text) : text)];
}

/** @param {unknown} error */
function renderError(error) {
  if (!(error instanceof ApiError)) throw error;
  const { code, reply, reply_base64 } = error.problem;
  if (code !== "refused") return [outcome(badge(code, "bad")), errorNotice(error)];
  const [word, note] = hasCode(error, "not-yet")
    ? ["not yet", "retry after an event on this topic"]
    : ["refused", reply_base64 && "in base64"];
  return [outcome(badge(word, "warn"), note), codeBlock(reply ?? reply_base64 ?? "")];
}

/** @param {Child} mark @param {string} [note] */
function outcome(mark, note) {
  return h("div", "row", h("h3", "", "Response"), mark, h("small", "", note));
}
