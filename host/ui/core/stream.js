// Server-sent events, read with fetch because EventSource cannot send the session's header.

import { ApiError, connect } from "./api.js";

/** The idle time after which a stream is considered dead. Nodes send a heartbeat every five seconds. */
const IDLE_TIMEOUT_MS = 15_000;

/** @typedef {{event?: string, id?: string, data?: string}} Message */

/**
 * Passes messages to the callback as they arrive. Returns when the stream ends or times out, or when the tab is hidden,
 * because all tabs share a limit of six connections to a node.
 * @param {string} url @param {AbortSignal} signal @param {(messages: Message[]) => void} onMessages
 */
export async function listen(url, signal, onMessages) {
  const controller = new AbortController();
  const end = () => controller.abort();
  document.addEventListener("visibilitychange", end, { signal: controller.signal });
  let idleTimer = setTimeout(end, IDLE_TIMEOUT_MS);
  try {
    const response = await connect(url, { method: "GET", signal: AbortSignal.any([signal, controller.signal]) });
    const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
    for (let rest = ""; ;) {
      const read = await reader?.read().catch(() => undefined);
      if (!read || read.done) return;
      clearTimeout(idleTimer);
      idleTimer = setTimeout(end, IDLE_TIMEOUT_MS);
      const blocks = (rest + read.value).split("\n\n");
      rest = blocks.pop() ?? "";
      const messages = blocks.map(parseMessage);
      const problem = messages.find((entry) => entry.event === "problem");
      onMessages(messages.filter((entry) => entry !== problem));
      if (problem?.data) throw new ApiError(JSON.parse(problem.data));
    }
  } finally {
    clearTimeout(idleTimer);
    end();
  }
}

/** @param {string} block @returns {Message} */
function parseMessage(block) {
  /** @type {Record<string, string>} */
  const fields = {};
  for (const line of block.split("\n")) {
    const [, name, value] = /^(event|id|data): ?(.*)$/s.exec(line) ?? [];
    if (name) fields[name] = name in fields ? `${fields[name]}\n${value}` : value;
  }
  return fields;
}
