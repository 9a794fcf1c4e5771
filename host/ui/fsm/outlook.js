// The caveats of a plan: when a rollback option becomes unavailable, and what a dry run has not checked.

/** @import { RollbackOption } from "../core/model.js" */
import { h } from "../core/dom.js";
import { notice, prose } from "../parts/blocks.js";

/** @param {RollbackOption} way */
export function rollbackCaveats({ closes_when = [], losses = [] }) {
  const lines = [
    ...closes_when.map((event) => `Becomes unavailable when ${event}.`),
    ...losses.map((loss) => `Loss: ${loss}.`),
  ];
  const items = lines.map((line) => h("li", "", prose(line)));
  return items.length > 0 && h("ul", "", items);
}

export function sampleNotice() {
  const risk = "An unchecked row, a duplicate key or a lack of space can still abort the change.";
  return notice("warn", "Only some rows were checked", risk);
}
