// How other code would have answered the commands of the past.

/** @import { Replay } from "../core/model.js" */
import { h } from "../core/dom.js";
import { counted, whole } from "../core/format.js";
import { notice } from "../parts/blocks.js";
import { table } from "../parts/table.js";

/** @param {Replay} replay */
export function replayReport({ commands, differences, examples }) {
  if (commands === 0) return notice("info", "Replay: there is no command to compare");
  if (differences === 0) return notice("good", `Replay: the same answers to ${counted(commands, "command")}`);
  const list = table(
    examples,
    [
      ["Index", (it) => it.index],
      ["Command", (it) => h("code", "", it.command)],
      ["Was", (it) => h("code", "", it.was)],
      ["Would be", (it) => h("code", "", it.would_be)],
    ],
    "There are no examples.",
  );
  return notice(
    "warn",
    `Replay: ${whole(differences)} of ${counted(commands, "answer")} would differ`,
    h("div", "card", list),
  );
}
