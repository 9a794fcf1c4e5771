// Upgrading an fsm. The plan always comes first, and the upgrade is of the very plugin that was planned.

/** @import { Plan } from "../core/model.js" */
import { LONG, path, send } from "../core/api.js";
import { h, put } from "../core/dom.js";
import { NONE, amount, counted } from "../core/format.js";
import { card, empty, fsmAddress, notice, prose } from "../parts/blocks.js";
import { choice, field, form, toast } from "../parts/controls.js";
import { pluginName, pluginPicker } from "../parts/plugin.js";
import { table } from "../parts/table.js";
import { outlook, sampleNotice } from "./outlook.js";
import { changePlugin } from "./progress.js";
import { differing, replayReport } from "./replay.js";

/** @param {AbortSignal} signal @param {string} fsm */
export function upgradeTab(signal, fsm) {
  const [picker, review, last] = [pluginPicker(), h("div"), h("div")];
  let choices = 0;
  const forget = () => {
    choices += 1;
    put(review, empty("The plan is a dry run of the new plugin on a copy of the state. The fsm does not change."));
    put(last);
  };
  const makePlan = async () => {
    forget();
    const mine = choices;
    /** @type {Plan} */
    const plan = await send(
      "POST",
      path`/v1/fsms/${fsm}/upgrade/plan`,
      { plugin: await picker.read() },
      { ...LONG, signal },
    );
    if (mine !== choices) return;
    put(review, report(plan));
    put(last, !plan.refusal && card("3. Upgrade", h("div", "padded", confirmation(signal, fsm, plan))));
  };
  forget();
  const first = card(
    "1. Choose the plugin",
    h("div", { class: "padded", onchange: forget }, form(picker.element, "Show the plan", makePlan)),
  );
  return h("div", "steps", first, h("div", "stack", card("2. Read the plan", review), last));
}

/** @param {Plan} plan */
function report(plan) {
  const { refusal, rehearsal, replay, tables = [] } = plan;
  const outcomes = refusal
    ? notice("bad", "The upgrade would be refused", prose(refusal))
    : [
        rehearsal.verified
          ? notice("good", "Dry run: the new plugin can load the state")
          : notice("warn", "Dry run: the state is not verified", rehearsal.reason),
        plan.sampled && sampleNotice(),
        differing("Migrated values", plan.changed_values),
        replay ? replayReport(replay) : notice("info", "Replay: not possible", plan.no_replay),
        rollbackNotices(plan),
      ];
  const limits = table(
    plan.limits,
    [
      ["Resource", (it) => it.name],
      ["Now", (it) => (it.before === undefined ? NONE : amount(it.name, it.before)), "number"],
      ["After", (it) => (it.after === undefined ? NONE : amount(it.name, it.after)), "number"],
      ["Limit", (it) => amount(it.name, it.limit), "number"],
    ],
    "",
  );
  return h(
    "div",
    "stack padded",
    h("p", "", pluginName(plan.from), " \u2192 ", pluginName(plan.to)),
    h("div", "stack tight", outcomes),
    difference("Methods", plan.methods),
    plan.events.length > 0 && difference("Events", plan.events),
    plan.types.length > 0 && difference("Types", plan.types),
    !refusal &&
      difference("Fields", [
        ...plan.removed_fields.map((before) => ({ before })),
        ...plan.added_fields.map((after) => ({ after })),
      ]),
    tables.map((work) =>
      h("p", "", prose(`\`${work.table}\` (${counted(work.rows, "row")}): ${work.actions.join(", ")}`)),
    ),
    plan.limits.length > 0 && h("div", "card", limits),
    plan.sampled && h("p", "muted", "store_bytes excludes indexes and rows that were not checked."),
  );
}

/** @param {Plan} plan */
function rollbackNotices({ way_back: code, way_back_by_replay: replay }) {
  const openCode = code.closes_when
    ? notice("warn", "Code rollback (manual or automatic): may become unavailable", outlook(code))
    : notice("good", "Code rollback: the previous plugin can read the new state", outlook(code));
  return [
    code.open ? openCode : notice("warn", "Code rollback: unavailable, so probation cannot be used", code.reason),
    replay && notice("info", `Rollback by replay: ${replay.open ? "available" : "unavailable"}`, replay.reason, outlook(replay)),
  ];
}

/** @param {string} title @param {{before?: string, after?: string}[]} changes */
function difference(title, changes) {
  if (changes.length === 0) return h("h3", "", title, " ", h("span", "muted", "are unchanged."));
  const lines = changes.map(({ before, after }) =>
    before === after
      ? h("div", "", `~ ${before}`)
      : [before && h("del", "bad", `- ${before}`), after && h("ins", "good", `+ ${after}`)],
  );
  return h("div", "stack tight", h("h3", "", title), h("pre", { tabindex: 0 }, lines));
}

/** @param {AbortSignal} signal @param {string} fsm @param {Plan} plan */
function confirmation(signal, fsm, plan) {
  const percent = h("input", { type: "number", min: 0, max: 99, required: true, value: 5 });
  const minutes = h("input", { type: "number", min: 1, required: true, value: 10 });
  const terms = h(
    "fieldset",
    { class: "pairs", hidden: true, disabled: true },
    field("Percent of commands that may fail", percent),
    field("Minutes of probation", minutes),
  );
  const wanted = h("input", { type: "checkbox", disabled: !plan.way_back.open });
  wanted.onchange = () => void (terms.hidden = terms.disabled = !wanted.checked);
  const fields = [
    choice(
      wanted,
      "On probation: roll back automatically if too many commands fail or a timer becomes dormant. ",
      h("span", "muted", "Fields and timers that the previous plugin lacks are then dropped."),
    ),
    terms,
  ];
  return form(fields, "Upgrade now", async () => {
    const probation = wanted.checked
      ? { percent: percent.valueAsNumber, duration_ms: minutes.valueAsNumber * 60_000 }
      : undefined;
    const done = await changePlugin(path`/v1/fsms/${fsm}/upgrade`, { plugin: plan.to.digest, probation });
    toast(done ? `Upgraded ${fsm} at index ${done.index}.` : `The upgrade of ${fsm} continues in the background.`);
    if (!signal.aborted) location.hash = fsmAddress(fsm, "history");
  });
}
