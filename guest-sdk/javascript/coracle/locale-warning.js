// Warns during a build about the locale methods whose results changed between the SDKs 0.2.0 and 0.3.0.

/** The case methods changed only for calls that pass a locale. */
const CHANGED_METHOD = /(?<=\.|\[")(?:localeCompare|toLocale(?:Date|Time)?String|toLocale\w+Case(?!\(\)))\b/g;

/** The bundler keeps some comments, each on lines of its own. */
const COMMENT_LINE = /^\s*(?:\/\/|\/\*(?!.*\*\/\s*\S)|\*\s)/;

const SDK_FILE = /^(?:coracle(?:\.js$|[/\\])|<stdin>$)/;

const ACKNOWLEDGEMENT = "coracle: locale results checked";

const MAX_LISTED_USES = 20;

/**
 * Returns the warning for a bundle, if any. Searching the bundle covers packages, and skips code that is not imported.
 * @param {string} bundle
 * @param {import("node:module").SourceMap} map
 * @param {string} mainSource
 * @returns {string | undefined}
 */
export function localeWarning(bundle, map, mainSource) {
  if (mainSource.includes(ACKNOWLEDGEMENT)) return undefined;
  const uses = [...new Set(changedUses(bundle, map))];
  if (uses.length === 0) return undefined;
  // List the last uses, because a bundle has the author's own code after its dependencies.
  const listed = uses.slice(-MAX_LISTED_USES);
  if (uses.length > listed.length) listed.push(`and ${uses.length - listed.length} more`);
  return [
    "warning: the machine uses methods whose results changed in SDK 0.3.0:",
    ...listed.map((use) => `  ${use}`),
    'For example, a date is now 1/5/2027 instead of 01/05/2027, and "ann" now sorts before "Bob". Keys and sorted',
    "lists that an fsm stored with an earlier SDK may no longer match. Check with `coracle upgrade --plan`.",
    `To turn this warning off, add the comment "// ${ACKNOWLEDGEMENT}" to the main file.`,
  ].join("\n");
}

/**
 * @param {string} bundle
 * @param {import("node:module").SourceMap} map
 * @returns {Generator<string>}
 */
function* changedUses(bundle, map) {
  for (const [line, text] of bundle.split("\n").entries()) {
    if (COMMENT_LINE.test(text)) continue;
    for (const match of text.matchAll(CHANGED_METHOD)) {
      const entry = map.findEntry(line, match.index);
      if (!("originalSource" in entry) || SDK_FILE.test(entry.originalSource)) continue;
      yield `${entry.originalSource}:${entry.originalLine + 1}: ${match[0]}`;
    }
  }
}
