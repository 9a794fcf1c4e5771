// How many timers an fsm has, which have failed, and which are pending.

/** @import { Timers } from "../core/model.js" */
import { get, is, path } from "../core/api.js";
import { h } from "../core/dom.js";
import { NONE, clipped, relative, whole } from "../core/format.js";
import { may } from "../core/session.js";
import { badge, card, facts, notice, time } from "../parts/blocks.js";
import { live } from "../parts/live.js";
import { cursorPages } from "../parts/pages.js";
import { PAGE_ROWS, table } from "../parts/table.js";

/** @typedef {{timers: {due_ms: number, method: string, arguments: string, dormant: boolean}[], next?: string}} Page */

const MAX_ARGUMENT_CHARACTERS = 1000;

/** @param {AbortSignal} signal @param {string} fsm */
export function timersTab(signal, fsm) {
  const load = () =>
    get(path`/v1/fsms/${fsm}/timers`, signal).catch((error) =>
      is(error, "no-methods") ? null : Promise.reject(error),
    );
  const summary = live(signal, load, (timers) =>
    timers ? view(timers) : notice("info", "Only an fsm with methods has timers."),
  );
  /** @param {string} after @returns {Promise<Page>} */
  const loadPage = (after) => get(path`/v1/fsms/${fsm}/timers/pending?limit=${PAGE_ROWS}` + after, signal);
  return [summary, may("deploy") && cursorPages("Pending timers", loadPage, pendingTable)];
}

/** @param {Page} page */
function pendingTable({ timers }) {
  return table(
    timers,
    [
      ["Due", (timer) => time(timer.due_ms)],
      ["State", (timer) => (timer.dormant ? badge("dormant", "warn") : badge("pending"))],
      ["Method", (timer) => h("code", "", timer.method)],
      ["Arguments", (timer) => clipped(timer.arguments, MAX_ARGUMENT_CHARACTERS), "text"],
    ],
    "No timer is set.",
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
    dormant > 0 && notice("warn", "Dormant timers have failed. They are retried after an upgrade, a restore or a change of limits."),
    card("Recent failures", list),
  ];
}
