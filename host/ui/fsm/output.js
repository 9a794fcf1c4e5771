// The Output tab: the lines that the plugin has printed or logged on this node.

/** @import { OutputLine } from "../core/model.js" */
import { get, path } from "../core/api.js";
import { h } from "../core/dom.js";
import { badge, time } from "../parts/blocks.js";
import { choice } from "../parts/controls.js";
import { liveTable } from "../parts/table.js";

/** Lines logged within this interval, such as a stack trace, are shown as one burst. */
const BURST_MS = 10;

/** @param {AbortSignal} signal @param {string} fsm */
export function outputTab(signal, fsm) {
  const paused = h("input", { type: "checkbox" });
  /** @type {OutputLine[]} */
  let lines = [];
  const load = async () => {
    if (!paused.checked) lines = bursts((await get(path`/v1/fsms/${fsm}/output`, signal)).lines).reverse();
    return lines;
  };
  return liveTable(signal, load, {
    columns: [
      ["Time", (line) => time(line.time_ms)],
      ["Level", ({ level }) => badge(level, level === "error" ? "bad" : level === "warn" ? "warn" : "")],
      ["Line", (line) => line.text, "text"],
    ],
    words: (line) => [line.level, line.text],
    none: "The plugin has no recent output on this node.",
    tools: choice(paused, "Pause"),
  });
}

/**
 * Joins the lines of each burst, so that they stay in order when the list is sorted newest first.
 * @param {OutputLine[]} lines
 */
function bursts(lines) {
  /** @type {OutputLine[]} */
  const joined = [];
  for (const line of lines) {
    const last = joined.at(-1);
    if (last?.level === line.level && line.time_ms - last.time_ms <= BURST_MS) last.text += `\n${line.text}`;
    else joined.push({ ...line });
  }
  return joined;
}
