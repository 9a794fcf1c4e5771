// Runs real nodes on loopback, in a temporary directory.

/** @import { ChildProcess } from "node:child_process" */
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

export const TIMEOUT_MS = Number(process.env.CORACLE_UI_PATIENCE_MS ?? 90_000);
const execute = promisify(execFile);

const TARGET = join(import.meta.dirname, "../../target");
const BINARY = resolve(process.env.CORACLE_BINARY ?? join(TARGET, "debug/coracle"));

/** @param {string} name */
export const plugin = (name) => resolve(process.env.CORACLE_PLUGINS ?? join(TARGET, "plugins"), `${name}.wasm`);

/** Retries `check` until it succeeds or the timeout expires. @template T @param {() => T | Promise<T>} check */
export async function eventually(check, timeoutMs = TIMEOUT_MS) {
  for (const deadline = Date.now() + timeoutMs; ; await sleep(200)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

/** Runs `coracle` with a private home directory, so that it cannot find the developer's own clusters. */
class Sandbox {
  directory = mkdtempSync(join(tmpdir(), "coracle-ui-"));
  /** @type {NodeJS.ProcessEnv} */
  env = {
    PATH: process.env.PATH,
    HOME: this.directory,
    TMPDIR: this.directory,
    CORACLE_UI_DIR: process.env.CORACLE_UI_DIR,
  };
  /** @type {ChildProcess[]} */
  children = [];
  printed = "";

  /** @param {string[]} words */
  spawn(...words) {
    const child = spawn(BINARY, words, { env: this.env, cwd: this.directory });
    for (const stream of [child.stdout, child.stderr]) stream.on("data", (text) => (this.printed += text));
    process.once("exit", () => child.kill("SIGKILL"));
    this.children.push(child);
    return child;
  }

  /** @param {ChildProcess} child */
  async kill(child) {
    if (child.kill("SIGKILL")) await once(child, "exit");
  }

  async stop() {
    await Promise.all(this.children.map((child) => this.kill(child)));
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 3 });
  }
}

export class Demo extends Sandbox {
  /** Starts the demo and returns its sign-in link. */
  start() {
    this.spawn("demo", plugin("kv"));
    return eventually(() => /http:\S+#link=\S+(?=\s)/.exec(this.printed)?.[0] ?? assert.fail(this.printed));
  }
}

export class Cluster extends Sandbox {
  /** The base URL of node n1. */
  url = "";
  token = "";

  /** @param {number} nodes @param {() => void} [prepare] Runs before the nodes start. */
  async start(nodes, prepare) {
    const port = await eventually(() => freePorts(2 * nodes));
    this.url = `http://127.0.0.1:${port + 1}`;
    await this.run(`init cluster --cluster harbour --nodes ${nodes} --base-port ${port}`);
    this.token = readFileSync(join(this.directory, "cluster/admin.token"), "utf8").trim();
    prepare?.();
    for (let node = 1; node <= nodes; node++) this.spawn("start", `cluster/n${node}`);
    await this.run("health --wait 90s");
  }

  /** @param {number} node @param {(text: string) => string} change */
  configure(node, change) {
    const file = join(this.directory, `cluster/n${node}/coracle.toml`);
    writeFileSync(file, change(readFileSync(file, "utf8")));
  }

  /** Configures a single node as if it had been migrated from a release without tokens. */
  withoutTokens() {
    this.configure(1, (config) => config.split("[access]")[0]);
    mkdirSync(join(this.directory, "cluster/n1/data"), { recursive: true });
    writeFileSync(join(this.directory, "cluster/n1/data/migrated-from"), "461fb13");
    rmSync(join(this.directory, ".config"), { recursive: true });
    this.env.CORACLE_ENDPOINTS = this.url;
    this.token = "";
  }

  /**
   * Runs a `coracle` command as the admin, and returns its output.
   * @param {string} line @param {string[]} words Additional arguments, which may contain spaces.
   */
  async run(line, ...words) {
    const { stdout } = await execute(BINARY, [...line.split(" "), ...words], { env: this.env, cwd: this.directory });
    return stdout.trim();
  }

  /** Runs a line that the console shows, as the admin would paste it. @param {string} line */
  shell(line) {
    const env = { ...this.env, CORACLE_TOKEN: this.token, BINARY };
    return execute("sh", ["-c", `coracle() { "$BINARY" "$@"; }\n${line}`], { env, cwd: this.directory });
  }

  /** Returns a sign-in link for the console of n1. */
  async link(token = this.token) {
    const { stdout } = await execute(BINARY, ["ui", "--endpoint", this.url], {
      env: { ...this.env, CORACLE_TOKEN: token || undefined },
    });
    return stdout.trim();
  }

  /** @param {string} method @param {string} path @param {object | string} [body] */
  request(method, path, body) {
    const headers = { Authorization: `Bearer ${this.token}`, "Content-Type": "application/json" };
    return fetch(this.url + path, { method, headers, body: typeof body === "object" ? JSON.stringify(body) : body });
  }

  /** @param {string} path */
  async get(path) {
    return (await this.request("GET", path)).json();
  }
}

/**
 * Returns the first of `count` consecutive ports below the ephemeral range. Throws if any of them is in use.
 * @param {number} count
 */
export async function freePorts(count) {
  const first = randomInt(10_000, 20_000);
  for (let port = first; port < first + count; port++) {
    const sockets = [createServer().listen(port, "127.0.0.1"), createSocket("udp4").bind(port, "127.0.0.1")];
    await Promise.all(sockets.map((socket) => once(socket, "listening"))).finally(() =>
      sockets.forEach((socket) => socket.close()),
    );
  }
  return first;
}
