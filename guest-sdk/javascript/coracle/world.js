// The machine's access to its environment, which is a node or a `Harness`.

/** The environment. These defaults apply when a test calls a machine's methods directly. */
export const world = {
  isHosted: false,
  index: () => 0,
  /** @type {(name: string) => string | undefined} */
  config: () => undefined,
};

export const index = () => world.index();

/** @param {string} name */
export const config = (name) => world.config(name);
