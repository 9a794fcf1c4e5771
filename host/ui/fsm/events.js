// The events that an fsm emits, from the oldest that it keeps, and then as they come.

/** @import { FsmEvent } from "../core/model.js" */
import { is, path } from "../core/api.js";
import { h, patch } from "../core/dom.js";
import { clipped } from "../core/format.js";
import { parse, stringify } from "../core/json.js";
import { repeat } from "../core/poll.js";
import { mayOnCluster } from "../core/session.js";
import { listen } from "../core/stream.js";
import { activity } from "../parts/activity.js";
import { failure, notice, time } from "../parts/blocks.js";
import { choice } from "../parts/controls.js";
import { PagedTable } from "../parts/table.js";

const MAX_EVENTS = 500;
const MAX_CHARACTERS = 4000;
const [DRAW_MS, RETRY_MS] = [250, 1000];

/** @param {AbortSignal} signal @param {string} fsm */
export function eventsTab(signal, fsm) {
  const [trouble, gap, paused] = [h("div"), h("small"), h("input", { type: "checkbox" })];
  /** @type {PagedTable<ReturnType<typeof row>>} */
  const list = new PagedTable({
    columns: [
      ["Time", (it) => time(it.time_ms)],
      ["Index", (it) => it.index],
      ["Topic", (it) => h("strong", "", it.topic)],
      ["Data", (it) => it.text, "text"],
    ],
    words: (it) => [it.topic, it.text],
    none: "Waiting for events.",
    tools: [choice(paused, "Pause"), gap],
  });
  /** @type {ReturnType<typeof row>[]} */
  let events = [];
  let [drawn, from] = [events, "?index=0"];
  repeat(signal, RETRY_MS, async () => {
    try {
      await listen(path`/v1/fsms/${fsm}/watch` + from, signal, (messages) => {
        patch(trouble);
        list.element.hidden = false;
        const cursor = messages.findLast((it) => it.id)?.id;
        if (cursor) from = path`?after=${cursor}`;
        const fresh = messages.flatMap(({ event, data }) => (data && !event ? [data] : [])).slice(-MAX_EVENTS);
        events = [...fresh.map(row).reverse(), ...events].slice(0, MAX_EVENTS);
      });
    } catch (error) {
      if (is(error, "reset", "compacted")) {
        from = "";
        patch(gap, "Some earlier events are no longer retained.");
      } else if (is(error, "no-methods")) {
        list.element.hidden = true;
        patch(trouble, notice("info", "Only an fsm with methods emits events."));
      } else patch(trouble, failure(error));
    }
  });
  repeat(signal, DRAW_MS, async () => {
    if (paused.checked || drawn === events) return;
    drawn = events;
    list.draw(events);
  });
  return [trouble, list.element, mayOnCluster("read") && activity(signal, fsm)];
}

/** @param {string} json */
function row(json) {
  const { data, data_base64, ...event } = /** @type {FsmEvent} */ (parse(json));
  return {
    ...event,
    text: clipped(data_base64 === undefined ? stringify(data ?? null) : `base64: ${data_base64}`, MAX_CHARACTERS),
  };
}
