// The Events tab: streams an fsm's events, starting with the oldest retained event.

/** @import { FsmEvent } from "../core/model.js" */
import { hasCode, path } from "../core/api.js";
import { h, patch } from "../core/dom.js";
import { truncate } from "../core/format.js";
import { parse, stringify } from "../core/json.js";
import { repeat } from "../core/poll.js";
import { hasClusterRole } from "../core/session.js";
import { listen } from "../core/stream.js";
import { activity } from "../parts/activity.js";
import { errorNotice, notice, time } from "../parts/blocks.js";
import { choice } from "../parts/controls.js";
import { PagedTable } from "../parts/table.js";

const MAX_EVENTS = 500;
const MAX_CHARACTERS = 4000;
const [DRAW_MS, RETRY_MS] = [250, 1000];

/** @param {AbortSignal} signal @param {string} fsm */
export function eventsTab(signal, fsm) {
  const [errorBox, gap, paused] = [h("div"), h("small"), h("input", { type: "checkbox" })];
  /** @type {PagedTable<ReturnType<typeof row>>} */
  const list = new PagedTable({
    columns: [
      ["Time", (event) => time(event.time_ms)],
      ["Index", (event) => event.index],
      ["Topic", (event) => h("strong", "", event.topic)],
      ["Data", (event) => event.text, "text"],
    ],
    words: (event) => [event.topic, event.text],
    none: "Waiting for events.",
    tools: [choice(paused, "Pause"), gap],
  });
  /** @type {ReturnType<typeof row>[]} */
  let events = [];
  let [drawn, from] = [events, "?index=0"];
  repeat(signal, RETRY_MS, async () => {
    try {
      await listen(path`/v1/fsms/${fsm}/watch` + from, signal, (messages) => {
        patch(errorBox);
        list.element.hidden = false;
        const cursor = messages.findLast((message) => message.id)?.id;
        if (cursor) from = path`?after=${cursor}`;
        const fresh = messages.flatMap(({ event, data }) => (data && !event ? [data] : [])).slice(-MAX_EVENTS);
        events = [...fresh.map(row).reverse(), ...events].slice(0, MAX_EVENTS);
      });
    } catch (error) {
      if (hasCode(error, "reset", "compacted")) {
        from = "";
        patch(gap, "Some earlier events are no longer retained.");
      } else if (hasCode(error, "no-methods")) {
        list.element.hidden = true;
        patch(errorBox, notice("info", "Only an fsm with methods emits events. This fsm takes raw commands."));
      } else patch(errorBox, errorNotice(error));
    }
  });
  repeat(signal, DRAW_MS, async () => {
    if (paused.checked || drawn === events) return;
    drawn = events;
    list.draw(events);
  });
  return [errorBox, list.element, hasClusterRole("read") && activity(signal, fsm)];
}

/** @param {string} json */
function row(json) {
  const { data, data_base64, ...event } = /** @type {FsmEvent} */ (parse(json));
  return {
    ...event,
    text: truncate(data_base64 === undefined ? stringify(data ?? null) : `base64: ${data_base64}`, MAX_CHARACTERS),
  };
}
