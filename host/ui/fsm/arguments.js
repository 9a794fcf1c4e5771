// The fields for a method's arguments, made from its schema (docs/reference/contract.md).

/** @import { Param, Type } from "../core/model.js" */
import { h } from "../core/dom.js";
import { truncate } from "../core/format.js";
import { stringify, parseVerbatim } from "../core/json.js";
import { field, select } from "../parts/controls.js";

/** The maximum nesting of field groups. Deeper objects are entered as JSON. */
const MAX_DEPTH = 3;

/** @typedef {{element: HTMLElement, read: () => unknown}} Editor `read` throws if the input is invalid. */

/** @param {Param[] | undefined} params If undefined, the method takes any object. @returns {Editor} */
export function argumentsEditor(params) {
  if (params) return groupEditor(params, 0);
  const any = fieldEditor({ name: "arguments", type: { type: "object" }, optional: true }, 0);
  return { ...any, read: () => any.read() ?? {} };
}

/** @param {Type} type @returns {string} */
export function typeName(type = {}) {
  if (type.title) return type.title;
  if (type.anyOf) return type.anyOf.map(typeName).join(" or ");
  if (type.prefixItems) return `[${type.prefixItems.map(typeName).join(", ")}]`;
  if (type.items) return `list of ${typeName(type.items)}`;
  return type.type ?? (type.enum ? "choice" : "any JSON");
}

/** @param {Param[]} params @param {number} depth @returns {Editor} */
function groupEditor(params, depth) {
  const editors = params.map((param) => fieldEditor(param, depth));
  return {
    element: h(
      "div",
      "stack",
      editors.map((editor) => editor.element),
    ),
    read: () => Object.fromEntries(params.map(({ name }, index) => [name, editors[index].read()])),
  };
}

/** @param {Param} param @param {number} depth @returns {Editor} */
function fieldEditor({ name, type: declared = {}, optional }, depth) {
  const label = [name, " ", h("small", "", truncate(typeName(declared), 80), optional && ", optional")];
  const others = declared.anyOf?.filter((variant) => variant.type !== "null");
  const nullable = declared.anyOf?.length === 2 && others?.length === 1;
  const type = collapseBigInt(nullable ? others[0] : declared);
  const required = !optional && !nullable;
  if (type.properties && !type.additionalProperties && required && depth < MAX_DEPTH) {
    // Older SDKs sort the properties by name, but `required` is in the author's order.
    /** @param {string} key */
    const rank = (key) => (type.required?.includes(key) ? type.required.indexOf(key) : Number.MAX_SAFE_INTEGER);
    const members = Object.entries(type.properties).sort(([a], [b]) => rank(a) - rank(b));
    const inner = groupEditor(
      members.map(([key, schema]) => ({ name: key, type: schema, optional: !type.required?.includes(key) })),
      depth + 1,
    );
    return { ...inner, element: h("fieldset", "", h("legend", "", label), inner.element) };
  }
  const input = control(type, required ? "" : optional ? "omitted" : "null");
  const read = () => {
    if (input.value === "" && !required) return optional ? undefined : null;
    return parseValue(name, type, input.value);
  };
  return { element: field(label, input), read };
}

/**
 * Collapses the schema of a `BigInt` (an integer or a string of digits) into one type, so that it gets one field.
 * @param {Type} type @returns {Type}
 */
function collapseBigInt(type) {
  const [first, second, ...more] = type.anyOf ?? [];
  return first?.type === "integer" && second?.type === "string" && more.length === 0
    ? { type: "integer or string" }
    : type;
}

/** @param {Type} type @param {string} blank What an empty field means, if it may be empty. */
function control(type, blank) {
  const choices = (type.enum ?? (type.type === "boolean" ? [false, true] : undefined))?.map((option) =>
    stringify(option),
  );
  if (choices) return select(blank ? [["", blank], ...choices] : choices);
  if (type.type === "string") return h("input", { placeholder: blank });
  if (type.type === "integer or string") return h("input", blank ? { placeholder: blank } : { value: 0 });
  const sample = stringify(example(type));
  // Avoid `type=number`, which rounds large integers.
  if (type.type === "integer" || type.type === "number")
    return h("input", blank ? { placeholder: blank } : { value: sample });
  return h("textarea", { rows: 3, placeholder: blank && `${blank}, or a value such as ${sample}` }, !blank && sample);
}

/** @param {string} name @param {Type} type @param {string} text */
function parseValue(name, type, text) {
  if (type.type === "string" && !type.enum) return text;
  if (type.type === "integer or string" && !text.startsWith('"')) return /^-?\d+$/.test(text) ? BigInt(text) : text;
  if (type.type === "integer") {
    if (!/^-?\d+$/.test(text.trim())) throw new Error(`${name} must be a whole number.`);
    const number = BigInt(text);
    if (number < (type.minimum ?? number)) throw new Error(`${name} must be at least ${type.minimum}.`);
    if (number > (type.maximum ?? number)) throw new Error(`${name} must be at most ${type.maximum}.`);
    return number;
  }
  try {
    return parseVerbatim(text);
  } catch (cause) {
    const wanted = type.type === "number" ? "a number" : "JSON, with strings in double quotes";
    throw new Error(`${name} must be ${wanted}.`, { cause });
  }
}

/** @param {Type} type @returns {unknown} */
function example(type = {}) {
  if (type.enum) return type.enum[0];
  if (type.anyOf) return example(type.anyOf[0]);
  switch (type.type) {
    case "string":
      return "";
    case "boolean":
      return false;
    case "integer":
    case "number":
      return type.minimum && type.minimum > 0 ? type.minimum : 0;
    case "array":
      return (type.prefixItems ?? (type.items ? [type.items] : [])).map(example);
    case "object":
      return Object.fromEntries(Object.entries(type.properties ?? {}).map(([key, schema]) => [key, example(schema)]));
    default:
      return null;
  }
}
