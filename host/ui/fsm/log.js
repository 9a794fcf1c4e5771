// The entries of an fsm's log, from the newest back.

/** @import { Entry } from "../core/model.js" */
import { get, path } from "../core/api.js";
import { h } from "../core/dom.js";
import { NONE, bytes, whole } from "../core/format.js";
import { refresh } from "../core/poll.js";
import { card, time } from "../parts/blocks.js";
import { live } from "../parts/live.js";
import { PAGE_ROWS, table } from "../parts/table.js";

/** @param {AbortSignal} signal @param {string} fsm */
export function logTab(signal, fsm) {
  /** Zero follows the end of the log. */
  let before = 0;
  /** @param {string} label @param {boolean} disabled @param {number} index */
  const turn = (label, disabled, index) => {
    const onclick = () => {
      before = index;
      refresh();
    };
    return h("button", { disabled, onclick }, label);
  };
  /** @returns {Promise<{first: number, last: number, entries: Entry[]}>} */
  const load = () => get(path`/v1/fsms/${fsm}/log?limit=${PAGE_ROWS}` + (before ? `&before=${before}` : ""), signal);
  return live(signal, load, ({ first, last, entries }) => {
    const oldest = entries[0]?.index ?? first;
    const list = table(
      entries.toReversed(),
      [
        ["Index", (it) => it.index],
        ["Term", (it) => it.term],
        ["Time", (it) => (it.time_ms ? time(it.time_ms) : NONE)],
        ["Entry", content, "text"],
      ],
      "These entries have been compacted into a snapshot.",
    );
    const kept = first <= last && h("small", "", `${first} to ${last} are retained`);
    return card(
      "Entries",
      list,
      h("div", "row pager", kept, turn("Newest", !before, 0), turn("Older", oldest <= first, oldest)),
    );
  });
}

/** @param {Entry} entry */
function content({ text, count, commands }) {
  const lines = commands.map((it) => {
    const cut = new TextEncoder().encode(it.command).length < it.bytes;
    return h(
      "div",
      "",
      it.command,
      h("span", "muted", cut && `\u2026 (${bytes(it.bytes)})`, it.caller && `  by ${it.caller}`),
    );
  });
  return [lines, h("span", "muted", text, count > commands.length && `and ${whole(count - commands.length)} more`)];
}
