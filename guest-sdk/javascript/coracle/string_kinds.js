// Records which strings of a snapshot are text and which are the base64 of bytes, because their JSON is the same. The
// record is trailing whitespace (docs/reference/state-form.md), because released SDKs reject other additions.

import { Misfit, fromBase64 } from "./bare.js";
import { LOCKS, ROW_PART } from "./narrow.js";
import { OTHERS } from "./types.js";

/** @import { Layout, Root } from "./classes.js" */
/** @import { Type } from "./types.js" */
/** @typedef {"text" | "bytes" | "parts"} Kind "parts" means that the places below have their own marks. */
/** @typedef {[step: string, type: Type | undefined]} Part */

/** The mark for `text *`, which is the whole record of a machine without bytes. */
const ALL_TEXT = "\t\t    \t\t\t\t\t \t\t\t\t\t \t\t  \t\t\t\t    \t \r";

/** @type {Kind[]} */
const KINDS = ["text", "bytes", "parts"];

const REMEDY = "Restore its declaration, or convert it in `static formerFields`";
export const SAVED_AS_BYTES = `it was saved as bytes, but would now be read as text. ${REMEDY}`;

/** @type {(kind: Kind, path: string) => string} */
function mark(kind, path) {
  let crc = -1;
  for (const letter of unescape(encodeURIComponent(`${kind} ${path}`.toWellFormed()))) {
    crc ^= letter.charCodeAt(0);
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (0xedb88320 & -(crc & 1));
  }
  return `${(~crc >>> 0).toString(2).padStart(32, "0").replaceAll("0", " ").replaceAll("1", "\t")}\r`;
}

/** @type {(type: Type) => Part[]} */
function partsOf({ kind, key, item, fields, isOpen }) {
  /** @type {Part[]} */
  const parts = Array.from(fields ?? [], ([name, field]) => [`.${name}`, field.type]);
  if (kind === "map") parts.push(["{}", key]);
  if (isOpen || kind === "list" || kind === "set" || kind === "map") parts.push(["[]", item]);
  return parts;
}

/** @type {(type: Type | undefined, test: (type: Type) => boolean) => boolean} */
const contains = (type, test) => !!type && (test(type) || partsOf(type).some(([, part]) => contains(part, test)));

/** @param {Type} type */
const isBytes = (type) => type.declared === Uint8Array;

/** An instance of a declared class has no tag, and its class may declare bytes. @param {Type} type */
const mayHideBytes = (type) => isBytes(type) || (type.kind === "class" && !type.isTagged);

/** @type {(path: string, parts: Part[]) => string} */
function marksOf(path, parts) {
  const marks = parts.map(([step, type]) => {
    if (!type || !contains(type, mayHideBytes)) return mark("text", path + step);
    return isBytes(type) && !type.isTagged ? mark("bytes", path + step) : marksOf(path + step, partsOf(type));
  });
  return mark("parts", path) + marks.join("");
}

/** @type {(owner: Root | Layout, layout: Layout, names: string[]) => Part[]} */
function fieldsOf(owner, layout, names) {
  const all = [...new Set([...names, ...layout.types.keys()])].filter((name) => name !== OTHERS);
  return [
    ...all.map((name) => /** @type {Part} */ ([`.${name}`, owner.typeOf(name)])),
    ["[]", layout.types.get(OTHERS)],
  ];
}

/** Returns the end of the snapshot from which another build restores the machine. @param {Root} root */
export function stringMarks(root) {
  const { classes } = root;
  const names = [...root.first.keys()].filter((name) => !root.unsaved.has(name));
  /** @type {[string, Part[]][]} */
  const owners = [["", fieldsOf(root, root.layout, names)]];
  for (const Class of /** @type {Iterable<any>} */ (classes.names.keys())) {
    // Other layouts exist only once they were needed, which must not affect the snapshot.
    const hasLayout = classes.initial.has(Class.prototype) || (typeof Class === "function" && Class.fieldTypes);
    if (!hasLayout || Class === root.layout.Class) continue;
    const layout = classes.layout(Class);
    owners.push([layout.name, fieldsOf(layout, layout, [...layout.guesses.keys()])]);
  }
  const hasBytes = owners.some(([, parts]) => parts.some(([, type]) => contains(type, isBytes)));
  return hasBytes ? owners.map(([path, parts]) => marksOf(path, parts)).join("") : ALL_TEXT;
}

