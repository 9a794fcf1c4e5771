// What the plugin has printed and logged on this node.

/** @import { OutputLine } from "../core/model.js" */
import { get, path } from "../core/api.js";
import { h } from "../core/dom.js";
import { badge, time } from "../parts/blocks.js";
import { choice } from "../parts/controls.js";
import { liveTable } from "../parts/table.js";

/** @param {AbortSignal} signal @param {string} fsm */
export function outputTab(signal, fsm) {
  const paused = h("input", { type: "checkbox" });
  /** @type {OutputLine[]} */
  let lines = [];
  const load = async () => {
    if (!paused.checked) lines = (await get(path`/v1/fsms/${fsm}/output`, signal)).lines.reverse();
    return lines;
  };
  return liveTable(signal, load, {
    columns: [
      ["Time", (it) => time(it.time_ms)],
      ["Level", ({ level }) => badge(level, level === "error" ? "bad" : level === "warn" ? "warn" : "")],
      ["Line", (it) => it.text, "text"],
    ],
    words: (it) => [it.level, it.text],
    none: "The plugin has written nothing on this node lately.",
    tools: choice(paused, "Pause"),
  });
}
