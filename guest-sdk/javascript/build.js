// Makes a component of main.js or main.ts: node build.js CONTRACT.wit OUTPUT.wasm

import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { SourceMap } from "node:module";
import { extname, relative } from "node:path";
import { componentize } from "componentize-qjs";
import { build } from "esbuild";
import { corrected } from "./coracle/build/engine.js";
import { deferred, withStrictRequire } from "./coracle/build/imports.js";
import { intlData } from "./coracle/build/intl.js";
import { OTHER_KIND, SEEDED_ON_IMPORT } from "./coracle/kind.js";
import { explained } from "./coracle/lacks.js";
import { localeWarning } from "./coracle/locale-warning.js";
import { announced, docsOf, revealed, variablesReader, withClassNames, withoutAsyncCycles } from "./coracle/rewrite.js";

const [contract, output] = process.argv.slice(2);

const ENTRY = `
  import "./coracle/web.js";
  import { start } from "./coracle/plugin.js";
  import Machine from "./main";
  import { name, version } from "./package.json";
  export const machine = start(Machine, name, version);
`;

const TABLES = `
  import { clear, count, get, put, remove, scan } from "coracle:fsm/store@0.1.0";
  import { encodeText, getText, scanJson, setText } from "coracle:fsm/rows@0.1.0";
  import { Tables } from "./coracle/tables/tables.js";
  const tables = new Tables({ clear, count, get, put, remove, scan, encodeText, getText, scanJson, setText });
`;

/** A bundle has the words of coracle/table.js only if the machine uses that. To drop its last table, it needs the store too. */
const HAS_TABLES = /a Table must be the first value|\bstatic droppedTables\b/;

const entryWithMethods = (docs, hasTables) => `
  import "./coracle/web.js";
  import { index, time } from "coracle:fsm/environment@0.1.0";
  import { client, declare, due } from "coracle:fsm/methods@0.1.0";
  import { start } from "./coracle/plugin.js";
  import { dispatcher } from "./coracle/dispatch.js";
  import Machine from "./main";
  import { name, version } from "./package.json";
  ${hasTables ? TABLES : "const tables = undefined;"}
  const host = { client, declare, due, index, time };
  export const machine = start(Machine, name, version, (...it) => dispatcher(...it, host, ${JSON.stringify(docs)}, tables));
`;

/** Lets coracle/defaults.js read the bundle's constants. esbuild gives them names that no inner scope hides. */
const EVALUATOR = "globalThis.coracleEvaluate = (coracleSource) => eval(coracleSource); ";

/** Files that are not the author's. */
const NOT_AUTHORS = /^coracle(\.js$|[/\\])|node_modules/;

/** Where the author's lines are in the bundle: line, first column, and the place. The last of a line comes first. */
let places = [];

/** The warning about the last bundle. A build may bundle several times, and warns only once. */
let warning;

try {
  writeFileSync(output, await plugin());
  if (warning) console.error(warning);
} catch (error) {
  // esbuild has already said what is wrong.
  const declarations = /these declarations cannot be used:[^]*?(?=\s*\(end\))/.exec(error.message)?.[0];
  if (!error.errors) console.error(declarations ?? explained(placed(error.message)));
  process.exitCode = 1;
}

/** Whether a machine has methods is certain only once its code runs. By then the imports are fixed, so begin with a guess. */
async function plugin() {
  const main = ["main.ts", "main.js"].find(existsSync);
  const source = main ? readFileSync(main, "utf8") : "";
  const made = async (hasMethods) => {
    const [data, code] = await bundle(hasMethods, source);
    try {
      return await component(data + code, hasMethods);
    } catch (error) {
      if (!error.message.includes(SEEDED_ON_IMPORT)) throw error;
      return component(data + deferred(code), hasMethods);
    }
  };
  const guess = /\bstatic\s+(?:readonly\s+)?(?:commands|queries|timers)\b/.test(source);
  try {
    return await made(guess);
  } catch (error) {
    if (!error.message.includes(OTHER_KIND)) throw error;
    return made(!guess);
  }
}

