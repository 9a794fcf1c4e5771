// The Backups page: the backup schedule and its recent runs.

/** @import { BackupRun, Backups, Schedule } from "../core/model.js" */
import { LONG_TIMEOUT, get, send } from "../core/api.js";
import { shellQuote } from "../core/curl.js";
import { h } from "../core/dom.js";
import { NONE, bytes, pluralize, duration, nodeName, relative, integer } from "../core/format.js";
import { badge, card, empty, definitionList, heading, notice, time } from "../parts/blocks.js";
import { confirmDialog, button, copyable, field, select, infoDialog, toast } from "../parts/controls.js";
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
function view({ schedule, running_on, next, age_seconds, verified_age_seconds, hurt = 0, failures, runs }) {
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
    ),
    h("div", "card padded", definitionList(figures, "figures")),
    scheduleCard(schedule),
    card("Runs", runTable(runs, schedule)),
  ];
}

/** @param {Schedule | null} schedule */
function scheduleCard(schedule) {
  if (!schedule) {
    const emptyText = empty("No backups are scheduled. For a single backup, run `coracle backup DIRECTORY`.");
    return card(
      "Schedule",
      emptyText,
      button("Set a schedule", () => edit(null), "primary"),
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
    button("Edit", () => edit(schedule)),
    button("Stop", stop, "danger"),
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

/** @param {Schedule | null} schedule */
function edit(schedule) {
  const seconds = schedule?.every_seconds ?? 3600;
  const unit = select(UNITS.map(([name, size]) => [String(size), name]));
  unit.selectedIndex = UNITS.findIndex(([, size]) => seconds % size === 0);
  const every = h("input", { type: "number", min: 1, required: true, value: seconds / Number(unit.value) });
  const keep = h("input", { type: "number", min: 1, required: true, value: schedule?.keep ?? 24 });
  const [to, key] = [
    h("input", { required: true, value: schedule?.to }),
    h("input", { value: schedule?.key_file ?? "" }),
  ];
  const fields = [
    field("Destination", to, "`s3://bucket/prefix`, or the absolute path of a directory that all nodes share."),
    h("div", "pairs", field("Every", every), field("Unit", unit)),
    field("Backups to keep", keep, "Older backups are deleted."),
    field("Key file", key, "The path of the key on every node. Without a key, backups are not encrypted."),
  ];
  confirmDialog("Backup schedule", fields, "Save", async () => {
    const every_seconds = every.valueAsNumber * Number(unit.value);
    const wanted = { to: to.value.trim(), every_seconds, keep: keep.valueAsNumber, key_file: key.value.trim() || null };
    await send(
      "PUT",
      "/v1/backups/schedule",
      { ...wanted, verify_every_seconds: schedule?.verify_every_seconds },
      LONG_TIMEOUT,
    );
    return "Saved the schedule.";
  });
}

function stop() {
  const act = () => send("DELETE", "/v1/backups/schedule").then(() => "Stopped the schedule.");
  confirmDialog("Stop the schedule?", h("p", "", "Scheduled backups stop. Existing backups are kept."), "Stop", act, {
    danger: true,
  });
}
