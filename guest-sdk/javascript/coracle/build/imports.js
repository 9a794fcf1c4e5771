// Rewrites a bundle so that importing its modules has the same effect as in Node.js. Line numbers are preserved.

/** How esbuild ends the `require` of a module that it could not find during the build. */
const MISSING_MODULE = /^ {2}throw Error\('Dynamic require of "' \+ (\w+) /m;

const HOST_IMPORT = /^import [^;]*?"(?:coracle|wasi):[^"]+";$/gm;
const EXPORT = /^export \{\n {2}(\S+)(?: as machine)?\n\};$/m;

/** @param {string} text */
const blank = (text) => text.replace(/[^\n]/g, "");

/**
 * Reports a package that loads one of its files by a computed name. Node.js would find the file, and a package that
 * catches the error would continue without it.
 * @param {string} bundle
 */
export const withStrictRequire = (bundle) =>
  bundle.replace(MISSING_MODULE, (line, name) => `  if (/^\\./.test(${name})) coracleMissingFile(${name});${line}`);

/**
 * Wraps a bundle in a function that each instance runs when it starts, instead of the build.
 * @param {string} bundle
 */
export function deferred(bundle) {
  const imports = (bundle.match(HOST_IMPORT) ?? []).join(" ").replaceAll("\n", " ");
  const [, machine] = EXPORT.exec(bundle) ?? [];
  const body = bundle.replace(HOST_IMPORT, blank).replace(EXPORT, blank);
  return `${imports} globalThis.coracleIsDeferred = true; const coracleLoad = () => { ${body}
    return ${machine};
  };
  let coracleLoaded;
  const coracleCall = (name) => (argument) => (coracleLoaded ??= coracleLoad())[name](argument);
  const coracleNames = ["describe", "init", "apply", "query", "snapshot", "restore"];
  const coracleExports = Object.fromEntries(coracleNames.map((name) => [name, coracleCall(name)]));
  export { coracleExports as machine };
  `;
}
