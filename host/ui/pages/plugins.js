// The Plugins page: the stored plugins and the fsms that use them.

/** @import { Names, Plugin, PluginUse } from "../core/model.js" */
import { get } from "../core/api.js";
import { h, patch } from "../core/dom.js";
import { NONE, bytes, pluralize, shortDigest, integer } from "../core/format.js";
import { card, digest, empty, definitionList, fsmLink, heading } from "../parts/blocks.js";
import { confirmDialog, button } from "../parts/controls.js";
import { polled } from "../parts/live.js";
import { loadPlugins, pluginFile } from "../parts/plugin.js";
import { liveTable } from "../parts/table.js";

/** The maximum number of fsms that a row lists by name. */
const SHOWN_USERS = 3;

/** @typedef {Plugin & PluginUse} UsedPlugin */

/** @param {AbortSignal} signal @param {string} [prefix] A digest, or a prefix of one. */
export function pluginsPage(signal, prefix) {
  if (prefix) return pluginPage(signal, prefix);
  return [
    heading(
      "Plugins",
      "The code that fsms can run. To upgrade an fsm, go to its page.",
      button("Upload a plugin", upload, "primary"),
    ),
    liveTable(signal, () => load(signal), {
      columns: [
        ["Name", (plugin) => h("a", { href: `#/plugins/${plugin.digest}`, class: "name" }, plugin.name)],
        ["Version", (plugin) => plugin.version],
        ["Digest", (plugin) => digest(plugin.digest)],
        ["Used by", users],
        ["Available to", allowedTenants],
        ["Signed by", signers],
        ["Size", (plugin) => bytes(plugin.bytes ?? 0), "number"],
      ],
      words: (plugin) => [
        plugin.name,
        plugin.version,
        plugin.digest,
        ...plugin.tenants,
        ...plugin.run_by.first,
        ...plugin.kept_by.first,
      ],
      none: "There are no plugins yet. Create a plugin project with `coracle new`.",
    }),
  ];
}

/** @param {AbortSignal} signal @returns {Promise<UsedPlugin[]>} */
async function load(signal) {
  /** @type {[Plugin[], {plugins: PluginUse[]}]} */
  const [plugins, uses] = await Promise.all([loadPlugins(signal), get("/v1/plugin-uses", signal)]);
  const byDigest = new Map(uses.plugins.map((use) => [use.digest, use]));
  // Skip a plugin that was added or removed between the two responses. The next poll corrects the list.
  return plugins.flatMap((plugin) => {
    const use = byDigest.get(plugin.digest);
    return use ? [{ ...plugin, ...use }] : [];
  });
}

/** @param {UsedPlugin} plugin */
function users({ run_by, kept_by }) {
  const kept = kept_by.count > 0 && h("small", "", "kept for a rollback of ", links(kept_by, SHOWN_USERS));
  return run_by.count > 0 || kept ? [links(run_by, SHOWN_USERS), kept] : NONE;
}

/** @param {Names} names @param {number} limit */
function links({ first, count }, limit) {
  const shown = first.slice(0, limit).map((name, index) => [index > 0 && ", ", fsmLink(name)]);
  return [shown, count > shown.length && ` and ${integer(count - shown.length)} more`];
}

/** @param {UsedPlugin} plugin */
const allowedTenants = ({ tenants }) => tenants.join(", ") || "all tenants";

/** @param {UsedPlugin} plugin */
const signers = (plugin) => (plugin.signers?.length ? pluralize(plugin.signers.length, "key") : NONE);

/** @param {AbortSignal} signal @param {string} prefix */
function pluginPage(signal, prefix) {
  const [title, about, body] = [h("span", "", "Plugin"), h("span"), h("div", "halves")];
  /** @param {string} label @param {Names} names @param {string} emptyText */
  const fsms = (label, names, emptyText) =>
    card(label, names.count > 0 ? h("p", "padded", links(names, Infinity)) : empty(emptyText));
  const update = async () => {
    const plugin = (await load(signal)).find((candidate) => candidate.digest.startsWith(prefix));
    if (!plugin) throw new Error(`The plugin ${shortDigest(prefix)} does not exist, or your token cannot use it.`);
    const values = {
      Digest: h("code", "", plugin.digest),
      Size: bytes(plugin.bytes ?? 0),
      "Available to": allowedTenants(plugin),
      "Signed by": signers(plugin),
    };
    patch(title, plugin.name);
    patch(about, `version ${plugin.version}`);
    patch(
      body,
      h(
        "div",
        "stack",
        fsms("Used by", plugin.run_by, "No fsm visible to your token runs this plugin."),
        plugin.kept_by.count > 0 && fsms("Kept for a rollback of", plugin.kept_by, ""),
      ),
      card("File", definitionList(values)),
    );
  };
  return [heading(title, about), polled(signal, body, update)];
}

function upload() {
  const file = pluginFile();
  confirmDialog("Upload a plugin", file.element, "Upload", async () => `Stored as ${shortDigest(await file.read())}.`);
}