/** Returns the data that the code needs, and all code of the machine in one text. */
async function bundle(hasMethods, source, hasTables = false) {
  const { outputFiles } = await build({
    stdin: { contents: hasMethods ? entryWithMethods(docsOf(source), hasTables) : ENTRY, resolveDir: "." },
    bundle: true,
    // esbuild's default is "development", in which packages run slow checks and code may take test shortcuts.
    define: { "process.env.NODE_ENV": '"production"' },
    format: "esm",
    logLevel: hasTables ? "error" : "warning",
    outfile: "machine.js",
    plugins: [
      ...(hasMethods ? [] : [{ name: "caller", setup: askTheHost }]),
      { name: "contract", setup: keepImports },
      { name: "classes", setup: announce },
    ],
    sourcemap: "external",
    // The SDK runs what is `async` by itself. And without templates, no text can pass for a line of code.
    supported: { "async-await": false, "async-generator": false, "for-await": false, "template-literal": false },
    target: "es2024",
    write: false,
  });
  const [map, code] = outputFiles.map((file) => file.text);
  if (hasMethods && !hasTables && HAS_TABLES.test(code)) return bundle(hasMethods, source, true);
  const payload = JSON.parse(map);
  const sourceMap = new SourceMap(payload);
  places = placesOf(code, sourceMap);
  warning = localeWarning(code, sourceMap, source);
  const lines = new Set(places.map(([line]) => line));
  const isAuthors = (line) => lines.has(line);
  const originalName = (line, column) => sourceMap.findEntry(line, column).name;
  const rewritten = withoutAsyncCycles(withClassNames(revealed(code, isAuthors), isAuthors, originalName));
  const reader = hasTables ? variablesReader(code, isAuthors) : "";
  const table = `globalThis.coraclePlaces = ${JSON.stringify(JSON.stringify(places))};`;
  return [intlData(payload), `${EVALUATOR}${withStrictRequire(rewritten)}${reader}\n${table}\n`];
}

/** What the host gives stays an import, and only if it is used: who imports `caller` gets commands one by one. */
function keepImports({ onResolve }) {
  onResolve({ filter: /^(coracle|wasi):/ }, ({ path }) => ({ path, external: true, sideEffects: false }));
}

/** A machine with one `apply` needs the interface `caller`. One with methods asks by position, and keeps its batches. */
function askTheHost({ onResolve }) {
  onResolve({ filter: /^\.\/coracle\/caller\.js$/ }, () => ({ path: "coracle:fsm/caller@0.1.0", external: true, sideEffects: false }));
}

/** Lets each of the author's files tell the SDK its classes. */
function announce({ onLoad }) {
  onLoad({ filter: /\.[cm]?[jt]s$/ }, ({ path }) => {
    const file = relative(".", path).replaceAll("\\", "/");
    if (NOT_AUTHORS.test(file)) return undefined;
    return { contents: announced(readFileSync(path, "utf8"), file), loader: extname(path).endsWith("ts") ? "ts" : "js" };
  });
}

function placesOf(code, map) {
  const found = [];
  code.split("\n").forEach((text, index) => {
    for (let column = text.length; column >= 0; ) {
      const entry = map.findEntry(index, column);
      if (entry.generatedLine !== index || NOT_AUTHORS.test(entry.originalSource)) return;
      found.push([index + 1, entry.generatedColumn + 1, `${entry.originalSource}:${entry.originalLine + 1}`]);
      column = entry.generatedColumn - 1;
    }
  });
  return found.filter(([line, , place], i) => found[i + 1]?.[0] !== line || found[i + 1][2] !== place);
}

/** The message of an error that the machine has thrown while it was built, with places in the author's files. */
function placed(message) {
  return message.replace(/[^\s(]+:(\d+):(\d+)/g, (unknown, line, column) => {
    return places.find(([at, from]) => at === Number(line) && from <= Number(column))?.[2] ?? unknown;
  });
}

async function component(code, hasMethods) {
  let wit = readFileSync(contract, "utf8");
  if (!code.includes("coracle:fsm/caller")) wit = wit.replace("import caller;", "");
  // Who imports this runs only on newer nodes.
  if (!hasMethods) wit = wit.replace("import methods;", "");
  if (!code.includes("coracle:fsm/store")) wit = wit.replace("import store;", "").replace("import rows;", "");
  // A bug ends a call by `exit`. An exception would do so too, but not without many words about the inside of QuickJS.
  wit = wit.replace("world plugin {", "world plugin {\n  import wasi:cli/exit@0.2.12;");
  wit += "package wasi:cli@0.2.12 { interface exit { exit: func(status: result); } }";
  const witPath = `${output}.wit`;
  writeFileSync(witPath, wit);
  try {
    // The engine would collect cycles in whichever command comes, whatever fuel that has. coracle/collector.js chooses.
    const made = await componentize({ witPath, jsSource: code, sync: true, disableGc: true });
    // `coracle build` computes the source digest from this file, which must cover everything that the engine is given.
    writeFileSync(`${output}.inputs`, JSON.stringify([wit, code]));
    return corrected(Buffer.from(made.component));
  } finally {
    rmSync(witPath);
  }
}
