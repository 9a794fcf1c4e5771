// How many timers an fsm has, and which have failed.

/** @import { Timers } from "../core/model.js" */
import { get, is, path } from "../core/api.js";
import { h } from "../core/dom.js";
import { NONE, relative, whole } from "../core/format.js";
import { badge, card, facts, notice, time } from "../parts/blocks.js";
import { live } from "../parts/live.js";
import { table } from "../parts/table.js";

/** @param {AbortSignal} signal @param {string} fsm */
export function timersTab(signal, fsm) {
  const load = () =>
    get(path`/v1/fsms/${fsm}/timers`, signal).catch((error) =>
      is(error, "no-methods") ? null : Promise.reject(error),
    );
  return live(signal, load, (timers) =>
    timers ? view(timers) : notice("info", "Only an fsm with methods has timers."),
  );
}

/** @param {Timers} timers */
function view({ pending, next_ms, dormant, failed, failures }) {
  const figures = {
    Pending: whole(pending),
    "Next is due": next_ms ? relative(next_ms) : NONE,
    Dormant: whole(dormant),
    Failed: whole(failed),
  };
  const list = table(
    failures,
    [
      ["Due", (it) => time(it.due_ms)],
      ["Method", (it) => h("code", "", it.method)],
      ["Outcome", (it) => badge(it.code, it.code === "refused" ? "warn" : "bad")],
      ["Reason", (it) => it.reason, "text"],
    ],
    "No timer has failed.",
  );
  return [
    h("div", "card padded", facts(figures, "figures")),
    dormant > 0 && notice("warn", "Dormant timers fire again after an upgrade, a restore or a change of limits."),
    card("Last failures", list),
  ];
}
