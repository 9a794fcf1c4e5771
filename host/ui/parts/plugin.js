// Form controls for selecting a stored plugin or uploading a file.

/** @import { Plugin } from "../core/model.js" */
import { get, path, send } from "../core/api.js";
import { h, put } from "../core/dom.js";
import { shortDigest } from "../core/format.js";
import { uploadPlugin } from "../core/upload.js";
import { digest, errorNotice } from "./blocks.js";
import { field, select } from "./controls.js";

/** @param {Plugin} plugin */
export const pluginName = (plugin) => [`${plugin.name} ${plugin.version} `, h("span", "muted", digest(plugin.digest))];

/** @param {AbortSignal} [signal] */
export async function loadPlugins(signal) {
  /** @type {{plugins: Plugin[]}} */
  const { plugins } = await get("/v1/plugins", signal);
  return plugins.sort((a, b) => a.name.localeCompare(b.name));
}

/** Returns a file input. Its `read` function uploads the file and returns the digest. */
export function pluginFile() {
  const input = h("input", { type: "file", accept: ".wasm,.sig", multiple: true });
  return {
    element: field("File", input, "A `.wasm` file. If it is signed, choose its `.sig` file too."),
    read: () => upload([...(input.files ?? [])]),
  };
}

/** Returns a plugin selector. Its `read` function uploads the plugin if necessary and returns the digest. */
export function pluginPicker() {
  const [file, stored, errorBox] = [pluginFile(), select([["", "Upload a file"]]), h("div")];
  stored.onchange = () => void (file.element.hidden = stored.value !== "");
  loadPlugins().then(
    (plugins) =>
      stored.append(
        ...plugins.map((plugin) =>
          h("option", { value: plugin.digest }, `${plugin.name} ${plugin.version} (${shortDigest(plugin.digest)})`),
        ),
      ),
    (error) => put(errorBox, errorNotice(error)),
  );
  return {
    element: h("div", "stack", field("Plugin", stored), file.element, errorBox),
    read: async () => stored.value || file.read(),
  };
}

/** @param {File[]} files */
async function upload(files) {
  const { plugins = [], signatures = [] } = Object.groupBy(files, (file) =>
    file.name.endsWith(".sig") ? "signatures" : "plugins",
  );
  if (plugins.length !== 1) throw new Error("Choose one .wasm file.");
  const sha256 = await uploadPlugin(await plugins[0].arrayBuffer());
  for (const file of signatures) {
    for (const signature of (await file.text()).match(/\S.*/g) ?? []) {
      await send("POST", path`/v1/plugins/${sha256}/signatures`, { signature });
    }
  }
  return sha256;
}
