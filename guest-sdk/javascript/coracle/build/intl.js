// Adds the data for `Intl` to a bundle, if the machine or one of its packages may use it.

import { patternData } from "./patterns.js";
import { cachedZones } from "./zones.js";

const SDK_FILE = /^(?:coracle(?:\.js$|[/\\])|<stdin>$)/;

const FORMATS_DATES = /\b(?:DateTimeFormat|timeZone)\b|\btoLocale(?:Date|Time)?String\([^)]*,/;
const NAMES_ZONES = /\btimeZone\b/;

/**
 * Returns a statement on one line that defines the data. A plugin that needs data which it lacks fails the call.
 * @param {{ sources: string[], sourcesContent: string[] }} map The source map of the bundle.
 */
export function intlData({ sources, sourcesContent }) {
  const texts = sourcesContent.filter((_, at) => !SDK_FILE.test(sources[at]));
  const mentions = (/** @type {RegExp} */ words) => texts.some((text) => words.test(text));
  if (!mentions(FORMATS_DATES)) return "";
  const data = { patterns: patternData(), zones: mentions(NAMES_ZONES) ? cachedZones() : undefined };
  return `globalThis.coracleIntl = ${JSON.stringify(data)};`;
}
