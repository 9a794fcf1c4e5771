// The console session and its permissions. They only determine which controls are shown: the node authorizes each
// request.

/** @import { Identity } from "./model.js" */
import { authorize, get, send } from "./api.js";
import { clearReturnUrl, returnUrl } from "./place.js";

/**
 * The storage key of the session. sessionStorage holds this tab's session, and localStorage the session for new tabs.
 * Unlike cookies, both are isolated by port.
 */
const KEY = "coracle.session";
const LINK = "#link=";
/** The roles in ascending order. Each role includes the permissions of the earlier roles. */
export const ROLES = ["monitor", "read", "write", "deploy", "admin"];

/** @type {Identity & {demo: boolean, ownCertificate: boolean, endsMs: number | null}} */
export let session;

/** @typedef {{secret: string, demo: boolean, own_certificate: boolean, known?: typeof session}} StoredSession */

export const hasLink = () => location.hash.startsWith(LINK);

/**
 * Redeems the sign-in link in the URL, or else resumes this tab's session or the browser's newest session. Returns
 * whether a session exists.
 * @param {() => void} ended Called when the node rejects the session, or another tab signs out.
 */
export async function startSession(ended) {
  if (hasLink()) {
    const link = location.hash.slice(LINK.length);
    history.replaceState(null, "", returnUrl());
    sessionStorage.setItem(KEY, JSON.stringify(await send("POST", "/v1/console/session", { link })));
  }
  const stored = read(sessionStorage.getItem(KEY) ?? localStorage.getItem(KEY));
  if (!stored) return false;
  const end = () => {
    sessionStorage.removeItem(KEY);
    if (read(localStorage.getItem(KEY))?.secret === stored.secret) localStorage.removeItem(KEY);
    ended();
  };
  authorize(stored.secret, end);
  addEventListener(
    "storage",
    (event) => event.key === KEY && !event.newValue && read(event.oldValue)?.secret === stored.secret && end(),
  );
  // Cache the identity, so that the demo's page can reload while all nodes are down.
  if (!stored.known) {
    /** @type {Identity} */
    const identity = await get("/v1/whoami");
    const endsMs = identity.session_seconds && Date.now() + identity.session_seconds * 1000;
    stored.known = { ...identity, demo: stored.demo, ownCertificate: stored.own_certificate, endsMs };
    localStorage.setItem(KEY, JSON.stringify(stored));
  }
  sessionStorage.setItem(KEY, JSON.stringify(stored));
  clearReturnUrl();
  session = stored.known;
  return true;
}

/** @param {string | null} text @returns {StoredSession | null} */
const read = (text) => JSON.parse(text ?? "null");

/** @param {() => void} act Called when another tab begins a session. */
export function whenSignedIn(act) {
  addEventListener("storage", (event) => event.key === KEY && event.newValue && act());
}

export async function signOut() {
  // This is effective even if the request below fails, because the cookie is useless without the secret.
  for (const storage of [sessionStorage, localStorage]) storage.removeItem(KEY);
  history.replaceState(null, "", "#/");
  await send("DELETE", "/v1/console/session").finally(() => location.reload());
}

/** Returns whether the token has at least `role` within its scope. @param {string} role */
export const hasRole = (role) => ROLES.indexOf(session.role) >= ROLES.indexOf(role);

/** Returns whether the token has at least `role` on the whole cluster. @param {string} role */
export const hasClusterRole = (role) => hasRole(role) && !session.tenant && !session.fsm;

/** @param {{tenant?: string | null, fsm?: string | null}} token */
export const scope = ({ tenant, fsm }) => (fsm ? `fsm ${fsm}` : tenant ? `tenant ${tenant}` : "the cluster");
