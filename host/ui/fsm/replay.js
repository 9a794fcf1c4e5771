// How other code would have answered the commands of the past.

/** @import { Replay } from "../core/model.js" */
import { h } from "../core/dom.js";
import { counted, whole } from "../core/format.js";
import { notice } from "../parts/blocks.js";

/** @param {Replay} replay */
export function replayReport({ commands, differences, examples }) {
  if (commands === 0) return notice("info", "Replay: there is no command to compare");
  if (differences === 0) return notice("good", `Replay: the same answers to ${counted(commands, "command")}`);
  const lines = examples.map(({ index, command, was, would_be }) => [
    h("div", "", h("span", "muted", `index ${index}: `), command),
    h("del", "bad", `was      ${was}`),
    h("ins", "info", `would be ${would_be}`),
  ]);
  const title = `Replay: ${whole(differences)} of ${counted(commands, "answer")} would differ`;
  return notice("warn", title, h("pre", { tabindex: 0 }, lines));
}
