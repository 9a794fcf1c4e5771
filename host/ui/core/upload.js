// Uploads a plugin in parts and with retries, to work within a proxy's default body size limit and timeout.

import { LONG_TIMEOUT, hasCode, path, request } from "./api.js";
import { sha256 } from "./sha256.js";

/** The size of each part, which is nginx's default body size limit. */
const PART_BYTES = 1 << 20;
const RETRY_MS = 1000;

/** Uploads a plugin and returns its digest. @param {ArrayBuffer} content */
export async function uploadPlugin(content) {
  const digest = sha256(new Uint8Array(content));
  /** @param {string} rest @param {ArrayBuffer} [body] */
  const put = (rest, body) =>
    request("PUT", path`/v1/plugins/${digest}` + rest, body, {
      ...LONG_TIMEOUT,
      headers: { "Content-Type": "application/octet-stream" },
    });
  const send = async () => {
    if (content.byteLength <= PART_BYTES) return put("", content);
    for (let offset = 0; offset < content.byteLength; offset += PART_BYTES) {
      await put(`/parts/${offset}`, content.slice(offset, offset + PART_BYTES));
    }
    return put(`?in_parts=${content.byteLength}`);
  };
  for (const deadline = Date.now() + LONG_TIMEOUT.seconds * 1000; ;) {
    try {
      await send();
      return digest;
    } catch (error) {
      // The node continues compiling after a proxy timeout, and storing a plugin is idempotent.
      if (!hasCode(error, "proxy-timeout", "busy") || Date.now() > deadline) throw error;
      await new Promise((done) => setTimeout(done, RETRY_MS));
    }
  }
}
