// Access tokens: listing, making and revoking them.

/** @import { Token } from "../core/model.js" */
import { get, is, path, send } from "../core/api.js";
import { h } from "../core/dom.js";
import { relative } from "../core/format.js";
import { ROLES, may, mayOnCluster, scope, session } from "../core/session.js";
import { badge, heading, notice } from "../parts/blocks.js";
import { ask, button, copyable, field, select, tell } from "../parts/controls.js";
import { liveTable } from "../parts/table.js";

/** @param {AbortSignal} signal */
export function tokensPage(signal) {
  const load = async () => {
    /** @type {{tokens: Token[]}} */
    const { tokens } = await get("/v1/access", signal);
    return tokens.sort((a, b) => a.principal.localeCompare(b.principal));
  };
  return [
    heading("Tokens", "Access tokens, with their permissions and expiry times.", button("New token", create, "primary")),
    liveTable(signal, load, {
      columns: [
        ["Name", (it) => [h("strong", "", it.principal), " ", it.id === session.token && badge("yours", "info")]],
        ["Role", (it) => badge(it.exact_role ?? it.role)],
        ["Scope", scope],
        ["Expires", ending],
        ["Id", (it) => h("code", "", it.id)],
        ["Actions", (it) => button("Revoke", () => revoke(it), "danger"), "actions"],
      ],
      words: (it) => [it.principal, it.exact_role ?? it.role, scope(it), it.id],
      none: "There are no tokens.",
    }),
  ];
}

/** @param {Token} token */
function ending({ expires }) {
  if (!expires) return "never";
  return [expires * 1000 <= Date.now() && [badge("expired", "bad"), " "], relative(expires * 1000)];
}

function create() {
  const name = h("input", { required: true });
  const role = select(ROLES.filter((it) => (it === "monitor" ? mayOnCluster(it) : may(it))));
  role.value = "read";
  const [tenant, fsm] = [session.tenant, session.fsm].map((own) =>
    h("input", { placeholder: "all", value: own ?? "", readonly: Boolean(own) }),
  );
  const life = select([
    ["3600", "1 hour"],
    ["86400", "1 day"],
    ["2592000", "30 days"],
    ["31536000", "1 year"],
    ["", "never expires"],
  ]);
  life.value = "2592000";
  const fields = [
    field("Name", name, "Plugins and the audit trail identify the caller by this name."),
    h(
      "div",
      "pairs",
      field("Role", role),
      field("Lifetime", life),
      field("Only this tenant", tenant),
      field("Only this fsm", fsm),
    ),
  ];
  ask("New token", fields, "Create", async () => {
    const [owner, only] = [tenant.value.trim(), fsm.value.trim()];
    // Without its tenant, the name would mean another's fsm.
    const fullName = owner && owner !== "default" && !only.startsWith(`${owner}/`) ? `${owner}/${only}` : only;
    const where = only ? { fsm: fullName } : { tenant: owner || undefined };
    const isMissing =
      only &&
      (await get(path`/v1/fsms/${fullName}`).then(
        () => false,
        (error) => is(error, "not-found"),
      ));
    /** @type {{token: string}} */
    const { token } = await send("POST", "/v1/access", {
      principal: name.value.trim(),
      role: role.value,
      ttl_seconds: Number(life.value) || undefined,
      ...where,
    });
    tell("The new token", [
      notice("warn", "Copy the token now. It will not be shown again."),
      isMissing && notice("warn", `There is no fsm ${fullName} yet. If the name is misspelt, revoke this token.`),
      copyable("Token", token),
    ]);
  });
}

/** @param {Token} token */
function revoke({ id, principal }) {
  const effect = [
    h(
      "p",
      "",
      "The token stops working immediately. So do tokens created with it, unless it belongs to a cluster admin.",
    ),
    id === session.token && notice("warn", "This is your own token. Revoking it ends your session."),
  ];
  const act = () => send("DELETE", path`/v1/access/${id}`).then(() => `Revoked ${principal}.`);
  ask(`Revoke the token of ${principal}?`, effect, "Revoke", act, { danger: true });
}
