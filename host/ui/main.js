// The entry point: starts the session, then renders the console.

/** @import { Child } from "./core/dom.js" */
import { ROOT, hasCode } from "./core/api.js";
import { h, put } from "./core/dom.js";
import { supportsRawJson } from "./core/json.js";
import { saveReturnUrl } from "./core/place.js";
import { startSession, hasLink, whenSignedIn } from "./core/session.js";
import { errorNotice, codeBlock, prose } from "./parts/blocks.js";
import { restoreTheme } from "./parts/theme.js";
import { brand, shell } from "./shell.js";

const lifetime = new AbortController();

restoreTheme();
addEventListener("hashchange", () => hasLink() && location.reload());
try {
  if (!supportsRawJson)
    showSignIn(
      "This browser is too old",
      h("p", "", "The console requires JSON.rawJSON to avoid rounding 64-bit integers."),
    );
  else if (await startSession(() => showSignIn("The session has ended"))) put(document.body, shell(lifetime.signal));
  else showSignIn("Open the console with a link");
} catch (error) {
  const proxy = "A link is valid only on the node that issued it. If nginx proxies several nodes, set `ip_hash`.";
  if (hasCode(error, "unauthorized"))
    showSignIn("This link was already used or has expired", h("p", "muted", prose(proxy)));
  else showSignIn("The console cannot start", errorNotice(error));
}

/** Replaces the whole page with sign-in instructions. @param {string} title @param {Child} [reason] */
function showSignIn(title, reason) {
  if (!lifetime.signal.aborted) {
    saveReturnUrl();
    addEventListener("hashchange", saveReturnUrl);
    whenSignedIn(() => location.reload());
  }
  lifetime.abort();
  document.title = "Coracle";
  const instructions = [
    h("p", "muted", "This command prints a single-use sign-in link with your token's permissions."),
    codeBlock(`coracle ui --endpoint ${ROOT}`),
    location.hash.length > 2 &&
      h("p", "muted", "Open the link in this browser to continue to the page that you requested."),
    h("p", "muted", prose("In `coracle demo` and `coracle dev`, type `.ui` instead.")),
  ];
  put(document.body, h("main", "door stack", brand(), h("h1", "", title), reason, instructions));
}
