// The templates with methods answer as the scripts say that all languages share.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { built, loaded, saved } from "./native.js";
import { NOW, hosted } from "./wire.js";

const url = (path) => new URL(path, import.meta.url);

/** coracle.js itself imports what only the host has. */
const PARTS = ["effects", "endings", "types"].map((name) => `export * from "${url(`../coracle/${name}.js`)}";`).join("");
const SDK = `data:text/javascript,${encodeURIComponent(`${PARTS}export const index = () => globalThis.logIndex;`)}`;

for (const name of ["queue", "lock", "config"]) {
  test(`the template ${name} follows its script`, async (t) => {
    const source = readFileSync(url(`../templates/${name}.js`), "utf8").replace("./coracle.js", SDK);
    const { default: Machine } = await built(source);
    const { faults, machine, apply, fire, query } = hosted(Machine);
    assert.deepEqual(faults, []);
    const timers = new Map();
    let passed = 0n;
    // Time and index are those of `coracle test`.
    t.mock.method(Date, "now", () => 1_700_000_000_000 + Number(passed / 1_000_000n));
    globalThis.logIndex = 0;

    const linesOf = ([[status, text, ...effects]]) => {
      for (const [kind, first, second] of effects) {
        if (kind === "set") assert.ok(!timers.has(second), `${second} is pending twice`);
        if (kind === "set") timers.set(second, first - NOW + passed);
        if (kind === "cancel") timers.delete(first);
      }
      const events = effects.filter(([kind]) => kind === "emit").map(([, topic, data]) => `~ ${topic} ${data}`);
      return [`${"=!?"[status % 128]} ${text}`, ...events];
    };
    const steps = {
      apply: (command) => linesOf(apply(command)),
      query: (text) => [`= ${query(text)}`],
      wait(seconds) {
        passed += BigInt(seconds) * 1_000_000_000n;
        const due = [...timers.keys()].filter((command) => timers.get(command) <= passed);
        return due.flatMap((command) => (timers.delete(command), linesOf(fire(command)).slice(1)));
      },
      restore() {
        const state = saved(Machine, (it) => Object.assign(it, machine));
        assert.doesNotMatch(state, /~#/, "other languages read it as plain JSON");
        assert.deepEqual(loaded(Machine, state), machine);
        return [];
      },
    };

    const script = readFileSync(url(`../../scripts/exact/${name}.txt`), "utf8");
    for (const step of script.trim().split(/\n(?! )/).filter((it) => !/^(#|fill )/.test(it))) {
      const [line, ...expected] = step.split("\n  ");
      const [, verb, rest] = /^(\w+) ?(.*)/.exec(line);
      if (verb !== "restore") globalThis.logIndex++;
      const hasEvents = expected.some((it) => it.startsWith("~"));
      assert.deepEqual(steps[verb](rest).filter((it) => hasEvents || !it.startsWith("~")), expected, line);
    }
  });
}
