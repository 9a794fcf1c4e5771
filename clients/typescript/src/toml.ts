// Parses the subset of TOML used in contexts.toml: tables, strings and arrays of strings.

const TOKEN =
  /[ \t\r\n]+|#.*|"""\r?\n?((?:[^\\]|\\[^])*?)"""|'''\r?\n?([^]*?)'''|"((?:[^"\\\n]|\\.)*)"|'([^'\n]*)'|([\w-]+)|([[\].=,])/y;
const ESCAPE = /\\(?:u([\da-fA-F]{4})|U(00[01][\da-fA-F]{5})|\s+|(.))/g;
const ESCAPED: Record<string, string> = { b: "\b", t: "\t", n: "\n", f: "\f", r: "\r" };

interface Token {
  kind: string;
  text: string;
  at: number;
}

function unescaped(text: string): string {
  return text.replace(ESCAPE, (_, short?: string, long?: string, letter = "") => {
    const digits = short ?? long;
    return digits ? String.fromCodePoint(parseInt(digits, 16)) : (ESCAPED[letter] ?? letter);
  });
}

/** Returns the values keyed by path, with path segments joined by newlines. A string becomes a one-item array. */
export function readToml(text: string): Map<string, string[]> {
  // The error omits the line's text, because the file contains access tokens.
  const syntaxError = (at: number) =>
    new SyntaxError(`line ${text.slice(0, at).split("\n").length}: expected a table, a string or a list of strings`);
  const tokens: Token[] = [];
  for (let at = 0; at < text.length; at = TOKEN.lastIndex) {
    TOKEN.lastIndex = at;
    const found = TOKEN.exec(text);
    if (!found) throw syntaxError(at);
    const [basic, literal] = [found[1] ?? found[3], found[2] ?? found[4]];
    if (basic !== undefined) tokens.push({ kind: "string", text: unescaped(basic), at });
    else if (literal !== undefined) tokens.push({ kind: "string", text: literal, at });
    else if (found[5]) tokens.push({ kind: "word", text: found[5], at });
    else if (found[6]) tokens.push({ kind: found[6], text: "", at });
  }
  let next = 0;
  const take = (kind: string) => (tokens[next]?.kind === kind ? tokens[next++] : undefined);
  const expect = (kind: string) => {
    const token = take(kind);
    if (!token) throw syntaxError(tokens[next]?.at ?? text.length);
    return token.text;
  };
  const path = () => {
    const parts = [];
    do parts.push(take("word")?.text ?? expect("string"));
    while (take("."));
    return parts;
  };
  const values = new Map<string, string[]>();
  let table: string[] = [];
  while (next < tokens.length) {
    if (take("[")) {
      table = path();
      expect("]");
      continue;
    }
    const value: string[] = [];
    values.set([...table, ...path()].join("\n"), value);
    expect("=");
    if (!take("[")) value.push(expect("string"));
    else {
      while (!take("]")) {
        value.push(expect("string"));
        take(",");
      }
    }
  }
  return values;
}
