// The Log tab: an fsm's log entries, newest first.

/** @import { Entry } from "../core/model.js" */
import { get, path } from "../core/api.js";
import { h } from "../core/dom.js";
import { NONE, bytes, integer } from "../core/format.js";
import { refresh } from "../core/poll.js";
import { card, time } from "../parts/blocks.js";
import { live } from "../parts/live.js";
import { PAGE_ROWS, table } from "../parts/table.js";

/** @param {AbortSignal} signal @param {string} fsm */
export function logTab(signal, fsm) {
  /** The page shows entries before this index. Zero shows the newest entries. */
  let before = 0;
  /** @param {string} label @param {boolean} disabled @param {number} index */
  const pageButton = (label, disabled, index) => {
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
        ["Index", (entry) => entry.index],
        ["Term", (entry) => entry.term],
        ["Time", (entry) => (entry.time_ms ? time(entry.time_ms) : NONE)],
        ["Entry", content, "text"],
      ],
      "These entries have been compacted into a snapshot.",
    );
    const kept = first <= last && h("small", "", `${first} to ${last} are retained`);
    return card(
      "Entries",
      list,
      h("div", "row pager", kept, pageButton("Newest", !before, 0), pageButton("Older", oldest <= first, oldest)),
    );
  });
}

/** @param {Entry} entry */
function content({ text, count, commands }) {
  const lines = commands.map((entry) => {
    const isTruncated = new TextEncoder().encode(entry.command).length < entry.bytes;
    return h(
      "div",
      "",
      entry.command,
      h("span", "muted", isTruncated && `\u2026 (${bytes(entry.bytes)})`, entry.caller && `  by ${entry.caller}`),
    );
  });
  return [lines, h("span", "muted", text, count > commands.length && `and ${integer(count - commands.length)} more`)];
}
