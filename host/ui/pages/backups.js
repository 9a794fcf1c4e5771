// The Backups page: the backup schedule and its recent runs.

/** @import { BackupRun, Backups, Schedule } from "../core/model.js" */
import { LONG_TIMEOUT, get, send } from "../core/api.js";
import { shellQuote } from "../core/curl.js";
import { h } from "../core/dom.js";
import { NONE, bytes, pluralize, duration, nodeName, relative, integer } from "../core/format.js";
import { sha256 } from "../core/sha256.js";
import { badge, card, empty, definitionList, heading, notice, time } from "../parts/blocks.js";
import { confirmDialog, button, choice, copyable, field, select, infoDialog, toast } from "../parts/controls.js";
import { live } from "../parts/live.js";
import { table } from "../parts/table.js";

const UNITS = Object.entries({ days: 86400, hours: 3600, minutes: 60, seconds: 1 });

/** @param {AbortSignal} signal */
export function backupsPage(signal) {
  return [
    heading("Backups", "States, plugins, tenants, tokens and settings, saved while the cluster stays online."),
    live(signal, () => get("/v1/backups", signal), view),
  ];
}

/** @param {Backups} backups */
function view(backups) {
  const { schedule, running_on, next, age_seconds, verified_age_seconds, hurt = 0, failures, runs } = backups;
  /** @param {number | null} seconds */
  const ago = (seconds) => (seconds === null ? "never" : `${duration(Math.max(1, seconds) * 1000)} ago`);
  const figures = {
    "Last successful backup": ago(age_seconds),
    "Last verified": schedule?.verify_every_seconds ? ago(verified_age_seconds ?? null) : NONE,
    Next: running_on
      ? `running on ${nodeName(running_on)}`
      : next === null
        ? NONE
        : relative(Math.max(Date.now(), next * 1000)),
    "Consecutive failures": failures,
  };
  return [
    h(
      "div",
      "",
      failures > 0 &&
        notice("bad", `The last ${failures > 1 ? pluralize(failures, "run") : "run"} failed`, runs[0]?.error),
      hurt > 0 &&
        notice("bad", `Damaged: ${pluralize(hurt, "backup")}`, "Run `coracle backup verify --all` for details."),
      backups.pruning_suspended && suspensionNotice(),
      backups.may_not_delete && notice("warn", "Nothing is pruned", "The credentials lack permission to delete."),
    ),
    h("div", "card padded", definitionList(figures, "figures")),
    scheduleCard(backups),
    card("Runs", runTable(runs, schedule)),
  ];
}

function suspensionNotice() {
  return notice(
    "warn",
    "Pruning is suspended",
    "After a recovery or the removal of an unavailable fsm, older backups may contain data that the cluster has lost.",
    "Restore what is missing, and then save the schedule again to resume pruning.",
  );
}

/** @param {Backups} backups */
function scheduleCard(backups) {
  const { schedule } = backups;
  if (!schedule) {
    const emptyText = empty("No backups are scheduled. For a single backup, run `coracle backup DIRECTORY`.");
    return card(
      "Schedule",
      emptyText,
      button("Set a schedule", () => edit(backups), "primary"),
    );
  }
  const settings = definitionList({
    Destination: h("code", "", schedule.to),
    Every: duration(schedule.every_seconds * 1000),
    Keeps: pluralize(schedule.keep, "backup"),
    Encrypted: schedule.key_file ? ["with ", h("code", "", schedule.key_file)] : "no",
  });
  const run = () => send("POST", "/v1/backups/run").then(() => toast("Started a backup."));
  return card(
    "Schedule",
    settings,
    button("Back up now", run, "primary"),
    button("Edit", () => edit(backups)),
    button("Stop", () => stop(backups), "danger"),
  );
}

/** @param {BackupRun[]} runs @param {Schedule | null} schedule */
function runTable(runs, schedule) {
  return table(
    runs,
    [
      ["Started", (run) => time(run.began * 1000)],
      ["Outcome", (run) => (run.error ? badge("failed", "bad") : badge("ok", "good"))],
      ["Backup", (run) => [h("code", "", run.backup), run.error && h("small", "", run.error)], "wide"],
      ["Node", (run) => nodeName(run.node)],
      ["Duration", (run) => (run.ended > run.began ? duration((run.ended - run.began) * 1000) : "< 1 s"), "number"],
      ["Fsms", (run) => integer(run.fsms), "number"],
      ["State size", (run) => bytes(run.bytes), "number"],
      ["Written", (run) => bytes(run.written_bytes), "number"],
      ["Actions", ({ backup }) => backup && button("Restore\u2026", () => showCommands(backup, schedule)), "actions"],
    ],
    "No scheduled backup has run yet.",
  );
}

