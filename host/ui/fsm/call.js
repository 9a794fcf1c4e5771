// The form that calls one method, with the same call for curl beside it.

/** @import { Child } from "../core/dom.js" */
/** @import { Method } from "../core/model.js" */
import { ApiError, ROOT, is, request } from "../core/api.js";
import { curl } from "../core/curl.js";
import { h, patch, put } from "../core/dom.js";
import { DOT, duration } from "../core/format.js";
import { pretty } from "../core/json.js";
import { may } from "../core/session.js";
import { badge, failure, listing, prose } from "../parts/blocks.js";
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
  const [line, answer] = [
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
  const send = isQuery ? post : once();
  const submit = async () => {
    put(answer);
    const [text, began] = [body(), performance.now()];
    put(answer, await send(url, text, headers()).then((it) => reply(it, json, performance.now() - began), refusal));
  };
  const disabled = !isQuery && !may("write");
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
    answer,
  );
}

/** @param {string} url @param {string} body @param {Record<string, string>} headers */
function post(url, body, headers) {
  return request("POST", url, body, { headers });
}

/** A command whose outcome is unknown keeps its key, so that sending it again cannot apply it twice. @returns {typeof post} */
function once() {
  /** @type {{body: string, key: string} | undefined} */
  let unsure;
  return async (url, body, headers) => {
    const key = unsure?.body === body ? unsure.key : newKey();
    try {
      const response = await post(url, body, { ...headers, "Idempotency-Key": key });
      unsure = undefined;
      return response;
    } catch (error) {
      const problem = error instanceof ApiError ? error.problem : undefined;
      if (problem?.outcome === "unknown") {
        unsure = { body, key };
        problem.hint = "The command may have been applied. Resending it unchanged from this form will not apply it twice.";
      } else if (!problem?.retryable) unsure = undefined;
      throw error;
    }
  };
}

/** Not `crypto.randomUUID`, which a page lacks that came over plain HTTP. */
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
  return [outcome(badge("ok", "good"), notes.join(DOT)), listing(json ? pretty(text) : text)];
}

/** @param {unknown} error */
function refusal(error) {
  if (!(error instanceof ApiError)) throw error;
  const { code, reply, reply_base64 } = error.problem;
  if (code !== "refused") return [outcome(badge(code, "bad")), failure(error)];
  const [word, note] = is(error, "not-yet")
    ? ["not yet", "retry after an event on this topic"]
    : ["refused", reply_base64 && "in base64"];
  return [outcome(badge(word, "warn"), note), listing(reply ?? reply_base64 ?? "")];
}

/** @param {Child} mark @param {string} [note] */
function outcome(mark, note) {
  return h("div", "row", h("h3", "", "Response"), mark, h("small", "", note));
}
