// The progress of an upgrade or code rollback that converts tables, and the last failure.

/** @import { PendingUpgrade, UpgradeStatus } from "../core/model.js" */
import { LONG_TIMEOUT, get, hasCode, path, send } from "../core/api.js";
import { h, patch } from "../core/dom.js";
import { duration, integer } from "../core/format.js";
import { repeat } from "../core/poll.js";
import { hasRole } from "../core/session.js";
import { notice, prose } from "../parts/blocks.js";
import { confirmDialog, button } from "../parts/controls.js";
import { pluginName } from "../parts/plugin.js";

const POLL_INTERVAL_MS = 2000;

/** @param {AbortSignal} signal @param {string} fsm */
export function upgradeProgress(signal, fsm) {
  const body = h("div", "contents");
  let wasPending = false;
  repeat(signal, POLL_INTERVAL_MS, async () => {
    try {
      /** @type {UpgradeStatus} */
      const { pending, aborted } = await get(path`/v1/fsms/${fsm}/upgrade`, signal);
      wasPending = pending !== undefined;
      patch(body, pending ? pendingNotice(fsm, pending) : failureNotice(aborted));
    } catch {
      // The page already reports an unavailable fsm.
      patch(body, wasPending && notice("warn", "The progress of the upgrade is unavailable"));
    }
  });
  return body;
}

/**
 * Sends an upgrade or a rollback. Returns null if the operation continues after the request has timed out.
 * @param {string} url @param {object} request @returns {Promise<{index: number} | null>}
 */
export async function changePlugin(url, request) {
  try {
    // The change must not begin after the user has closed the page.
    return await send("POST", url, request, { ...LONG_TIMEOUT, headers: { "Coracle-Abort-On-Close": "true" } });
  } catch (error) {
    if (hasCode(error, "upgrade-pending")) return null;
    throw error;
  }
}

/** @param {string} fsm @param {PendingUpgrade} pending */
function pendingNotice(fsm, { to, rollback, rows_done, rows_total, remaining_ms }) {
  const estimate = remaining_ms === undefined ? "no estimate yet" : `about ${duration(remaining_ms)} left`;
  const operation = rollback ? "rollback" : "upgrade";
  const cancel = button(`Cancel the ${operation}\u2026`, () => confirmCancel(fsm, operation));
  return notice(
    "info",
    [rollback ? "Rolling back to " : "Upgrading to ", pluginName(to)],
    `${integer(rows_done)} of ${integer(rows_total)} rows, ${estimate}. ` +
      `The current plugin handles requests until the switch.`,
    hasRole("deploy") && cancel,
  );
}

/** @param {UpgradeStatus["aborted"]} aborted */
function failureNotice(aborted) {
  if (!aborted || aborted.cancelled) return null;
  const title = ["The change to ", pluginName(aborted.to), " was aborted"];
  return notice("warn", title, aborted.reason && prose(aborted.reason));
}

/** @param {string} fsm @param {string} operation */
function confirmCancel(fsm, operation) {
  const act = async () => {
    await send("DELETE", path`/v1/fsms/${fsm}/upgrade`, undefined, LONG_TIMEOUT);
    return `Cancelled the ${operation} of ${fsm}.`;
  };
  const body = h("p", "", "The fsm keeps its plugin and its rows. Another attempt starts from the first row.");
  confirmDialog(`Cancel the ${operation} of ${fsm}?`, body, `Stop the ${operation}`, act, { danger: true });
}
