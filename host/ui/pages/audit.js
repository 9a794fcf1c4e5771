// The Audit trail page: recent administrative operations.

/** @import { AuditRecord } from "../core/model.js" */
import { get } from "../core/api.js";
import { h } from "../core/dom.js";
import { shortDigest } from "../core/format.js";
import { badge, heading, time } from "../parts/blocks.js";
import { liveTable } from "../parts/table.js";

/** @param {AbortSignal} signal */
export function auditPage(signal) {
  /** @returns {Promise<AuditRecord[]>} */
  const load = async () => (await get("/v1/audit", signal)).deeds.reverse();
  return [
    heading("Audit trail", "Recent administrative operations. Commands and queries are not recorded."),
    liveTable(signal, load, {
      columns: [
        ["Time", (record) => time(record.time_ms)],
        ["Principal", (record) => h("strong", { title: `token ${record.token}` }, record.principal)],
        ["Operation", (record) => record.operation],
        ["Outcome", ({ outcome }) => (outcome ? badge(outcome, outcome === "ok" ? "good" : "bad") : badge("started"))],
        [
          "Target",
          (record) =>
            h(
              "code",
              { title: record.target },
              record.target.replace(/[0-9a-f]{64}/, (all) => `${shortDigest(all)}\u2026`),
            ),
        ],
        ["From", (record) => h("span", "muted", record.from)],
      ],
      words: (record) => [record.principal, record.token, record.operation, record.target, record.outcome, record.from],
      none: "Nothing has been recorded yet.",
    }),
  ];
}
