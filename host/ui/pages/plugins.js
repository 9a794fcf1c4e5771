// The plugins that the cluster stores.

import { NONE, bytes, counted, short } from "../core/format.js";
import { h } from "../core/dom.js";
import { digest, heading } from "../parts/blocks.js";
import { ask, button } from "../parts/controls.js";
import { loadPlugins, pluginFile } from "../parts/plugin.js";
import { liveTable } from "../parts/table.js";

/** @param {AbortSignal} signal */
export function pluginsPage(signal) {
  return [
    heading(
      "Plugins",
      "The code that fsms can run. To upgrade an fsm, go to its page.",
      button("Upload a plugin", upload, "primary"),
    ),
    liveTable(signal, () => loadPlugins(signal), {
      columns: [
        ["Name", (it) => h("strong", "", it.name)],
        ["Version", (it) => it.version],
        ["Digest", (it) => digest(it.digest)],
        ["Signed by", (it) => (it.signers?.length ? counted(it.signers.length, "key") : NONE)],
        ["Size", (it) => bytes(it.bytes ?? 0), "number"],
      ],
      words: (it) => [it.name, it.version, it.digest],
      none: "There is no plugin yet. `coracle new` begins one.",
    }),
  ];
}

function upload() {
  const file = pluginFile();
  ask("Upload a plugin", file.element, "Upload", async () => `Stored as ${short(await file.read())}.`);
}
