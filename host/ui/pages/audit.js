// Who has changed what.

/** @import { Deed } from "../core/model.js" */
import { get } from "../core/api.js";
import { h } from "../core/dom.js";
import { short } from "../core/format.js";
import { badge, heading, time } from "../parts/blocks.js";
import { liveTable } from "../parts/table.js";

/** @param {AbortSignal} signal */
export function auditPage(signal) {
  /** @returns {Promise<Deed[]>} */
  const load = async () => (await get("/v1/audit", signal)).deeds.reverse();
  return [
    heading("Audit trail", "Recent administrative operations. Commands and queries are not recorded."),
    liveTable(signal, load, {
      columns: [
        ["Time", (it) => time(it.time_ms)],
        ["Principal", (it) => h("strong", { title: `token ${it.token}` }, it.principal)],
        ["Operation", (it) => it.operation],
        ["Outcome", ({ outcome }) => (outcome ? badge(outcome, outcome === "ok" ? "good" : "bad") : badge("started"))],
        [
          "Target",
          (it) =>
            h(
              "code",
              { title: it.target },
              it.target.replace(/[0-9a-f]{64}/, (all) => `${short(all)}\u2026`),
            ),
        ],
        ["From", (it) => h("span", "muted", it.from)],
      ],
      words: (it) => [it.principal, it.token, it.operation, it.target, it.outcome, it.from],
      none: "Nothing has been recorded yet.",
    }),
  ];
}
