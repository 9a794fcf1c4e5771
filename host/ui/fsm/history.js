// The upgrades and restores of an fsm, and the two ways back. Each says first what it loses.

/** @import { Change, History, RollbackPlan, Way } from "../core/model.js" */
import { LONG, get, path, send } from "../core/api.js";
import { h } from "../core/dom.js";
import { NONE, bytes, clock, duration, spaced } from "../core/format.js";
import { may } from "../core/session.js";
import { badge, card, notice, prose, time } from "../parts/blocks.js";
import { ask, button, choice } from "../parts/controls.js";
import { live } from "../parts/live.js";
import { pluginName } from "../parts/plugin.js";
import { table } from "../parts/table.js";
import { outlook, sampleNotice } from "./outlook.js";
import { changePlugin } from "./progress.js";
import { differing, replayReport } from "./replay.js";

const WAYS = {
  code: [
    "Code rollback",
    "Runs the previous plugin on the current state. Fields and timers that the previous plugin lacks are dropped.",
  ],
  replay: [
    "Rollback by replay",
    "Replays every command since the upgrade with the previous plugin. Results may differ from those clients received.",
  ],
};

/** @param {AbortSignal} signal @param {string} fsm */
export function historyTab(signal, fsm) {
  /** @param {History} history */
  const view = ({ changes, kept, ways }) => {
    const list = table(
      changes.toReversed(),
      [
        ["Time", (it) => time(it.time_ms)],
        ["Change", (it) => badge(it.kind.replace("_", ": "), it.kind === "upgrade" ? "info" : "warn")],
        [
          "Plugin",
          (it) => [pluginName(it.to), it.from.digest !== it.to.digest && h("small", "", "from ", pluginName(it.from))],
          "wide",
        ],
        ["By", (it) => it.by || NONE],
        ["Index", (it) => it.index],
        ["Notes", notes, "wide"],
      ],
      "This fsm has never been upgraded or restored.",
    );
    return [
      card("Upgrades and restores", list),
      changes.length > 0 &&
        h(
          "div",
          "halves even",
          ways.map((way) => wayCard(fsm, way)),
        ),
      kept &&
        h(
          "small",
          "",
          "The state of ",
          pluginName(kept.plugin),
          ` is kept until ${clock(kept.until_ms)}.`,
` Together with later commands, it uses ${bytes(kept.bytes)} of ${bytes(kept.max_bytes)}.`,
        ),
    ];
  };
  return live(signal, () => get(path`/v1/fsms/${fsm}/history`, signal), view);
}

/** @param {Change} change */
function notes({ probation, dropped }) {
  return [
    probation && [
      `Probation ${spaced(probation.state)}`,
      h("small", "", probation.reason ?? `${probation.percent} % of commands may fail, for ${duration(probation.duration_ms)}`),
    ],
    dropped.length > 0 && h("small", "", `Dropped: ${dropped.join(", ")}`),
  ];
}

/** @param {string} fsm @param {Way} option */
function wayCard(fsm, option) {
  const { way, open, untried, reason } = option;
  const [title, meaning] = WAYS[way];
  const action =
    (open || untried) &&
    may("deploy") &&
    h(
      "div",
      "",
      button("Roll back\u2026", () => rollBack(fsm, way)),
    );
  const details = [reason && h("p", "", prose(reason)), outlook(option)];
  const body = h("div", "stack padded", h("p", "muted", meaning), details, action);
  return card(title, body, open ? badge("available", "good") : badge(untried ? "not checked" : "unavailable"));
}

/** @param {string} fsm @param {Way["way"]} way */
async function rollBack(fsm, way) {
  /** @type {RollbackPlan} */
  const plan = await send("POST", path`/v1/fsms/${fsm}/rollback/plan`, { way }, LONG);
  const { from, to, losses, replay, upgrade } = plan;
  const accepted = h("input", { type: "checkbox", required: true });
  const body = [
    h("p", "", pluginName(from), " \u2192 ", pluginName(to)),
    h("p", "muted", WAYS[way][1]),
    plan.sampled && sampleNotice(),
    differing("State values", plan.changed_values),
    replay && replayReport(replay),
    losses.length === 0
      ? notice("good", "Nothing is lost")
      : [
          notice(
            "warn",
            "What is lost",
            h(
              "ul",
              "",
              losses.map((loss) => h("li", "", prose(loss))),
            ),
          ),
          choice(accepted, "I accept these losses"),
        ],
  ];
  const act = async () => {
    // `upgrade` and `through` have the node refuse anything but the plan that was shown.
    const order = { way, upgrade, through: replay?.through, accept_losses: accepted.checked };
    const done = await changePlugin(path`/v1/fsms/${fsm}/rollback`, order);
    return done ? `Rolled ${fsm} back.` : `The rollback of ${fsm} continues in the background.`;
  };
  ask(`Roll ${fsm} back?`, body, "Roll back", act, { danger: true });
}
