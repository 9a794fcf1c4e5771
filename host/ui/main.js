// Opens the session, and then the console.

/** @import { Child } from "./core/dom.js" */
import { ROOT, is } from "./core/api.js";
import { h, put } from "./core/dom.js";
import { keepsDigits } from "./core/json.js";
import { rememberPlace } from "./core/place.js";
import { begin, hasLink, whenSignedIn } from "./core/session.js";
import { failure, listing, prose } from "./parts/blocks.js";
import { restoreTheme } from "./parts/theme.js";
import { brand, shell } from "./shell.js";

const life = new AbortController();

restoreTheme();
addEventListener("hashchange", () => hasLink() && location.reload());
try {
  if (!keepsDigits)
    door("This browser is too old", h("p", "", "The console requires JSON.rawJSON to avoid rounding 64-bit integers."));
  else if (await begin(() => door("The session has ended"))) put(document.body, shell(life.signal));
  else door("Open the console with a link");
} catch (error) {
  const proxy = "A link is valid only on the node that issued it. If nginx proxies several nodes, set `ip_hash`.";
  if (is(error, "unauthorized")) door("This link was already used or has expired", h("p", "muted", prose(proxy)));
  else door("The console cannot start", failure(error));
}

/** Takes everything off the screen, and says how to get in. @param {string} title @param {Child} [why] */
function door(title, why) {
  if (!life.signal.aborted) {
    rememberPlace();
    addEventListener("hashchange", rememberPlace);
    whenSignedIn(() => location.reload());
  }
  life.abort();
  document.title = "Coracle";
  const how = [
    h("p", "muted", "This command prints a single-use sign-in link with your token's permissions."),
    listing(`coracle ui --endpoint ${ROOT}`),
    location.hash.length > 2 &&
      h("p", "muted", "Open the link in this browser to continue to the page that you requested."),
    h("p", "muted", prose("In `coracle demo` and `coracle dev`, type `.ui` instead.")),
  ];
  put(document.body, h("main", "door stack", brand(), h("h1", "", title), why, how));
}
