// Formats a request as a curl command for a POSIX shell. The command uses $CORACLE_TOKEN and contains no secret.

import { printable } from "./dom.js";
import { session } from "./session.js";

/** @param {string} url @param {Record<string, string>} headers @param {string} body */
export function curl(url, headers, body) {
  const words = [
    `curl ${session.ownCertificate ? "--cacert ca.crt " : ""}${shellQuote(url)}`,
    '-H "Authorization: Bearer $CORACLE_TOKEN"',
    ...Object.entries(headers).map(([name, value]) => `-H ${shellQuote(`${name}: ${value}`)}`),
  ].join(" \\\n  ");
  // With --data-binary, a body that begins with @ would name a file to send.
  if (printable(body) === body && !body.includes("\t")) return `${words} \\\n  --data-raw ${shellQuote(body)}`;
  // A terminal acts on pasted control characters, even between quotes.
  return `printf '${octal(body)}' | ${words} \\\n  --data-binary @-`;
}

/** Quotes `word` for a POSIX shell. @param {string} word */
export function shellQuote(word) {
  return `'${word.replaceAll("'", "'\\''")}'`;
}

/** Encodes `text` as a printf format, with octal escapes for all special characters. @param {string} text */
function octal(text) {
  const escaped = Array.from(new TextEncoder().encode(text), (byte) => {
    const letter = String.fromCharCode(byte);
    return /[\w ]/.test(letter) ? letter : `\\${byte.toString(8).padStart(3, "0")}`;
  });
  return escaped.join("");
}
