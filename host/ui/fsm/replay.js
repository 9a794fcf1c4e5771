// Renders a replay report: how past commands and timers would behave under a different plugin.

/** @import { Differences, Replay } from "../core/model.js" */
import { h } from "../core/dom.js";
import { pluralize, integer } from "../core/format.js";
import { notice } from "../parts/blocks.js";

/** @param {Replay} replay */
export function replayReport(replay) {
  const { state, no_state, through, log_end } = replay;
  const same = log_end ? `At index ${through} the state would be the same` : "The state would be the same";
  const rest = `The log was compared only up to index ${through} of ${log_end}.`;
  return [
    log_end !== undefined && notice("warn", "Replay: stopped early, at its time limit", rest),
    resultsNotice(replay),
    differencesNotice("Timer outcomes", replay.fired_timers),
    differencesNotice("Pending timers", replay.pending_timers),
    differencesNotice("Events", replay.events),
    differencesNotice("Messages", replay.sends),
    state?.count === 0 ? notice("good", same) : differencesNotice("State values", state),
    no_state && notice("warn", "The state cannot be compared", no_state),
  ];
}

/**
 * Returns a notice that lists the differences, or undefined if there are none.
 * @param {string} what @param {Differences} [found]
 */
export function differencesNotice(what, found) {
  if (!found?.count) return undefined;
  const lines = found.examples.map(({ index, name, was, would_be }) => [
    h("div", "", index !== undefined && h("span", "muted", `index ${index}: `), name),
    h("del", "bad", `was      ${was ?? "none"}`),
    h("ins", "info", `would be ${would_be ?? "none"}`),
  ]);
  return notice("warn", `${what} that would differ: ${integer(found.count)}`, h("pre", { tabindex: 0 }, lines));
}

/** @param {Replay} replay */
function resultsNotice({ commands, differences, examples }) {
  if (commands === 0) return notice("info", "Replay: there is no command to compare");
  if (differences === 0) return notice("good", `Replay: identical results for ${pluralize(commands, "command")}`);
  const lines = examples.map(({ index, command, was, would_be }) => [
    h("div", "", h("span", "muted", `index ${index}: `), command),
    h("del", "bad", `was      ${was}`),
    h("ins", "info", `would be ${would_be}`),
  ]);
  const title = `Replay: ${integer(differences)} of ${pluralize(commands, "result")} would differ`;
  return notice("warn", title, h("pre", { tabindex: 0 }, lines));
}
