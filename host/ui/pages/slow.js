// The Slow commands page: recent slow commands, with the time spent in each phase.

/** @import { SlowCommand } from "../core/model.js" */
import { get, path } from "../core/api.js";
import { h, patch, svg } from "../core/dom.js";
import { NONE, compact, duration, nodeName } from "../core/format.js";
import { badge, fsmLink, heading, prose, time } from "../parts/blocks.js";
import { liveTable } from "../parts/table.js";

const PHASES = /** @type {const} */ ([
  ["queue", "amber"],
  ["log", "blue"],
  ["quorum", "violet"],
  ["guest", "info"],
]);

/** @param {AbortSignal} signal */
export function slowPage(signal) {
  return [
    heading("Slow commands", prose("The setting `metrics.slow_command_ms` defines the threshold.")),
    slowCommands(signal),
  ];
}

/** @param {AbortSignal} signal @param {string} [fsm] */
export function slowCommands(signal, fsm) {
  const note = h("small", "row");
  const load = async () => {
    /** @type {{threshold_ms: number, missing: number[], commands: SlowCommand[]}} */
    const { threshold_ms, missing, commands } = await get(fsm ? path`/v1/slow?fsm=${fsm}` : "/v1/slow", signal);
    const gap = missing.length > 0 && badge(`no data from ${missing.map(nodeName).join(", ")}`, "warn");
    patch(note, threshold_ms ? `Above ${duration(threshold_ms)}` : "Recording is off", gap);
    return commands;
  };
  return liveTable(signal, load, {
    columns: [
      ["Time", (command) => time(command.time_ms)],
      [
        "Command",
        (command) => [
          !fsm && [fsmLink(command.fsm), " "],
          h("code", "", command.method ?? "apply"),
          h("small", "", command.count > 1 && `${command.count} in a batch, `, `by ${command.principal}`),
        ],
      ],
      [
        "Outcome",
        (command) =>
          badge(command.outcome, command.outcome === "ok" ? "good" : command.outcome === "refused" ? "warn" : "bad"),
      ],
      ["Index", (command) => command.index ?? NONE, "number"],
      ["Fuel", (command) => (command.entry ? compact(command.entry.fuel) : NONE), "number"],
      ["Duration", (command) => h("strong", "", duration(command.total_ms)), "number"],
      ["Time by phase", phases, "wide"],
    ],
    words: (command) => [command.fsm, command.method, command.principal, command.outcome],
    none: "No slow commands were recorded.",
    tools: note,
  });
}

/** @param {SlowCommand} command */
function phases({ entry, total_ms }) {
  if (!entry) return h("span", "muted", "unknown");
  let end = 0;
  const bars = PHASES.map(([name, tone]) => {
    const [x, width] = [end, entry[`${name}_ms`]];
    end += width;
    return svg("rect", { class: tone, x, width, height: 1 });
  });
  return [
    svg(
      "svg",
      { class: "bar", viewBox: `0 0 ${Math.max(end, total_ms)} 1`, preserveAspectRatio: "none", "aria-hidden": "true" },
      bars,
    ),
    h(
      "div",
      "legend",
      PHASES.map(([name, tone]) => h("span", tone, `${name} ${duration(entry[`${name}_ms`])}`)),
    ),
  ];
}
