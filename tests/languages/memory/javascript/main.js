// Passes data through each host function. tests/memory.rs describes the methods.

import { Answer, Integer, Refusal, Table, after, caller, cancel, config, emit, send } from "./coracle.js";

const Step = { operation: String, key: Integer, size: Integer };
const Text = { text: String };

let leaked = null;

export default class Pipe {
  static commands = { perform: { takes: Step }, echo: { takes: Text }, reject: { takes: Text } };
  static queries = { inspect: { takes: Step }, show: { takes: Text } };
  static timers = { answered: { takes: { key: Integer, answer: Answer } } };

  rows = new Table(Integer, { rank: Integer, text: String }, { indexes: ["rank"] });
  text = "";

  perform({ operation, key, size }) {
    const text = "x".repeat(size);
    if (operation === "put") this.rows.set(key, { rank: key, text });
    else if (operation === "remove") this.rows.delete(key);
    else if (operation === "clear") this.rows.clear();
    else if (operation === "emit") emit(`topic/${key}`, text);
    else if (operation === "set_timer") after(1, "echo", { text });
    else if (operation === "cancel_timer") cancel("echo", { text });
    else if (operation === "send") send("link", "echo", { text }, { then: ["answered", { key }] });
    else if (operation === "log") console.info(text);
    else if (operation === "print") console.log(text);
    else if (operation === "keep") this.text = text;
    else if (operation === "leak") leaked = { leaked };
    else return this.inspect({ operation, key, size });
    return size;
  }

  inspect({ operation, key, size }) {
    if (operation === "get") return this.rows.get(key).text.length;
    if (operation === "scan") return [...this.rows.values({ start: key, limit: 1 })][0].text.length;
    if (operation === "lookup") return [...this.rows.by("rank", key).values()][0].text.length;
    if (operation === "miss") return size + Number(this.rows.has(key)) + this.rows.size;
    if (operation === "random") return crypto.getRandomValues(new Uint8Array(size)).length;
    if (operation === "config") return config("text").length;
    if (operation === "caller") return caller().length;
    throw new Refusal("x".repeat(size));
  }

  echo({ text }) {
    return text;
  }

  show({ text }) {
    return text;
  }

  reject({ text }) {
    throw new Refusal(text);
  }

  answered({ answer }) {
    emit("answered", answer.body);
  }

  snapshot() {
    return [this.text];
  }

  restore(chunks) {
    while (!chunks.next().done);
  }
}
