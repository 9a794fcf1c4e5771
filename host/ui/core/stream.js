// Server-sent events, read with fetch because EventSource cannot send the session's header.

import { ApiError, connect } from "./api.js";

/** Nodes send a heartbeat every five seconds. */
const SILENCE_MS = 15_000;

/** @typedef {{event?: string, id?: string, data?: string}} Message */

/**
 * Hands over messages as they come. Ends when the stream does, falls silent, or the tab is hidden: all tabs together
 * have only six connections to a node.
 * @param {string} url @param {AbortSignal} signal @param {(messages: Message[]) => void} take
 */
export async function listen(url, signal, take) {
  const over = new AbortController();
  const end = () => over.abort();
  document.addEventListener("visibilitychange", end, { signal: over.signal });
  let silence = setTimeout(end, SILENCE_MS);
  try {
    const response = await connect(url, { method: "GET", signal: AbortSignal.any([signal, over.signal]) });
    const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
    for (let rest = ""; ;) {
      const read = await reader?.read().catch(() => undefined);
      if (!read || read.done) return;
      clearTimeout(silence);
      silence = setTimeout(end, SILENCE_MS);
      const blocks = (rest + read.value).split("\n\n");
      rest = blocks.pop() ?? "";
      const messages = blocks.map(message);
      const problem = messages.find((it) => it.event === "problem");
      take(messages.filter((it) => it !== problem));
      if (problem?.data) throw new ApiError(JSON.parse(problem.data));
    }
  } finally {
    clearTimeout(silence);
    end();
  }
}

/** @param {string} block @returns {Message} */
function message(block) {
  /** @type {Record<string, string>} */
  const fields = {};
  for (const line of block.split("\n")) {
    const [, name, value] = /^(event|id|data): ?(.*)$/s.exec(line) ?? [];
    if (name) fields[name] = name in fields ? `${fields[name]}\n${value}` : value;
  }
  return fields;
}
