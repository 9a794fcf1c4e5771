// Instruments the author's code at build time, so that snapshots can name classes and access private fields. Line
// numbers are preserved for stack traces.

const DECLARATION =
  /(?:^|[;}])[ \t]*(?:export\s+)?(?:default\s+)?(?:abstract\s+|async\s+)?(?:class|function\*?|const|let|var)\s+([\p{ID_Start}_$][\p{ID_Continue}$]*)/gmu;

/** @param {string} name */
function isVariable(name) {
  try {
    new Function(`"use strict"; async () => { let ${name}; }`);
    return true;
  } catch {
    return false;
  }
}

/** @type {(name: string) => string} An expression that reads a variable which may not exist. */
const valueOf = (name) => `typeof ${name} === "undefined" ? void 0 : ${name}`;

/**
 * Appends code that registers a file's top-level declarations. Matches from inner scopes are harmless.
 * @param {string} source
 * @param {string} file
 */
export function announced(source, file) {
  const names = [...new Set(Array.from(source.matchAll(DECLARATION), ([, name]) => name))].filter(isVariable);
  const values = names.map((name) => `[${JSON.stringify(name)}]: ${valueOf(name)}`);
  return names.length > 0
    ? `${source}\n;coracleBuild.found(${JSON.stringify(file)}, { ${values.join(", ")} });\n`
    : source;
}

/**
 * Returns the doc comments of the methods of a file's default class, up to their first tag.
 * @param {string} source
 * @returns {Record<string, string>}
 */
