// Identifies the caller. For a machine with a single `apply`, the build replaces this module with the host's `caller`
// interface.

export { client } from "./effects.js";
