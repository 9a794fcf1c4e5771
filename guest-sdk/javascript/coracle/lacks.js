// Explains errors about globals that plugins lack. Stubs that throw would break feature detection in packages.

/** @type {[RegExp, string][]} */
const REASONS = [
  [/^Temporal$/, "runs in an engine without it. Use Date, or a package such as luxon"],
  [/^(setTimeout|setInterval|setImmediate)$/, "cannot wait within a call. Set a timer with after() or at()"],
  [/^(fetch|WebSocket|XMLHttpRequest)$/, "has no network. Emit an event, and let a client do the work"],
  [
    /^(Buffer|process|require|window|document)$/,
    "runs neither in Node.js nor in a browser. Use Uint8Array, config() and import",
  ],
];

/** Appends an explanation to an error message that is about an unavailable global. @param {string} text */
export const explained = (text) =>
  text.replace(/\b(\w+)'? is not defined/, (words, name) => {
    const reason = REASONS.find(([names]) => names.test(name))?.[1];
    return reason ? `${words}: a state machine ${reason}` : words;
  });
