// The Timers tab: an fsm's timer counts, recent failures and pending timers.

/** @import { Timers } from "../core/model.js" */
import { get, hasCode, path } from "../core/api.js";
import { h } from "../core/dom.js";
import { NONE, truncate, relative, integer } from "../core/format.js";
import { hasRole } from "../core/session.js";
import { badge, card, definitionList, notice, time } from "../parts/blocks.js";
import { live } from "../parts/live.js";
import { cursorPages } from "../parts/pages.js";
import { PAGE_ROWS, table } from "../parts/table.js";

/** @typedef {{due_ms: number, method: string, arguments: string, dormant: boolean, refused: boolean}} Timer */
/** @typedef {{timers: Timer[], next?: string}} Page */

const MAX_ARGUMENT_CHARACTERS = 1000;

/** @param {AbortSignal} signal @param {string} fsm */
export function timersTab(signal, fsm) {
  const load = () =>
    get(path`/v1/fsms/${fsm}/timers`, signal).catch((error) =>
      hasCode(error, "no-methods") ? null : Promise.reject(error),
    );
  const summary = live(signal, load, (timers) =>
    timers ? view(timers) : notice("info", "Only an fsm with methods has timers."),
  );
  /** @param {string} after @returns {Promise<Page>} */
  const loadPage = (after) => get(path`/v1/fsms/${fsm}/timers/pending?limit=${PAGE_ROWS}` + after, signal);
  return [summary, hasRole("deploy") && cursorPages("Pending timers", loadPage, pendingTable)];
}

/** @param {Page} page */
function pendingTable({ timers }) {
  return table(
    timers,
    [
      ["Due", (timer) => time(timer.due_ms)],
      ["State", (timer) => (timer.dormant ? badge(timer.refused ? "refused" : "dormant", "warn") : badge("pending"))],
      ["Method", (timer) => h("code", "", timer.method)],
      ["Arguments", (timer) => truncate(timer.arguments, MAX_ARGUMENT_CHARACTERS), "text"],
    ],
    "No timer is set.",
  );
}

/** @param {Timers} timers */
function view({ pending, next_ms, dormant, failed, failures }) {
  const figures = {
    Pending: integer(pending),
    "Next is due": next_ms ? relative(next_ms) : NONE,
    Dormant: integer(dormant),
    Failed: integer(failed),
  };
  const list = table(
    failures,
    [
      ["Due", (timer) => time(timer.due_ms)],
      ["Method", (timer) => h("code", "", timer.method)],
      ["Outcome", (timer) => badge(timer.code, timer.code === "refused" ? "warn" : "bad")],
      ["Reason", (timer) => timer.reason, "text"],
    ],
    "No timer has failed.",
  );
  return [
    h("div", "card padded", definitionList(figures, "figures")),
    dormant > 0 &&
      notice("warn", "Dormant timers have failed. They are retried after an upgrade, a restore or a change of limits."),
    card("Recent failures", list),
  ];
}
