import { caller, config } from "./coracle.js";

export default class Witness {
  static command = String;

  apply(key) {
    return `${config(key)} ${caller()} ${Math.random() !== Math.random()}`;
  }

  query() {}
}
