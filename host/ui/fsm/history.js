// The History tab: an fsm's upgrades and restores, and both rollback options. A rollback first shows what would be
// lost.

/** @import { Change, History, RollbackPlan, RollbackOption } from "../core/model.js" */
import { LONG_TIMEOUT, get, path, send } from "../core/api.js";
import { h } from "../core/dom.js";
import { NONE, bytes, clock, duration, spaced } from "../core/format.js";
import { hasRole } from "../core/session.js";
import { badge, card, notice, prose, time } from "../parts/blocks.js";
import { confirmDialog, button, choice } from "../parts/controls.js";
import { live } from "../parts/live.js";
import { pluginName } from "../parts/plugin.js";
import { table } from "../parts/table.js";
import { rollbackCaveats, sampleNotice } from "./outlook.js";
import { changePlugin } from "./progress.js";
import { differencesNotice, replayReport } from "./replay.js";

const ROLLBACK_LABELS = {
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
        ["Time", (change) => time(change.time_ms)],
        ["Change", (change) => badge(change.kind.replace("_", ": "), change.kind === "upgrade" ? "info" : "warn")],
        [
          "Plugin",
          (change) => [
            pluginName(change.to),
            change.from.digest !== change.to.digest && h("small", "", "from ", pluginName(change.from)),
          ],
          "wide",
        ],
        ["By", (change) => change.by || NONE],
        ["Index", (change) => change.index],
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
          ways.map((way) => rollbackCard(fsm, way)),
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
      h(
        "small",
        "",
        probation.reason ?? `${probation.percent} % of commands may fail, for ${duration(probation.duration_ms)}`,
      ),
    ],
    dropped.length > 0 && h("small", "", `Dropped: ${dropped.join(", ")}`),
  ];
}

/** @param {string} fsm @param {RollbackOption} option */
function rollbackCard(fsm, option) {
  const { way, open, untried, reason } = option;
  const [title, meaning] = ROLLBACK_LABELS[way];
  const action =
    (open || untried) &&
    hasRole("deploy") &&
    h(
      "div",
      "",
      button("Roll back\u2026", () => rollBack(fsm, way)),
    );
  const details = [reason && h("p", "", prose(reason)), rollbackCaveats(option)];
  const body = h("div", "stack padded", h("p", "muted", meaning), details, action);
  return card(title, body, open ? badge("available", "good") : badge(untried ? "not checked" : "unavailable"));
}

/** @param {string} fsm @param {RollbackOption["way"]} way */
async function rollBack(fsm, way) {
  /** @type {RollbackPlan} */
  const plan = await send("POST", path`/v1/fsms/${fsm}/rollback/plan`, { way }, LONG_TIMEOUT);
  const { from, to, losses, replay, upgrade } = plan;
  const accepted = h("input", { type: "checkbox", required: true });
  const body = [
    h("p", "", pluginName(from), " \u2192 ", pluginName(to)),
    h("p", "muted", ROLLBACK_LABELS[way][1]),
    plan.sampled && sampleNotice(),
    differencesNotice("State values", plan.changed_values),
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
    // `upgrade` and `through` make the node reject the rollback if the displayed plan is out of date. A plan
    // without losses also covers later commands, because the node rejects any loss that they would add.
    const through = losses.length > 0 ? replay?.through : undefined;
    const request = { way, upgrade, through, accept_losses: accepted.checked };
    const done = await changePlugin(path`/v1/fsms/${fsm}/rollback`, request);
    return done ? `Rolled ${fsm} back.` : `The rollback of ${fsm} continues in the background.`;
  };
  confirmDialog(`Roll ${fsm} back?`, body, "Roll back", act, { danger: true });
}
