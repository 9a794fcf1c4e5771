// Sets a timer without the arguments that have defaults, and cancels it with them.

import { after, cancel, emit } from "./coracle.js";

// The SDK has a variable with this name too, so the bundler renames one of them.
const STRING = { soft: "soft" };
const MINUTE = 60;

export default class Snooze {
  static commands = { set: {}, stop: {} };
  static timers = { ring: { takes: { "tone?": String, "seconds?": Number } } };

  set() {
    after(10, "ring", {});
    after(20, "ring", { tone: "loud" });
  }

  stop() {
    cancel("ring", { tone: "soft", seconds: 300 });
  }

  ring({ tone = STRING.soft, seconds = 5 * MINUTE }) {
    emit("rang", `${tone} ${seconds}`);
  }
}