/** @param {string} id @param {Schedule | null} schedule */
function showCommands(id, schedule) {
  const key = schedule?.key_file ? ` --key ${shellQuote(schedule.key_file)}` : "";
  const which = `${schedule ? shellQuote(schedule.to) : "DESTINATION"} --id ${shellQuote(id)}${key}`;
  infoDialog("Restore this backup", [
    h(
      "p",
      "",
      "These commands need read access to the backup, which must still exist. ",
      "They use the current destination and key.",
    ),
    copyable("Verify the backup first", `coracle backup verify ${which}`),
    copyable("Restore the fsms that are missing", `coracle restore ${which}`),
  ]);
}

/**
 * Returns a required checkbox if pruning is suspended, because any change of the schedule ends the suspension.
 * @param {Backups} backups @param {string} label
 */
function pruningConsent({ pruning_suspended }, label) {
  return pruning_suspended && [suspensionNotice(), choice(h("input", { type: "checkbox", required: true }), label)];
}

/**
 * Returns the headers that make the node refuse an outdated dialog. Saving it could lower the retention or resume
 * pruning, and so delete backups.
 * @param {Backups} shown
 */
function unlessChanged({ schedule, pruning_suspended }) {
  const fields = Object.entries({ ...schedule, pruning_suspended }).filter(([, value]) => value);
  const entries = fields.map(([name, value]) => `${name}=${value}`);
  return { "Coracle-Expected": schedule ? sha256(new TextEncoder().encode(entries.sort().join(","))) : "none" };
}

/** @param {Backups} backups */
function edit(backups) {
  const { schedule } = backups;
  const seconds = schedule?.every_seconds ?? 3600;
  const unit = select(UNITS.map(([name, size]) => [String(size), name]));
  unit.selectedIndex = UNITS.findIndex(([, size]) => seconds % size === 0);
  const every = h("input", { type: "number", min: 1, required: true, value: seconds / Number(unit.value) });
  const keep = h("input", { type: "number", min: 1, required: true, value: schedule?.keep ?? 24 });
  const [to, key] = [
    h("input", { required: true, value: schedule?.to }),
    h("input", { value: schedule?.key_file ?? "" }),
  ];
  const noEncryption = h("input", { type: "checkbox" });
  noEncryption.addEventListener("change", () => (key.disabled = noEncryption.checked));
  const fields = [
    field("Destination", to, "`s3://bucket/prefix`, or the absolute path of a directory that all nodes share."),
    h("div", "pairs", field("Every", every), field("Unit", unit)),
    field("Backups to keep", keep, "Older backups are deleted."),
    field("Key file", key, "The path of the key on every node. If it is empty, the schedule keeps its present key."),
    choice(noEncryption, "Do not encrypt (--no-encryption). A new destination on S3 needs either this or a key."),
    pruningConsent(backups, "Resume pruning, which deletes older backups now"),
  ];
  confirmDialog("Backup schedule", fields, "Save", async () => {
    const every_seconds = every.valueAsNumber * Number(unit.value);
    const encryption = noEncryption.checked ? { no_encryption: true } : { key_file: key.value.trim() || null };
    const wanted = { to: to.value.trim(), every_seconds, keep: keep.valueAsNumber, ...encryption };
    await send(
      "PUT",
      "/v1/backups/schedule",
      { ...wanted, verify_every_seconds: schedule?.verify_every_seconds },
      { ...LONG_TIMEOUT, headers: unlessChanged(backups) },
    );
    return "Saved the schedule.";
  });
}

/** @param {Backups} backups */
function stop(backups) {
  const body = [
    h("p", "", "Scheduled backups stop. Existing backups are kept."),
    pruningConsent(backups, "Let the next schedule delete older backups"),
  ];
  const act = async () => {
    await send("DELETE", "/v1/backups/schedule", undefined, { headers: unlessChanged(backups) });
    return "Stopped the schedule.";
  };
  confirmDialog("Stop the schedule?", body, "Stop", act, { danger: true });
}
