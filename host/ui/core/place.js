// Remembers the page that a signed-out user requested, so that the console can return to it after sign-in.

const KEY = "coracle.place";
/**
 * How long other tabs use the remembered page. A terminal opens the sign-in link in a new tab, but a redirect much
 * later would surprise the user.
 */
const SHARED_MS = 15 * 60_000;

export function saveReturnUrl() {
  if (!location.hash.startsWith("#/")) return;
  sessionStorage.setItem(KEY, location.hash);
  localStorage.setItem(KEY, JSON.stringify({ hash: location.hash, untilMs: Date.now() + SHARED_MS }));
}

export function returnUrl() {
  /** @type {{hash: string, untilMs: number} | null} */
  const shared = JSON.parse(localStorage.getItem(KEY) ?? "null");
  return sessionStorage.getItem(KEY) ?? (shared && shared.untilMs > Date.now() ? shared.hash : "#/");
}

export function clearReturnUrl() {
  for (const storage of [sessionStorage, localStorage]) storage.removeItem(KEY);
}
