// The session that a link begins, and its rights. These only decide what is offered: the node checks each request.

/** @import { Identity } from "./model.js" */
import { authorize, get, send } from "./api.js";

/** In sessionStorage, which unlike a cookie belongs to one port. */
const KEY = "coracle.session";
const LINK = "#link=";
/** Each includes those before it. */
export const ROLES = ["monitor", "read", "write", "deploy", "admin"];

/** @type {Identity & {demo: boolean, endsMs: number | null}} */
export let session;

export const hasLink = () => location.hash.startsWith(LINK);

/**
 * Redeems the link in the address, or else goes on with this tab's session. Answers whether there is one.
 * @param {() => void} ended Called when the node no longer knows it.
 */
export async function begin(ended) {
  if (hasLink()) {
    const link = location.hash.slice(LINK.length);
    history.replaceState(null, "", "#/");
    sessionStorage.setItem(KEY, JSON.stringify(await send("POST", "/v1/console/session", { link })));
  }
  /** @type {{secret: string, demo: boolean, known?: typeof session} | null} */
  const kept = JSON.parse(sessionStorage.getItem(KEY) ?? "null");
  if (!kept) return false;
  authorize(kept.secret, () => {
    sessionStorage.removeItem(KEY);
    ended();
  });
  // Kept, so that the demo's page loads again while all its nodes are down.
  if (!kept.known) {
    /** @type {Identity} */
    const who = await get("/v1/whoami");
    kept.known = { ...who, demo: kept.demo, endsMs: who.session_seconds && Date.now() + who.session_seconds * 1000 };
    sessionStorage.setItem(KEY, JSON.stringify(kept));
  }
  session = kept.known;
  return true;
}

export async function signOut() {
  // Even if the node does not hear of it: without the secret the cookie is worthless.
  sessionStorage.removeItem(KEY);
  await send("DELETE", "/v1/console/session").finally(() => location.reload());
}

/** Whether the token has this role, wherever it counts. @param {string} role */
export const may = (role) => ROLES.indexOf(session.role) >= ROLES.indexOf(role);

/** @param {string} role */
export const mayOnCluster = (role) => may(role) && !session.tenant && !session.fsm;

/** @param {{tenant?: string | null, fsm?: string | null}} token */
export const scope = ({ tenant, fsm }) => (fsm ? `fsm ${fsm}` : tenant ? `tenant ${tenant}` : "the cluster");
