// Normalizes the host of a URL as the URL Standard defines. The parsers return undefined for an invalid host.

import { escaped, unescaped } from "./search.js";

/** @param {string} text @param {boolean} isSpecial True for a scheme such as `https`, whose hosts are domains. */
export function hostOf(text, isSpecial) {
  if (text[0] === "[") return text.endsWith("]") ? ipv6(text.slice(1, -1)) : undefined;
  if (!isSpecial) return /[\0 #/:<>?@[\\\]^|]/.test(text) ? undefined : escaped(text, /[^ -~]+/g);
  const domain = asciiOf(unescaped(text));
  if (!domain || /[^!-~]|[#%/:<>?@[\\\]^|]/.test(domain)) return undefined;
  return /(^|\.)(\d+|0x[\da-f]*)\.?$/.test(domain) ? ipv4(domain) : domain;
}

/** @param {string} text The parts may be octal or hexadecimal, and the last part fills the remaining bytes. */
function ipv4(text) {
  const parts = text.replace(/\.$/, "").split(".");
  if (parts.length > 4 || !parts.every((part) => /^(0x[\da-f]*|0[0-7]*|[1-9]\d*)$/.test(part))) return undefined;
  const numbers = parts.map((part) =>
    part[1] === "x" ? Number(`0x0${part.slice(2)}`) : parseInt(part, part[0] === "0" ? 8 : 10),
  );
  const last = numbers.pop() ?? 0;
  if (numbers.some((part) => part > 255) || last >= 256 ** (4 - numbers.length)) return undefined;
  const address = numbers.reduce((sum, part, at) => sum + part * 256 ** (3 - at), last);
  return [24, 16, 8, 0].map((shift) => (address >>> shift) & 255).join(".");
}

/** @param {string} text */
function ipv6(text) {
  const dotted = /(?<=:)(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(?:\.(?!$)|$)){4}$/.exec(text)?.[0];
  const [a, b, c, d] = dotted?.split(".").map(Number) ?? [];
  const hexadecimal = dotted
    ? `${text.slice(0, -dotted.length)}${(a * 256 + b).toString(16)}:${(c * 256 + d).toString(16)}`
    : text;
  const [before, after, more] = hexadecimal.split("::").map((half) => (half ? half.split(":") : []));
  const missing = 8 - before.length - (after?.length ?? 0);
  if (more || (after ? missing < 1 : missing !== 0)) return undefined;
  const groups = [...before, ...Array(missing).fill("0"), ...(after ?? [])];
  if (!groups.every((group) => /^[\da-f]{1,4}$/i.test(group))) return undefined;
  const full = groups.map((group) => parseInt(group, 16).toString(16)).join(":");
  /** @type {(match: RegExpExecArray) => number} */
  const zeros = (match) => match[0].replaceAll(":", "").length;
  const [longest] = [...full.matchAll(/(?:^|:)0(?::0)+(?::|$)/g)].sort((x, y) => zeros(y) - zeros(x));
  return `[${longest ? `${full.slice(0, longest.index)}::${full.slice(longest.index + longest[0].length)}` : full}]`;
}

/** @param {string} domain Mapped to lowercase NFKC, the rule from which the IDNA table is derived. */
function asciiOf(domain) {
  if (!/[^ -~]/.test(domain)) return domain.toLowerCase();
  const visible = domain.replace(/[\xad\u200b\u2060\ufeff]|\p{Variation_Selector}/gu, "").normalize("NFKC");
  // Convert each character separately, to avoid the special lowercase form of a final sigma.
  const mapped = Array.from(visible, (letter) => letter.toLowerCase())
    .join("")
    .normalize("NFC");
  if (/[\p{C}\p{Z}\ufffd]/u.test(mapped)) return undefined;
  const labels = mapped.split(/[.\u3002]/);
  if (labels.some((label) => /^\p{M}/u.test(label))) return undefined;
  return labels.map((label) => (/[^ -~]/.test(label) ? `xn--${punycode(label)}` : label)).join(".");
}

const DIGITS = "abcdefghijklmnopqrstuvwxyz0123456789";

/** @param {string} label The label to encode. RFC 3492 defines the constants and the variable names. */
function punycode(label) {
  const points = Array.from(label, (letter) => letter.codePointAt(0) ?? 0);
  const basic = label.replace(/[^ -~]/g, "");
  let [text, handled, n, delta, bias] = [basic && `${basic}-`, basic.length, 128, 0, 72];
  for (const next of [...new Set(points.filter((point) => point >= 128))].sort((a, b) => a - b)) {
    delta += (next - n) * (handled + 1);
    for (const point of points) {
      if (point < next) delta++;
      if (point !== next) continue;
      for (let q = delta, k = 36; ; k += 36) {
        const t = Math.min(Math.max(k - bias, 1), 26);
        text += DIGITS[q < t ? q : t + ((q - t) % (36 - t))];
        if (q < t) break;
        q = Math.floor((q - t) / (36 - t));
      }
      bias = adaptBias(Math.floor(delta / (handled === basic.length ? 700 : 2)), ++handled);
      delta = 0;
    }
    [n, delta] = [next + 1, delta + 1];
  }
  return text;
}

/** @type {(delta: number, count: number) => number} */
function adaptBias(delta, count) {
  let k = 0;
  for (delta += Math.floor(delta / count); delta > 455; k += 36) delta = Math.floor(delta / 35);
  return k + Math.floor((36 * delta) / (delta + 38));
}