/** Converts a value for a place that is now declared as bytes, but was saved as text. @param {unknown} bare */
function refuseText(bare) {
  const bytes = fromBase64(bare);
  if (bare === "") return bytes;
  throw new Misfit(`it was saved as text, but would now be read as bytes. ${REMEDY}`, true);
}

/** Compares the marks of a snapshot with the types of this build. */
export class SavedKinds {
  /** @type {Map<string, Kind | undefined>} */
  #kinds = new Map();
  /** @type {Map<string, Type | undefined>} */
  #types = new Map();

  /** @param {string} record @param {boolean} hasTags */
  constructor(record, hasTags) {
    this.marks = new Set(record.match(/[ \t]{32}\r/g));
    this.isAllText = record === ALL_TEXT;
    this.hasTags = hasTags;
  }

  /**
   * Returns the type with which to read a saved field. The type rejects saved text in the place of bytes.
   * @param {string} owner The name of the class, or "" for the machine.
   * @param {string} name
   * @param {Type | undefined} type
   */
  guarded(owner, name, type) {
    if (!type) return type;
    const field = `${owner}.${name}`;
    if (!this.#types.has(field)) this.#types.set(field, this.#guard(type, this.#member(owner, name), this.isAllText));
    return this.#types.get(field);
  }

  /**
   * Returns whether a saved field has bytes that its type would read as text.
   * @type {(owner: string, name: string, type: Type | undefined, raw: unknown) => boolean}
   */
  losesBytes(owner, name, type, raw) {
    return !this.isAllText && this.#loses(raw, type, this.#member(owner, name));
  }

  /** In a union of another language, a place may have both kinds, which count as "parts". @param {string} path */
  #kind(path) {
    if (!this.#kinds.has(path) && !this.isAllText) {
      const found = KINDS.filter((kind) => this.marks.has(mark(kind, path)));
      this.#kinds.set(path, found.length > 1 ? "parts" : found[0]);
    }
    return this.#kinds.get(path);
  }

  /** Returns the path of a member that was saved as a field or an item. @param {string} path @param {string} key */
  #member(path, key) {
    const isItem = this.#kind(`${path}{}`) || (this.#kind(`${path}[]`) && !this.#kind(`${path}.${key}`));
    return isItem ? `${path}[]` : `${path}.${key}`;
  }

  /** @type {(type: Type | undefined, path: string, isWithinText: boolean) => Type | undefined} */
  #guard(type, path, isWithinText) {
    if (!type || !contains(type, isBytes)) return type;
    const kind = this.#kind(path);
    const isText = kind ? kind === "text" : isWithinText;
    if (isBytes(type)) return isText ? { ...type, convert: refuseText } : type;
    const fields = type.fields && new Map(type.fields);
    for (const [name, field] of type.fields ?? []) {
      fields?.set(name, { ...field, type: this.#guard(field.type, this.#member(path, name), isText) });
    }
    const [key, item] = [this.#guard(type.key, `${path}{}`, isText), this.#guard(type.item, `${path}[]`, isText)];
    return { ...type, key, item, fields };
  }

  /** @type {(raw: any, type: Type | undefined, path: string) => boolean} */
  #loses(raw, type, path) {
    // The fields of an instance are checked when it is read, and a `load` hook is the author's own conversion.
    if (!raw || type?.kind === "class" || (type && isBytes(type))) return false;
    if (typeof raw === "string") return this.#kind(path) === "bytes";
    if (typeof raw !== "object" || this.#kind(path) !== "parts") return false;
    const items = `${path}[]`;
    if (Array.isArray(raw)) return raw.some((item) => this.#loses(item, type?.item, items));
    return Object.keys(raw).some((key) => {
      const part = raw[key];
      if (!this.hasTags || !/^~#(?!:)/.test(key)) {
        const field = type?.fields?.get(key);
        return this.#loses(part, field ? field.type : type?.item, this.#member(path, key));
      }
      if (!Array.isArray(part)) return false;
      if (key === "~#map") {
        return part.some(
          (pair) => this.#loses(pair?.[0], type?.key, `${path}{}`) || this.#loses(pair?.[1], type?.item, items),
        );
      }
      const isLock = key === "~#as" && (part[0] === ROW_PART || LOCKS.some(([name]) => name === part[0]));
      return isLock ? this.#loses(part[1], type, path) : key === "~#tuple" && this.#loses(part, type, path);
    });
  }
}
