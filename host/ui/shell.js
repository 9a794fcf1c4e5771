// The application shell: the list of pages, their required permissions and their keyboard shortcuts.

/** @import { Child } from "./core/dom.js" */
/** @import { IconName } from "./parts/icon.js" */
import { h } from "./core/dom.js";
import { DOT, clock, nodeName } from "./core/format.js";
import { navigation, outlet, segments } from "./core/route.js";
import { hasRole, hasClusterRole, scope, session, signOut } from "./core/session.js";
import { auditPage } from "./pages/audit.js";
import { backupsPage } from "./pages/backups.js";
import { fsmsPage } from "./pages/fsms.js";
import { nodesPage } from "./pages/nodes.js";
import { overviewPage } from "./pages/overview.js";
import { pluginsPage } from "./pages/plugins.js";
import { slowPage } from "./pages/slow.js";
import { tenantsPage } from "./pages/tenants.js";
import { tokensPage } from "./pages/tokens.js";
import { definitionList, heading } from "./parts/blocks.js";
import { infoDialog, toasts } from "./parts/controls.js";
import { icon } from "./parts/icon.js";
import { switchTheme } from "./parts/theme.js";

/**
 * @typedef {object} Page
 * @property {IconName} id
 * @property {string} title
 * @property {string} key Pressed after `g`.
 * @property {(signal: AbortSignal, name?: string) => Child} make
 * @property {() => boolean} allowed
 */

/** @type {Page[]} */
const PAGES = [
  { id: "overview", title: "Overview", key: "o", make: overviewPage, allowed: () => hasClusterRole("monitor") },
  { id: "nodes", title: "Nodes", key: "n", make: nodesPage, allowed: () => hasClusterRole("monitor") },
  { id: "fsms", title: "State machines", key: "f", make: fsmsPage, allowed: () => hasRole("read") },
  { id: "plugins", title: "Plugins", key: "p", make: pluginsPage, allowed: () => hasRole("deploy") },
  { id: "slow", title: "Slow commands", key: "s", make: slowPage, allowed: () => hasRole("read") },
  { id: "backups", title: "Backups", key: "b", make: backupsPage, allowed: () => hasClusterRole("admin") },
  { id: "tenants", title: "Tenants", key: "t", make: tenantsPage, allowed: () => hasRole("read") && !session.fsm },
  { id: "tokens", title: "Tokens", key: "k", make: tokensPage, allowed: () => hasRole("read") },
  { id: "audit", title: "Audit trail", key: "a", make: auditPage, allowed: () => hasRole("admin") && !session.fsm },
];

export const brand = () => h("div", "brand", h("img", { src: "icon.svg", alt: "", width: 28, height: 28 }), "Coracle");

/** @param {AbortSignal} signal */
export function shell(signal) {
  const pages = PAGES.filter((page) => page.allowed());
  const main = h("main", { class: "sheet", tabindex: -1 });
  main.append(
    outlet(signal, 2, (pageSignal) => {
      document.querySelectorAll("dialog").forEach((dialog) => dialog.close());
      main.focus();
      scrollTo(0, 0);
      return renderCurrentPage(pageSignal, pages[0]);
    }),
  );
  listenToKeys(signal, pages);
  const menu = navigation(
    signal,
    "Pages",
    "menu",
    pages.map(({ id, title }) => [`#/${id}`, [icon(id), title]]),
  );
  return [
    h("button", { class: "skip", onclick: () => main.focus() }, "Skip to the content"),
    h("div", "shell", h("aside", "side", brand(), menu, account(pages)), main),
    toasts,
  ];
}

/** @param {AbortSignal} signal @param {Page} home */
function renderCurrentPage(signal, home) {
  const [id, name] = segments();
  const page = id ? PAGES.find((candidate) => candidate.id === id) : home;
  document.title = [name, page?.title, "Coracle"].filter(Boolean).join(DOT);
  if (!page) return heading("Page not found", "Choose a page from the menu.");
  if (page.allowed()) return page.make(signal, name);
  return heading(
    page.title,
    `This page requires more permissions than your token has: ${session.role} on ${scope(session)}.`,
  );
}

/** @param {Page[]} pages */
function account(pages) {
  /** @param {IconName} name @param {string} title @param {() => unknown} onclick */
  const tool = (name, title, onclick) => h("button", { title, "aria-label": title, onclick }, icon(name));
  const rights = h("small", "", `${session.role} on ${scope(session)}`);
  const until = session.endsMs
    ? h("small", "", `via ${nodeName(session.node)}, until ${clock(session.endsMs).slice(0, -3)}`)
    : null;
  const tools = [
    tool("theme", "Switch theme", switchTheme),
    tool("keys", "Keyboard shortcuts", () => showKeys(pages)),
    tool("leave", "Sign out", signOut),
  ];
  return h("div", "account", h("p", "", h("strong", "", session.principal), rights, until), h("div", "row", tools));
}

/** @param {AbortSignal} signal @param {Page[]} pages */
function listenToKeys(signal, pages) {
  let previous = "";
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    // A dialog that was just closed may keep the focus until the next frame.
    const target = event.target instanceof Element && !event.target.closest("dialog:not([open])") && event.target;
    const typing = target && target.closest("input, textarea, select, dialog");
    const modified = event.ctrlKey || event.metaKey || event.altKey;
    if (typing && modified && event.key === "Enter") typing.closest("form")?.requestSubmit();
    if (typing || modified) return;
    const page = previous === "g" && pages.find((candidate) => candidate.key === event.key);
    previous = event.key;
    if (page) location.hash = `#/${page.id}`;
    else if (event.key === "?") showKeys(pages);
    else if (event.key === "/")
      [...document.querySelectorAll("input")].find((input) => input.type === "search")?.focus();
    else return;
    event.preventDefault();
  };
  addEventListener("keydown", onKeyDown, { signal });
}

/** @param {Page[]} pages */
function showKeys(pages) {
  const keys = [
    ...pages.map(({ title, key }) => [title, "g", key]),
    ["Filter a list", "/"],
    ["Submit a form", "Ctrl+Enter"],
    ["Show shortcuts", "?"],
  ];
  const shown = keys.map(([title, ...presses]) => [title, presses.map((key) => [" ", h("kbd", "", key)])]);
  infoDialog("Keyboard shortcuts", definitionList(Object.fromEntries(shown)));
}
