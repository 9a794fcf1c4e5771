// The order of keys in a JSON text. An object moves keys that are whole numbers to its front, but a Map must not.

/** @import { Place } from "./places.js" */

export class Order {
  /** @param {() => string} text Makes the JSON that places begin in. */
  constructor(text) {
    this.text = text;
    /** @type {any} */
    this.twin = undefined;
  }

  /**
   * The keys of an object as they stand in the text.
   * @param {object} object
   * @param {Place | undefined} place
   */
  keys(object, place) {
    const keys = Object.keys(object);
    if (keys.length < 2 || !/^\d/.test(keys[0])) return keys;
    // With a space at its end no key is a number. Before any other quote a space means nothing, unless that is escaped.
    this.twin ??= JSON.parse(this.text().replaceAll('":', ' ":').replaceAll('\\ ":', '\\":'));
    const steps = [];
    for (; place; place = place.up) if (place.key !== undefined) steps.push(place.key);
    const twin = steps.reduceRight((outer, key) => outer?.[typeof key === "number" || key.endsWith("\\") ? key : `${key} `], this.twin);
    const ordered = Object.keys(twin ?? {}).map((key) => (key.endsWith("\\") ? key : key.slice(0, -1)));
    // Only JSON with space before its colons is left in the order of an object.
    return ordered.length === keys.length && ordered.every((key) => Object.hasOwn(object, key)) ? ordered : keys;
  }
}
