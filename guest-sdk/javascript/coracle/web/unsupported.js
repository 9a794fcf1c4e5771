// Reports a feature that unit tests have under Node.js, but a plugin lacks.

/** @type {(error: RangeError) => void} */
let report = () => {};

/**
 * Sets the function that sees each such error before it is thrown. A plugin uses it to fail the call, because a package
 * could catch the error and continue with a wrong result.
 * @param {(error: RangeError) => void} handler
 */
export function onUnsupported(handler) {
  report = handler;
}

/** @type {(message: string) => never} */
export function unsupported(message) {
  const error = new RangeError(message);
  report(error);
  throw error;
}

/** @type {(what: string, feature: string) => never} */
export const lacksLocaleData = (what, feature) =>
  unsupported(
    `${what} does not support ${feature} in a state machine. ` +
      "Do that in the client, or use a package that includes the locale data",
  );
