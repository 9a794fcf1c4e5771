// Decides, as a node does, whether a table's declaration can take over the stored rows.

import { alternatives } from "../tables/forms.js";

/** @import { Form } from "../tables/forms.js" */
/** @import { Rows } from "../tables/rows.js" */

/** @type {(rows: Rows, key: string[], layout: { version: number, type: Form }) => string | undefined} */
export function obstacleOf(rows, key, { version, type }) {
  if (key.join() !== rows.keys.kinds.join()) {
    return `has keys of (${key}), not (${rows.keys.kinds}). Copy its rows into a table of another name`;
  }
  const stored = `has rows of version ${version}`;
  if (version > rows.version) return `${stored}, and this build has ${rows.version}. Use a build that supports them`;
  if (version < rows.version) return rows.migrate ? undefined : `${stored}. Add \`migrate\` to its options`;
  const loss = lossOf(type, rows.values.form, "row");
  return loss && `has rows of another type: ${loss}. Add \`version: ${version + 1}\` and \`migrate\` to its options`;
}

/**
 * Describes the data that the new type would lose or misread in a value of the old type, if any.
 * @type {(old: Form, now: Form, path: string) => string | undefined}
 */
function lossOf(old, now, path) {
  for (const one of alternatives(old)) {
    const losses = alternatives(now).map((other) => lossOfOne(one, other, path));
    if (losses.every(Boolean)) return losses[0];
  }
}

/**
 * Compares two types without alternatives. This SDK declares no `minimum` or `maximum` in a row.
 * @type {typeof lossOf}
 */
function lossOfOne(old, now, path) {
  if (!now.type || old["x-opaque"]) return undefined;
  const fewer = `${path} takes fewer values than before`;
  if (old.type !== now.type && !(old.type === "integer" && now.type === "number")) return fewer;
  if (now.enum && now.enum[0] !== old.enum?.[0]) return fewer;
  if (old.format === "bigint" && now.format !== "bigint") return `${fewer}, when it was a BigInt`;
  if (now.type === "string" && (now.format || old.format === "byte") && old.format !== now.format) return fewer;
  if (now.type === "object") return lossOfFields(old, now, path);
  if (now.type !== "array") return undefined;
  if (now.prefixItems && now.prefixItems.length !== old.prefixItems?.length) return fewer;
  const items = old.prefixItems ?? [old.items ?? {}];
  return items.map((item, at) => lossOf(item, now.prefixItems?.[at] ?? now.items ?? {}, `${path}[]`)).find(Boolean);
}

/** @type {typeof lossOf} */
function lossOfFields(old, now, path) {
  const [before, after] = [old, now].map((form) => new Map(Object.entries(form.properties ?? {})));
  const others = old.additionalProperties ?? (old.properties ? undefined : {});
  for (const name of new Set([...before.keys(), ...after.keys()])) {
    const [was, is] = [before.get(name) ?? others, after.get(name) ?? now.additionalProperties];
    if (!is) return `${path}.${name} is gone`;
    if (now.required?.includes(name) && !before.has(name)) return `${path}.${name} is new, and has no default`;
    if (now.required?.includes(name) && was?.["x-optional"]) return `${path}.${name} is no longer optional`;
    const loss = was && lossOf(was, is, `${path}.${name}`);
    if (loss) return loss;
  }
  if (!others) return undefined;
  if (!now.additionalProperties) return `${path} no longer accepts undeclared fields`;
  const ofKeys = old.propertyNames && lossOf(old.propertyNames, now.propertyNames ?? {}, `a key of ${path}`);
  return ofKeys ?? lossOf(others, now.additionalProperties, `${path}[]`);
}
