// What the SDK gives QuickJS, beside what Node.js has of it.

import assert from "node:assert/strict";
import { test } from "node:test";
import { explained } from "../coracle/lacks.js";
import { structuredClone as clone } from "../coracle/web/clone.js";
import { LOCALE_METHODS } from "../coracle/web/locale.js";
import { URLSearchParams as Params } from "../coracle/web/search.js";
import { TextDecoder as Decoder, TextEncoder as Encoder } from "../coracle/web/text.js";
import { URL as Address } from "../coracle/web/url.js";
import { loaded, saved } from "./native.js";

let seed = 1;
const below = (count) => (seed = (seed * 48_271) % 2_147_483_647) % count;
const pick = (list) => list[below(list.length)];
const some = (list, most) => Array.from({ length: below(most + 1) }, () => pick(list));

/** The result of a call, or the name of its error. */
function outcome(call) {
  try {
    return call();
  } catch (error) {
    return error.name;
  }
}

const ours = (value, method, ...given) => LOCALE_METHODS.get(Object.getPrototypeOf(value))[method].call(value, ...given);

test("a clone has the types, the sharing and the cycles of its original", () => {
  const buffer = Uint8Array.of(1, 2, 3, 4).buffer;
  const instance = new (class { kept = 1; #lost = 2; get both() { return this.kept + this.#lost; } })();
  const value = [new Date(5), /a/gi, 1n, -0, Object("a"), new RangeError("no", { cause: [1] }), new Uint16Array(buffer, 2), new DataView(buffer)];
  value.push(instance, JSON.parse('{"__proto__":1}'), Object.assign(new Array(3), { 1: 1, extra: 2 }), new Map([[value, new Set([value])]]));
  const copy = clone(value);
  assert.deepEqual(copy, structuredClone(value));
  assert.ok(copy[6].buffer === copy[7].buffer && copy[6].buffer !== buffer && copy.at(-1).get(copy).has(copy));
  for (const part of [() => 1, Symbol(), new WeakMap(), Promise.resolve()]) assert.throws(() => clone({ part }), { name: "DataCloneError" });

  let [chain, length] = [null, 0];
  for (let left = 50_000; left > 0; left--) chain = { chain };
  for (let at = clone(chain); at; at = at.chain) length++;
  assert.equal(length, 50_000);
});

test("bytes are decoded as in Node.js, wherever they are cut", () => {
  const bytes = [0, 0x41, 0x80, 0x90, 0xa0, 0xbb, 0xbf, 0xc0, 0xc3, 0xd8, 0xdc, 0xe0, 0xed, 0xef, 0xf0, 0xf4, 0xfe, 0xff];
  for (let round = 0; round < 5000; round++) {
    const [label, options] = [pick(["utf-8", "utf-8", "UTF-16", "utf-16be"]), { fatal: !below(4), ignoreBOM: !below(4) }];
    const input = Uint8Array.from([...pick([[], [0xef, 0xbb, 0xbf], [0xff, 0xfe]]), ...some(bytes, 6)]);
    const [cut, decoder] = [below(input.length + 1), new Decoder(label, options)];
    const found = outcome(() => decoder.decode(input.subarray(0, cut), { stream: true }) + decoder.decode(input.subarray(cut)));
    assert.equal(found, outcome(() => new TextDecoder(label, options).decode(input)), `${label} ${input} at ${cut}`);
  }
  assert.equal(new Decoder("latin1").decode(Uint8Array.of(0x80, 0xe9).buffer), "\u20ac\xe9");
  assert.throws(() => new Decoder("shift_jis"), /cannot decode shift_jis; supported encodings: utf-8/);
});

test("text is encoded as far as it fits, and half a pair is replaced", () => {
  const text = "a\xe9\u{1f600}\ud83d!";
  assert.deepEqual(new Encoder().encode(text), new TextEncoder().encode(text));
  for (let room = 0; room < 13; room++) {
    const into = (encoder, bytes = new Uint8Array(room)) => [encoder.encodeInto(text, bytes), bytes];
    assert.deepEqual(into(new Encoder()), into(new TextEncoder()));
  }
});

const PARTS = ["href", "origin", "protocol", "username", "password", "host", "hostname", "port", "pathname", "search", "hash"];
const partsOf = (url) => [...PARTS.map((part) => url[part]), [...url.searchParams]];

const HOSTS = ["Example.COM", "b\xfccher.example", "\u4f8b\u3048.\u30c6\u30b9\u30c8", "fa\xdf.de", "0x7f.1", "1.2.3.256", "017.0.0.1.", "a%41", "a b", "a.09"];
HOSTS.push("[::1]", "[1:0:0:2:0:0:0:3]", "[::ffff:1.2.3.4]", "[1::2::3]", "[A:B:C:D:E:F:0:1]", "", "localhost");
const STEPS = ["/a", "/b c", "/..", "/.", "/%2E%2e", "/", "/\xe9\ud83d", "/{x}", "\\d", "/%zz"];
const ENDS = ["", "", "?", "?a=1&b=%FF+'c'&a", "#", "#a b`", "?q#\u{1f600}"];

test("a URL is read and changed as in Node.js", () => {
  const bases = [undefined, "https://u:p@base.example:8/x/y?z#w", "file:///C:/x/y", "app://h/x/y"];
  for (let round = 0; round < 5000; round++) {
    const authority = pick(["", "", "ann@", "a:b:c@d@"]) + pick(HOSTS) + pick(["", "", ":80", ":0443", ":", ":70000", ":x"]);
    const start = pick(["", "", "x", `//${authority}`, ...["http", " HTTPS", "ws", "file", "app"].map((it) => `${it}://${authority}`)]);
    // Releases of Node.js differ on dots at the end of a path that is not special.
    const [text, base] = [`${start}${some(STEPS, 3).join("")}${pick(["/z", "/z\n"])}${pick(ENDS)}`, pick(bases)];
    assert.deepEqual(outcome(() => partsOf(new Address(text, base))), outcome(() => partsOf(new URL(text, base))), `${text} from ${base}`);
  }
  for (const text of ["mailto:Ann@example.com?subject=\xe9", "data:text/plain,a b", "blob:https://a.example/1", "http:a", "app:/a", "?q", "#f", ""]) {
    for (const base of bases) assert.deepEqual(outcome(() => partsOf(new Address(text, base))), outcome(() => partsOf(new URL(text, base))), text);
  }
  for (const part of PARTS.filter((it) => it !== "origin")) {
    for (const value of ["", "http", "a b", "8080", "443", "7.example:81", "/a/../b?c", "?a=1", "#x", "ws://other/?k=v"]) {
      // Node.js 20 drops the port for some texts that are none.
      if (part === "port" && /^\D/.test(value)) continue;
      const changed = (url) => outcome(() => (url.searchParams.has("z"), (url[part] = value), partsOf(url)));
      assert.deepEqual(changed(new Address(bases[1])), changed(new URL(bases[1])), `${part} = ${value}`);
    }
  }
  assert.deepEqual([Address.canParse("a"), Address.parse("a"), JSON.stringify(Address.parse("a", "ws://b"))], [false, null, '"ws://b/a"']);
});

test("search parameters change their URL as in Node.js", () => {
  const [mine, theirs] = [new Address("http://a/?b=1"), new URL("http://a/?b=1")];
  for (let round = 0; round < 500; round++) {
    const method = pick(["append", "append", "set", "delete", "get", "getAll", "has", "sort"]);
    const given = [pick(["b", "a b", "\xe9&", "\ud83d"]), pick([1, "", "x=y+~*"])];
    const after = ({ searchParams: params }) => [params[method](...given), params.size, [...params.keys()], [...params.values()]];
    assert.deepEqual([after(mine), mine.href], [after(theirs), theirs.href]);
  }
  for (const given of ["?a=1&&b", { a: 1 }, new Map([["a", "b"]]), [["a"]], undefined]) {
    assert.equal(outcome(() => `${new Params(given)}`), outcome(() => `${new URLSearchParams(given)}`));
  }
});

test("a state keeps URLs", () => {
  class Links {
    all = [];
  }
  const text = saved(Links, ({ all }) => all.push(new URL("http://a/b"), new URLSearchParams("c=d")));
  const [url, params] = loaded(Links, text).all;
  assert.deepEqual([url.pathname, params.get("c")], ["/b", "d"]);
});

test("texts are sorted as in Node.js", () => {
  const letters = [..."aAbeEiIosSzZ019 _-.,'&+$\u20ac\xe9\xc9\xe8\xea\xe4\xc5\xe7\xf1\xf8\xf6\xdf\xe6\u0153\u0142\u0161\u0131\u0130\u0105\u1ec7"];
  for (let round = 0; round < 20_000; round++) {
    const shared = some(letters, 2).join("");
    const [a, b] = [0, 1].map(() => shared + some(pick([letters, letters.slice(-20), ["a", "A", "\xe4", "0", "1"]]), 3).join(""));
    const options = { numeric: !below(3), sensitivity: pick(["base", "accent", "variant"]), caseFirst: pick(["false", "false", "upper"]) };
    assert.equal(ours(a, "localeCompare", b, "en", options), a.localeCompare(b, "en", options), `${a} ${b} ${JSON.stringify(options)}`);
  }
  assert.deepEqual(["Bob", "\u{1f600}", "\xc9ve", "ann", "Zoe"].sort((a, b) => ours(a, "localeCompare", b)), ["ann", "Bob", "\xc9ve", "Zoe", "\u{1f600}"]);
});

test("numbers and dates are written as in en-US and UTC", () => {
  const digits = [{}, { minimumFractionDigits: 2, maximumFractionDigits: 2 }, { maximumFractionDigits: 0, useGrouping: false }];
  for (const number of [0, -0, 1.005, -1234567.8915, 999.9996, 1e21, 5e-7, NaN, -Infinity, 12345678901234567890n]) {
    for (const options of digits) assert.equal(ours(number, "toLocaleString", undefined, options), number.toLocaleString("en-US", options));
  }
  for (const date of [0, 1_800_000_000_000, 43_200_000, NaN].map((time) => new Date(time))) {
    for (const method of ["toLocaleString", "toLocaleDateString", "toLocaleTimeString"]) {
      assert.equal(ours(date, method, "en-US"), date[method]("en-US", { timeZone: "UTC" }).replace("\u202f", " "));
    }
  }
});

test("what cannot be honoured is an error that names it", () => {
  for (const [words, ...call] of [
    ["time zone Europe/Oslo", new Date(0), "toLocaleString", "en-US", { timeZone: "Europe/Oslo" }],
    ["options that the build could not see", new Date(0), "toLocaleDateString", undefined, { month: "long" }],
    ["locale en-GB", new Date(0), "toLocaleTimeString", ["en-GB"]],
    ["locale de-DE", 1.5, "toLocaleString", "de-DE"],
    ['style: "currency"', 1n, "toLocaleString", "en", { style: "currency", currency: "EUR" }],
    ["locale sv", "\xe4", "localeCompare", "z", "sv"],
    ["locale de-u-co-phonebk", "\xe4", "localeCompare", "z", "de-u-co-phonebk"],
    ['character "\u044f"', "\u044f", "localeCompare", "z", "en"],
    ["locale tr", "i", "toLocaleUpperCase", "tr"],
  ]) {
    assert.throws(() => ours(...call), (error) => error instanceof RangeError && error.message.includes(words));
  }
  assert.match(explained("ReferenceError: Temporal is not defined"), /a package such as luxon/);
  assert.equal(explained("totl is not defined"), "totl is not defined");
});
