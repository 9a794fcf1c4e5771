// Shared display components, such as cards, badges, links and notices.

/** @import { Child } from "../core/dom.js" */
import { ApiError } from "../core/api.js";
import { h, svg } from "../core/dom.js";
import { truncate, clock, nodeName, shortDigest, spaced } from "../core/format.js";
import { hasClusterRole } from "../core/session.js";
import { icon } from "./icon.js";

/** @typedef {"good" | "warn" | "bad" | "info"} Tone */

/** The maximum displayed length of a response or error. Laying out megabytes of text would freeze the page. */
const MAX_SHOWN_CHARACTERS = 100_000;

/** @param {Child} title @param {Child} about @param {Child[]} actions */
export function heading(title, about, ...actions) {
  return h("header", "heading", h("div", "", h("h1", "", title), h("div", "muted", about)), h("div", "row", actions));
}

/** @param {string} title @param {Child} body @param {Child[]} beside */
export function card(title, body, ...beside) {
  const head = h("header", "", h("h2", "", title), h("div", "row muted", beside));
  return h("section", { class: "card", "aria-label": title }, head, body);
}

/** @param {string} text @param {Tone | ""} tone */
export const badge = (text, tone = "") => h("span", `badge ${tone}`, text);

/** @param {string} text */
export const empty = (text) => h("p", "empty", prose(text));

/** @param {string} sha256 */
export const digest = (sha256) => h("code", { title: sha256, class: "nowrap" }, shortDigest(sha256));

/** @param {number} ms Since the Unix epoch. */
export const time = (ms) => h("time", { title: new Date(Number(ms)).toUTCString() }, clock(ms));

/** @param {string} text */
export const codeBlock = (text) => h("pre", { tabindex: 0 }, truncate(text, MAX_SHOWN_CHARACTERS));

/** @param {string} name @param {string[]} rest */
export const fsmAddress = (name, ...rest) => `#/fsms/${[name, ...rest].map(encodeURIComponent).join("/")}`;

/** @param {string} name */
export const fsmLink = (name) => h("a", { href: fsmAddress(name), class: "name" }, name);

/** Returns a link to the node's page, or just the name if the token cannot view that page. @param {number} id */
export function nodeLink(id) {
  const name = nodeName(id);
  return hasClusterRole("monitor") ? h("a", { href: `#/nodes/${name}`, class: "name" }, name) : h("strong", "", name);
}

/**
 * Returns a usage bar that changes colour when nearly full.
 * @param {number} share From 0 to 1. @param {string} className
 */
export function meter(share, className = "") {
  const tone = share > 0.95 ? "bad" : share > 0.8 ? "amber" : "info";
  const filled = svg("rect", { class: tone, width: `${Math.min(1, share) * 100}%`, height: "100%" });
  return svg("svg", { class: `bar ${className}`, "aria-hidden": "true" }, filled);
}

/** Renders text, formatting the spans between backticks as code. @param {string} text */
export function prose(text) {
  return text.split(/`([^`]+)`/).map((part, index) => (index % 2 ? h("code", "inline", part) : part));
}

/** The states of a replica that add nothing to the availability of its fsm. */
export const NORMAL_STATES = ["running", "starting", "elsewhere"];

/** @param {{state: string, leader: number | null}} fsm */
export function stateBadge({ state, leader }) {
  if (state === "running") return leader ? badge(state, "good") : badge("no leader", "warn");
  if (["elsewhere", "retired"].includes(state)) return badge(state);
  return badge(spaced(state), ["starting", "awaiting_plugin", "waiting"].includes(state) ? "warn" : "bad");
}

/**
 * Returns a badge for the availability of a whole fsm, which the state of a single replica does not reveal.
 * @param {import("../core/model.js").FsmSummary} fsm
 */
export function fsmBadge(fsm) {
  const availability = fsm.availability?.availability;
  if (!availability) return stateBadge(fsm);
  const paused = fsm.availability?.paused && badge("paused");
  if (availability === "available") return paused || badge("running", "good");
  const shown = badge(availability.replace("_", "-"), availability === "unavailable" ? "bad" : "warn");
  return h("span", "", shown, paused && [" ", paused], !NORMAL_STATES.includes(fsm.state) && [" ", stateBadge(fsm)]);
}

/**
 * Returns a definition list of named values. Missing values are omitted.
 * @param {Record<string, Child>} values @param {string} className
 */
export function definitionList(values, className = "facts") {
  const known = Object.entries(values).filter(([, value]) => value !== undefined && value !== null && value !== false);
  return h(
    "dl",
    className,
    known.map(([name, value]) => h("div", "", h("dt", "", name), h("dd", "", value))),
  );
}

/** @param {Tone} tone @param {Child} title @param {Child[]} more */
export function notice(tone, title, ...more) {
  const lines = more.filter(Boolean).map((line) => h("div", "", line));
  return h("div", `notice ${tone}`, icon(tone), h("div", "", h("strong", "", title), lines));
}

/** Returns a notice that shows an error and its hint. @param {unknown} error @param {Child} [more] */
export function errorNotice(error, more) {
  if (!(error instanceof ApiError)) return notice("bad", error instanceof Error ? error.message : String(error), more);
  const { detail, hint, details, retryable } = error.problem;
  const trace = details?.length ? codeBlock(details.join("\n")) : null;
  return notice(retryable ? "warn" : "bad", prose(truncate(detail, 2000)), hint && prose(hint), trace, more);
}
