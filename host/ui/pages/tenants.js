// Tenants, and how much of their quotas they use.

/** @import { Tenant } from "../core/model.js" */
/** @import { Column } from "../parts/table.js" */
import { get, hasCode, path, send } from "../core/api.js";
import { h } from "../core/dom.js";
import { bytes, compact } from "../core/format.js";
import { hasClusterRole } from "../core/session.js";
import { sha256 } from "../core/sha256.js";
import { heading, meter } from "../parts/blocks.js";
import { confirmDialog, button, field } from "../parts/controls.js";
import { liveTable } from "../parts/table.js";

const QUOTAS = {
  fsms: "Fsms",
  plugins: "Plugins",
  memory_bytes: "Memory",
  snapshot_bytes: "Snapshots",
  store_bytes: "Tables",
  message_bytes: "Queues",
  commands_per_second: "Commands/s",
  fuel_per_second: "Fuel/s",
  connections: "Connections",
};

/** @param {AbortSignal} signal */
export function tenantsPage(signal) {
  const admin = hasClusterRole("admin");
  /** @returns {Promise<Tenant[]>} */
  const load = async () => (await get("/v1/tenants", signal)).tenants;
  /** @type {Column<Tenant>[]} */
  const usages = Object.entries(QUOTAS).map(([quota, title]) => [title, (tenant) => usage(tenant, quota)]);
  return [
    heading(
      "Tenants",
      "Memory, snapshots, tables and queues show the sum of the fsms' limits. Rates and connections are for this node.",
      admin && button("New tenant", () => edit(), "primary"),
    ),
    liveTable(signal, load, {
      columns: [
        [
          "Tenant",
          (tenant) => [
            h("strong", "", tenant.name),
            Boolean(tenant.signers?.length) && h("small", "", "signed plugins only"),
          ],
        ],
        ...usages,
        [
          "Actions",
          (tenant) =>
            admin && [
              tenant.name !== "default" && button("Remove", () => remove(tenant), "danger"),
              button("Quotas", () => edit(tenant)),
            ],
          "actions",
        ],
      ],
      words: (tenant) => [tenant.name],
      none: "There are no tenants.",
    }),
  ];
}

/** @param {Tenant} tenant @param {string} quota */
function usage(tenant, quota) {
  const [used, limit, unit] = [
    tenant.used[quota] ?? 0,
    tenant.quotas[quota],
    quota.endsWith("_bytes") ? bytes : compact,
  ];
  if (limit === undefined) return unit(used);
  const share = used >= limit ? 1 : Number(used) / Number(limit);
  return [h("span", "nowrap", unit(used)), " ", h("span", "nowrap muted", `of ${unit(limit)}`), meter(share, "quota")];
}

/** @param {Tenant} [tenant] */
function edit(tenant) {
  const name = h("input", { required: true, value: tenant?.name });
  // The request replaces all quotas, so those that this page does not know get a field too.
  const inputs = Object.keys({ ...QUOTAS, weight: "", ...tenant?.quotas }).map((quota) =>
    h("input", {
      name: quota,
      pattern: "[0-9]+",
      title: "A whole number",
      inputmode: "numeric",
      placeholder: quota === "weight" ? "1" : "no limit",
      value: tenant?.quotas[quota]?.toString(),
    }),
  );
  const fields = [
    !tenant && field("Name", name),
    h(
      "div",
      "pairs",
      inputs.map((input) => field(input.name, input)),
    ),
  ];
  confirmDialog(tenant ? `Quotas of ${tenant.name}` : "New tenant", fields, "Save", async () => {
    const url = path`/v1/tenants/${name.value.trim()}`;
    if (!tenant && (await get(url).catch((error) => !hasCode(error, "not-found") && Promise.reject(error)))) {
      throw new Error(`${name.value} already exists. Change its quotas in the list.`);
    }
    const given = inputs.filter((input) => input.value).map((input) => [input.name, BigInt(input.value)]);
    const headers = { "Coracle-Expected": tenant ? digestOfQuotas(tenant) : "none" };
    await send("PUT", url, { quotas: Object.fromEntries(given) }, { headers });
    return `Saved ${name.value}.`;
  });
}

/** Identifies the quotas in a dialog, so that saving it cannot undo a newer change. @param {Tenant} tenant */
function digestOfQuotas({ quotas }) {
  const entries = Object.entries(quotas).map(([quota, limit]) => `${quota}=${limit}`);
  return sha256(new TextEncoder().encode(entries.sort().join(",")));
}

/** @param {Tenant} tenant */
function remove({ name }) {
  const act = () => send("DELETE", path`/v1/tenants/${name}`).then(() => `Removed ${name}.`);
  confirmDialog(
    `Remove ${name}?`,
    h("p", "", "The tenant's tokens are revoked too. A tenant that still has fsms cannot be removed."),
    "Remove",
    act,
    { danger: true },
  );
}
