// The Upgrade tab. The user must review a plan first, and the upgrade uses the plugin digest from that plan.

/** @import { Plan } from "../core/model.js" */
import { LONG_TIMEOUT, path, send } from "../core/api.js";
import { h, put } from "../core/dom.js";
import { NONE, amount, pluralize } from "../core/format.js";
import { card, empty, fsmAddress, notice, prose } from "../parts/blocks.js";
import { choice, field, form, toast } from "../parts/controls.js";
import { pluginName, pluginPicker } from "../parts/plugin.js";
import { table } from "../parts/table.js";
import { rollbackCaveats, sampleNotice } from "./outlook.js";
import { changePlugin } from "./progress.js";
import { differencesNotice, replayReport } from "./replay.js";

/** @param {AbortSignal} signal @param {string} fsm */
export function upgradeTab(signal, fsm) {
  const [picker, review, last] = [pluginPicker(), h("div"), h("div")];
  let generation = 0;
  const clearPlan = () => {
    generation += 1;
    put(review, empty("The plan is a dry run of the new plugin on a copy of the state. The fsm does not change."));
    put(last);
  };
  const makePlan = async () => {
    clearPlan();
    const planGeneration = generation;
    /** @type {Plan} */
    const plan = await send(
      "POST",
      path`/v1/fsms/${fsm}/upgrade/plan`,
      { plugin: await picker.read() },
      { ...LONG_TIMEOUT, signal },
    );
    // Discard the plan if the user selected another plugin while it was being computed.
    if (planGeneration !== generation) return;
    put(review, report(plan));
    put(last, !plan.refusal && card("3. Upgrade", h("div", "padded", confirmation(signal, fsm, plan))));
  };
  clearPlan();
  const first = card(
    "1. Choose the plugin",
    h("div", { class: "padded", onchange: clearPlan }, form(picker.element, "Show the plan", makePlan)),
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
        differencesNotice("Migrated values", plan.changed_values),
        replay ? replayReport(replay) : notice("info", "Replay: not possible", plan.no_replay),
        rollbackNotices(plan),
      ];
  const limits = table(
    plan.limits,
    [
      ["Resource", (usage) => usage.name],
      ["Now", (usage) => (usage.before === undefined ? NONE : amount(usage.name, usage.before)), "number"],
      ["After", (usage) => (usage.after === undefined ? NONE : amount(usage.name, usage.after)), "number"],
      ["Limit", (usage) => amount(usage.name, usage.limit), "number"],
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
      h("p", "", prose(`\`${work.table}\` (${pluralize(work.rows, "row")}): ${work.actions.join(", ")}`)),
    ),
    plan.limits.length > 0 && h("div", "card", limits),
    plan.sampled && h("p", "muted", "store_bytes excludes indexes and rows that were not checked."),
  );
}

/** @param {Plan} plan */
function rollbackNotices({ way_back: code, way_back_by_replay: replay }) {
  const openCode = code.closes_when
    ? notice("warn", "Code rollback (manual or automatic): may become unavailable", rollbackCaveats(code))
    : notice("good", "Code rollback: the previous plugin can read the new state", rollbackCaveats(code));
  return [
    code.open ? openCode : notice("warn", "Code rollback: unavailable, so probation cannot be used", code.reason),
    replay &&
      notice(
        "info",
        `Rollback by replay: ${replay.open ? "available" : "unavailable"}`,
        replay.reason,
        rollbackCaveats(replay),
      ),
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
  const probationFields = h(
    "fieldset",
    { class: "pairs", hidden: true, disabled: true },
    field("Percent of commands that may fail", percent),
    field("Minutes of probation", minutes),
  );
  const probationBox = h("input", { type: "checkbox", disabled: !plan.way_back.open });
  probationBox.onchange = () => void (probationFields.hidden = probationFields.disabled = !probationBox.checked);
  const fields = [
    choice(
      probationBox,
      "On probation: roll back automatically if too many commands fail or a timer becomes dormant. ",
      h("span", "muted", "Fields and timers that the previous plugin lacks are then dropped."),
    ),
    probationFields,
  ];
  return form(fields, "Upgrade now", async () => {
    const probation = probationBox.checked
      ? { percent: percent.valueAsNumber, duration_ms: minutes.valueAsNumber * 60_000 }
      : undefined;
    const done = await changePlugin(path`/v1/fsms/${fsm}/upgrade`, { plugin: plan.to.digest, probation });
    toast(done ? `Upgraded ${fsm} at index ${done.index}.` : `The upgrade of ${fsm} continues in the background.`);
    if (!signal.aborted) location.hash = fsmAddress(fsm, "history");
  });
}
