// The Tokens page: lists, creates and revokes access tokens.

/** @import { Token } from "../core/model.js" */
import { get, hasCode, path, send } from "../core/api.js";
import { h } from "../core/dom.js";
import { relative } from "../core/format.js";
import { ROLES, hasRole, hasClusterRole, scope, session } from "../core/session.js";
import { badge, heading, notice } from "../parts/blocks.js";
import { confirmDialog, button, copyable, field, select, infoDialog } from "../parts/controls.js";
import { liveTable } from "../parts/table.js";

/** @param {AbortSignal} signal */
export function tokensPage(signal) {
  const load = async () => {
    /** @type {{tokens: Token[]}} */
    const { tokens } = await get("/v1/access", signal);
    return tokens.sort((a, b) => a.principal.localeCompare(b.principal));
  };
  return [
    heading(
      "Tokens",
      "Access tokens, with their permissions and expiry times.",
      button("New token", create, "primary"),
    ),
    liveTable(signal, load, {
      columns: [
        [
          "Name",
          (token) => [h("strong", "", token.principal), " ", token.id === session.token && badge("yours", "info")],
        ],
        ["Role", (token) => badge(token.exact_role ?? token.role)],
        ["Scope", scope],
        ["Expires", expiry],
        ["Id", (token) => h("code", "", token.id)],
        ["Actions", (token) => button("Revoke", () => revoke(token), "danger"), "actions"],
      ],
      words: (token) => [token.principal, token.exact_role ?? token.role, scope(token), token.id],
      none: "There are no tokens.",
    }),
  ];
}

/** @param {Token} token */
function expiry({ expires, fsm_removed }) {
  if (fsm_removed) return badge("ended with its fsm", "bad");
  if (!expires) return "never";
  return [expires * 1000 <= Date.now() && [badge("expired", "bad"), " "], relative(expires * 1000)];
}

function create() {
  const name = h("input", { required: true });
  const role = select(
    ROLES.filter((candidate) => (candidate === "monitor" ? hasClusterRole(candidate) : hasRole(candidate))),
  );
  role.value = "read";
  const [tenant, fsm] = [session.tenant, session.fsm].map((own) =>
    h("input", { placeholder: "all", value: own ?? "", readonly: Boolean(own) }),
  );
  const lifetime = select([
    ["3600", "1 hour"],
    ["86400", "1 day"],
    ["2592000", "30 days"],
    ["31536000", "1 year"],
    ["", "never expires"],
  ]);
  lifetime.value = "2592000";
  const fields = [
    field("Name", name, "Plugins and the audit trail identify the caller by this name."),
    h(
      "div",
      "pairs",
      field("Role", role),
      field("Lifetime", lifetime),
      field("Only this tenant", tenant),
      field("Only this fsm", fsm),
    ),
  ];
  confirmDialog("New token", fields, "Create", async () => {
    const [owner, fsmName] = [tenant.value.trim(), fsm.value.trim()];
    // Without the tenant prefix, the name would refer to another tenant's fsm.
    const fullName = owner && owner !== "default" && !fsmName.startsWith(`${owner}/`) ? `${owner}/${fsmName}` : fsmName;
    const where = fsmName ? { fsm: fullName } : { tenant: owner || undefined };
    const isMissing =
      fsmName &&
      (await get(path`/v1/fsms/${fullName}`).then(
        () => false,
        (error) => hasCode(error, "not-found"),
      ));
    /** @type {{token: string}} */
    const { token } = await send("POST", "/v1/access", {
      principal: name.value.trim(),
      role: role.value,
      ttl_seconds: Number(lifetime.value) || undefined,
      ...where,
    });
    infoDialog("The new token", [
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
  confirmDialog(`Revoke the token of ${principal}?`, effect, "Revoke", act, { danger: true });
}
