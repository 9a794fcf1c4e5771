// The plugins that the cluster stores, and who uses them.

/** @import { Names, Plugin, PluginUse } from "../core/model.js" */
import { get } from "../core/api.js";
import { h, patch } from "../core/dom.js";
import { NONE, bytes, counted, short, whole } from "../core/format.js";
import { card, digest, empty, facts, fsmLink, heading } from "../parts/blocks.js";
import { ask, button } from "../parts/controls.js";
import { polled } from "../parts/live.js";
import { loadPlugins, pluginFile } from "../parts/plugin.js";
import { liveTable } from "../parts/table.js";

/** Fsms that a row of the list names. */
const SHOWN_USERS = 3;

/** @typedef {Plugin & PluginUse} UsedPlugin */

/** @param {AbortSignal} signal @param {string} [wanted] A digest, or its beginning. */
export function pluginsPage(signal, wanted) {
  if (wanted) return pluginPage(signal, wanted);
  return [
    heading(
      "Plugins",
      "The code that fsms can run. To upgrade an fsm, go to its page.",
      button("Upload a plugin", upload, "primary"),
    ),
    liveTable(signal, () => load(signal), {
      columns: [
        ["Name", (it) => h("a", { href: `#/plugins/${it.digest}`, class: "name" }, it.name)],
        ["Version", (it) => it.version],
        ["Digest", (it) => digest(it.digest)],
        ["Used by", users],
        ["Available to", audience],
        ["Signed by", signers],
        ["Size", (it) => bytes(it.bytes ?? 0), "number"],
      ],
      words: (it) => [it.name, it.version, it.digest, ...it.tenants, ...it.run_by.first, ...it.kept_by.first],
      none: "There are no plugins yet. Create a plugin project with `coracle new`.",
    }),
  ];
}

/** @param {AbortSignal} signal @returns {Promise<UsedPlugin[]>} */
async function load(signal) {
  /** @type {[Plugin[], {plugins: PluginUse[]}]} */
  const [plugins, uses] = await Promise.all([loadPlugins(signal), get("/v1/plugin-uses", signal)]);
  const byDigest = new Map(uses.plugins.map((it) => [it.digest, it]));
  // One that came or went between the two answers waits for the next round.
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

/** @param {Names} names @param {number} most */
function links({ first, count }, most) {
  const shown = first.slice(0, most).map((name, at) => [at > 0 && ", ", fsmLink(name)]);
  return [shown, count > shown.length && ` and ${whole(count - shown.length)} more`];
}

/** @param {UsedPlugin} plugin */
const audience = ({ tenants }) => tenants.join(", ") || "all tenants";

/** @param {UsedPlugin} plugin */
const signers = (plugin) => (plugin.signers?.length ? counted(plugin.signers.length, "key") : NONE);

/** @param {AbortSignal} signal @param {string} wanted */
function pluginPage(signal, wanted) {
  const [title, about, body] = [h("span", "", "Plugin"), h("span"), h("div", "halves")];
  /** @param {string} label @param {Names} names @param {string} none */
  const fsms = (label, names, none) =>
    card(label, names.count > 0 ? h("p", "padded", links(names, Infinity)) : empty(none));
  const update = async () => {
    const plugin = (await load(signal)).find((it) => it.digest.startsWith(wanted));
    if (!plugin) throw new Error(`The plugin ${short(wanted)} does not exist, or your token cannot use it.`);
    const values = {
      Digest: h("code", "", plugin.digest),
      Size: bytes(plugin.bytes ?? 0),
      "Available to": audience(plugin),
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
      card("File", facts(values)),
    );
  };
  return [heading(title, about), polled(signal, body, update)];
}

function upload() {
  const file = pluginFile();
  ask("Upload a plugin", file.element, "Upload", async () => `Stored as ${short(await file.read())}.`);
}
