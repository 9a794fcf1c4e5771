// What other code would have made of the commands and timers of the past.

/** @import { Differences, Replay } from "../core/model.js" */
import { h } from "../core/dom.js";
import { counted, whole } from "../core/format.js";
import { notice } from "../parts/blocks.js";

/** @param {Replay} replay */
export function replayReport(replay) {
  const { state, no_state, through, log_end } = replay;
  const same = log_end ? `At index ${through} the state would be the same` : "The state would be the same";
  const rest = `The log was compared only up to index ${through} of ${log_end}.`;
  return [
    log_end !== undefined && notice("warn", "Replay: stopped early, at its time limit", rest),
    answers(replay),
    differing("Timer outcomes", replay.fired_timers),
    differing("Pending timers", replay.pending_timers),
    differing("Events", replay.events),
    differing("Messages", replay.sends),
    state?.count === 0 ? notice("good", same) : differing("State values", state),
    no_state && notice("warn", "The state cannot be compared", no_state),
  ];
}

/** Nothing if nothing differs. @param {string} what @param {Differences} [found] */
export function differing(what, found) {
  if (!found?.count) return undefined;
  const lines = found.examples.map(({ index, name, was, would_be }) => [
    h("div", "", index !== undefined && h("span", "muted", `index ${index}: `), name),
    h("del", "bad", `was      ${was ?? "none"}`),
    h("ins", "info", `would be ${would_be ?? "none"}`),
  ]);
  return notice("warn", `${what} that would differ: ${whole(found.count)}`, h("pre", { tabindex: 0 }, lines));
}

/** @param {Replay} replay */
function answers({ commands, differences, examples }) {
  if (commands === 0) return notice("info", "Replay: there is no command to compare");
  if (differences === 0) return notice("good", `Replay: identical results for ${counted(commands, "command")}`);
  const lines = examples.map(({ index, command, was, would_be }) => [
    h("div", "", h("span", "muted", `index ${index}: `), command),
    h("del", "bad", `was      ${was}`),
    h("ins", "info", `would be ${would_be}`),
  ]);
  const title = `Replay: ${whole(differences)} of ${counted(commands, "result")} would differ`;
  return notice("warn", title, h("pre", { tabindex: 0 }, lines));
}