export function docsOf(source) {
  const name = /^export default (?!class\b)(\w+)/m.exec(source)?.[1];
  const head = name ? `(?:export )?class ${name}` : "export default class";
  const body = new RegExp(`^${head}\\b[^]*?^\\}`, "m").exec(source)?.[0] ?? "";
  const comments = body.matchAll(/\/\*\*((?:(?!\*\/)[^])*)\*\/\s*(?:public\s+)?(?:async\s+)?(\w+)\s*\(/g);
  /** @type {(comment: string) => string} */
  const text = (comment) =>
    comment
      .replace(/\s*\n\s*\*?\s*/g, " ")
      .split(/(?:^|\s)@\w/)[0]
      .trim();
  return Object.fromEntries(Array.from(comments, ([, comment, method]) => [method, text(comment)]));
}

/** Matches a top-level class as esbuild prints it. */
const CLASS = /^((?:var \S+ = )?class\b.*\{)\n((?:(?: .*)?\n)*?)(?=\})/gm;
const PRIVATE = /^ {2}(?:async |get |set |\*)*#/m;
const FIELD = /^( {2}(?!static )(?:[^\s(=]+|"[^"]*"|\[.*?\]) = )(.*)/gm;
const ARROW = /^(?:async )?\([^()]*\) =>|^function\b/;
const CONSTRUCTOR = /^ {2}constructor\(((?:.*\n)*?.*?)\) \{\n((?:.*\n)*?) {2}\}$/m;

/** A field, or a statement of a constructor, that creates a table. Its last line has the indentation of its first. */
const TABLE = /^( {2}| {4}(?=this\.))(?:this\.)?([\w$\\]+ = new Table\d*\((?:.*;|(?:.*\n)+?\1\S.*;))$/gm;

/**
 * Returns a method on one line that creates only the tables of a class, for a machine whose constructor needs settings.
 * @param {string} body
 */
function tablesMethod(body) {
  const statements = Array.from(body.matchAll(TABLE), ([, , code]) => `this.${code.replace(/\n *(\/\/.*)?/g, " ")}`);
  return statements.length > 0 ? ` static coracleTables() { ${statements.join(" ")} }` : "";
}

/**
 * Instruments the classes that have private members or arrow function fields. Only code inside a class can access
 * private fields, and only the constructor can create either kind of field. Each such class therefore gets accessors,
 * and a constructor mode that skips all other initialization.
 * @param {string} bundle
 * @param {(line: number) => boolean} isAuthors
 */
export function revealed(bundle, isAuthors) {
  let [line, counted] = [1, 0];
  return bundle.replace(CLASS, (whole, /** @type {string} */ head, /** @type {string} */ body, at) => {
    line += bundle.slice(counted, at).split("\n").length - 1;
    counted = at;
    const hasArrow = [...body.matchAll(FIELD)].some(([, , first]) => ARROW.test(first));
    if (!isAuthors(line)) return whole;
    const opening = head + tablesMethod(body);
    if (!hasArrow && !PRIVATE.test(body)) return `${opening}\n${body}`;

    const privates = Array.from(body.matchAll(/^ {2}(#[^\s(;]+)(?:;| = )/gm), ([, name]) => {
      return `"${name}": { get: (it) => it.${name}, set: (it, value) => { it.${name} = value; } }`;
    });
    const leave = `if (coracleBuild.isBlank) { ${/ extends /.test(head) ? "super(); " : ""}return; }`;
    const blank = body
      .replace(FIELD, (all, name, first) =>
        ARROW.test(first) ? all : `${name}coracleBuild.isBlank ? void 0 : ${first}`,
      )
      // Default values and destructuring also run code, so the parameters move into an inner function.
      .replace(CONSTRUCTOR, (_, parameters, code) => {
        const original = `(${parameters}) => {\n${code}  }`;
        return `  constructor(...coracleGiven) { ${leave} return (${original})(...coracleGiven); }`;
      });
    return `${opening} static { coracleBuild.reveal(this, { ${privates.join(", ")} }); }\n${blank}`;
  });
}

/** The first line of a top-level class in a bundle, with its variable and its own name, if it has one. */
const CLASS_HEAD = /^var (\S+) = class (?:(?!extends )([^\s{]+) )?.*[{}]$/;

/**
 * Restores the `name` of the author's classes. esbuild renames `Paid` to `_Paid` if the class refers to itself, and to
 * `Paid2` if another file has that name. Its option `keepNames` would cost fuel for every closure.
 * @param {string} bundle
 * @param {(line: number) => boolean} isAuthors
 * @param {(line: number, column: number) => string | undefined} originalName Takes a zero-based position.
 */
export function withClassNames(bundle, isAuthors, originalName) {
  const lines = bundle.split("\n").map((text, index) => {
    const [head, variable, actual = variable] = CLASS_HEAD.exec(text) ?? [];
    if (!head || !isAuthors(index + 1)) return text;
    // An open parenthesis or a second class means that the `extends` clause continues on the next line.
    if (text.split("(").length !== text.split(")").length || / extends class /.test(text)) return text;
    const name = originalName(index, "var ".length) ?? variable;
    if (actual === name || (actual !== variable && !actual.startsWith(`_${name}`))) return text;
    return `${text} static { coracleBuild.rename(this, "${actual}", "${name}"); }`;
  });
  return lines.join("\n");
}

/** Matches a top-level `var` statement as esbuild prints it, without the keyword. */
const VAR = /(?<=^var ).*(?:\n[ \])}].*)*/gm;

/** Matches the name of a top-level function as esbuild prints it. */
const FUNCTION = /(?<=^(?:async )?function\*? )[^\s(]+(?=\()/g;

/** Matches the characters of a name, in which esbuild escapes everything but ASCII. */
const WORD = /(?:\\u\{\w+\}|[\w$\\])+/g;

/**
 * Returns the names that a `var` statement declares. The engine parses the destructuring patterns: a word is declared
 * if `let` cannot declare it a second time.
 * @param {string} statement
 */
function namesDeclaredBy(statement) {
  for (const { index } of statement.matchAll(/ =|;/g)) {
    const declaration = `${statement.slice(0, index)} = 0`;
    if (!isVariable(declaration)) continue;
    return (declaration.match(WORD) ?? []).filter((word) => isVariable(word) && !isVariable(`${word}, ${declaration}`));
  }
  return [];
}

/**
 * Returns a statement that lets the SDK read the author's top-level variables and functions.
 * @param {string} bundle
 * @param {(line: number) => boolean} isAuthors
 */
export function variablesReader(bundle, isAuthors) {
  const lines = bundle.split("\n").map((text, index) => (isAuthors(index + 1) ? text : text.replace(/^var /, "")));
  const names = (lines.join("\n").match(VAR) ?? []).flatMap(namesDeclaredBy);
  const functions = lines.flatMap((text, index) => (isAuthors(index + 1) && text.match(FUNCTION)) || []);
  // A line of a template literal can look like a declaration.
  const values = [...names, ...functions.filter(isVariable)].map(valueOf);
  return `coracleBuild.variables(() => [${values.join(", ")}]);`;
}

/** Patches esbuild's `async` helper so that calls create no reference cycles. @param {string} bundle */
export function withoutAsyncCycles(bundle) {
  const header = "var __async = (__this, __arguments, generator) => {";
  return bundle.replace(header, `${header} return Promise.run(__this, __arguments, generator);`);
}
