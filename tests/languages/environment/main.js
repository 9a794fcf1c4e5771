import { caller, config } from "./coracle.js";

// Packages such as lodash keep such a reference.
const { random } = Math;

// The bundler renames a class that refers to itself, and one whose name the SDK uses too.
class Paid {
  static topic = Paid.name;
}
class Layout extends Paid {}

function checkComparisons() {
  for (const whole of [-1e20, -3e9, -6, -5, -1, 0, 5, 3e9, 1e20]) {
    for (const float of [-3e9, -100.5, -5.5, -0.5, 0.5, 100.5, 3e9]) {
      const big = BigInt(whole);
      if (big < float !== whole < float || float < big !== float < whole) throw new Error(`${big}n and ${float}`);
    }
  }
}

export default class Witness {
  static command = String;

  apply(key) {
    if (random !== Math.random) throw new Error("an early reference draws from another generator");
    if (Paid.topic !== "Paid" || Layout.name !== "Layout") throw new Error(`renamed: ${Paid.topic} ${Layout.name}`);
    checkComparisons();
    return `${config(key)} ${caller()} ${Math.random() !== Math.random()}`;
  }

  query() {}
}
