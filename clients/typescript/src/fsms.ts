// Creates, lists and removes fsms.

import { type Cluster, fsmPath } from "./cluster.js";
import { BadCall, CoracleError, errorOf, NotApplied, RETRY_HINT, Unknown } from "./errors.js";
import { type Response, text } from "./exchange.js";
import { toJson } from "./json.js";
import { checkOptions, type OptionNames } from "./options.js";

/** The default timeout for creating an fsm, in milliseconds. It is long because the nodes compile the plugin. */
const CREATE_TIMEOUT = 300_000;

const CREATE_OPTIONS: OptionNames<CreateFsmOptions> = {
  plugin: true,
  config: true,
  limits: true,
  replicas: true,
  timeoutMs: true,
  signal: true,
};

export interface CreateFsmOptions {
  /** The plugin's bytes, the SHA-256 digest of a plugin stored in the cluster, or a file path (Node.js only). */
  plugin: Uint8Array | ArrayBuffer | string;
  /** The plugin's settings. */
  config?: Record<string, string>;
  /** The limits that differ from the defaults, by name. */
  limits?: Record<string, number>;
  /** The number of nodes that run the fsm. The default comes from the tenant's or the cluster's placement rule. */
  replicas?: number;
  /** The timeout that applies once the cluster has responded, including compilation. The default is five minutes. */
  timeoutMs?: number;
  signal?: AbortSignal;
}

/** The description of an fsm. */
export interface FsmInfo {
  name: string;
  /** The SHA-256 of its plugin. */
  plugin: string;
  config: Record<string, string>;
  limits: Record<string, number>;
  /** The fsm's state on the node that responded. */
  state: string;
}

function isAbsent(error: unknown): boolean {
  return error instanceof CoracleError && error.code === "not-found";
}

export async function createFsm(cluster: Cluster, name: string, options: CreateFsmOptions): Promise<FsmInfo> {
  checkOptions("createFsm", options, CREATE_OPTIONS);
  const { config = {}, limits = {}, replicas, timeoutMs = CREATE_TIMEOUT, signal } = options;
  const [path, deadline] = [fsmPath(name), performance.now() + timeoutMs];
  const { digest, file } = await readPlugin(options.plugin);
  const body = new TextEncoder().encode(toJson({ plugin: digest, config, limits, replicas }));
  const put = (path: string, body: Uint8Array<ArrayBuffer>, kind: string, writes: boolean) => {
    const headers = { "content-type": `application/${kind}` };
    return cluster.sendWithRetries({ method: "PUT", path, body, headers, deadline, timeoutMs, signal }, writes);
  };
  try {
    // Probe with the normal timeout first, so that an unreachable cluster fails quickly.
    await cluster.sendWithRetries({ path, deadline: Math.min(deadline, cluster.deadline()), signal });
  } catch (error) {
    if (!(error instanceof NotApplied && isAbsent(error))) throw error;
  }
  const response = await put(path, body, "json", true).catch(async (error) => {
    if (!file || !isAbsent(error)) throw error;
    await put(`/v1/plugins/${digest}`, file, "wasm", false);
    return put(path, body, "json", true);
  });
  if (!namesFsm(response, name)) throw new CoracleError(notFromNode(response), "bad-reply");
  return parseFsmInfos(response)[0];
}

export async function listFsms(cluster: Cluster, options: { signal?: AbortSignal }): Promise<FsmInfo[]> {
  checkOptions("listFsms", options, { signal: true });
  const { signal } = options;
  return parseFsmInfos(
    await cluster.sendWithRetries({ path: "/v1/fsms", deadline: cluster.deadline(), signal }),
    "fsms",
  );
}

export async function removeFsm(cluster: Cluster, name: string, options: { signal?: AbortSignal }): Promise<void> {
  checkOptions("removeFsm", options, { signal: true });
  const { signal } = options;
  try {
    const response = await cluster.sendWithRetries(
      { method: "DELETE", path: fsmPath(name), deadline: cluster.deadline(), signal },
      true,
    );
    if (!namesFsm(response, name)) {
      throw errorOf({ code: "bad-reply", detail: notFromNode(response) }, true, RETRY_HINT);
    }
  } catch (error) {
    // "Not found" after a lost response means that the earlier attempt removed the fsm.
    if (!(error instanceof Unknown && isAbsent(error))) throw error;
  }
}

async function readPlugin(
  plugin: CreateFsmOptions["plugin"],
): Promise<{ digest: string; file?: Uint8Array<ArrayBuffer> }> {
  if (typeof plugin === "string" && /^[\da-f]{64}$/.test(plugin)) return { digest: plugin };
  try {
    const isFile = typeof plugin === "string";
    const bytes = isFile ? await process.getBuiltinModule("node:fs").promises.readFile(plugin) : plugin;
    if (!(bytes.byteLength > 0)) throw new RangeError("the plugin is empty");
    const file = new Uint8Array(bytes);
    const digest = new Uint8Array(await crypto.subtle.digest("SHA-256", file));
    return { digest: Array.from(digest, (byte) => byte.toString(16).padStart(2, "0")).join(""), file };
  } catch (error) {
    throw new BadCall(`cannot read the plugin: ${error}; expected bytes, a SHA-256 digest or a file path`, "bad-call");
  }
}

/** Distinguishes a node's response from a page that a proxy sends with status 200. */
function namesFsm({ body }: Response, name: string): boolean {
  try {
    // The tenant is not compared, because it may be implied.
    return JSON.parse(text(body)).name.split("/").pop() === name.split("/").pop();
  } catch {
    return false;
  }
}

function notFromNode({ body }: Response): string {
  return `the response is not from a Coracle node: ${JSON.stringify(text(body.subarray(0, 80)))}`;
}

function parseFsmInfos(response: Response, member?: string): FsmInfo[] {
  try {
    const document = JSON.parse(text(response.body));
    const fsms: FsmInfo[] = member ? document[member] : [document];
    return fsms.map(({ name, plugin, config, limits, state }) => ({ name, plugin, config, limits, state }));
  } catch {
    throw new CoracleError(notFromNode(response), "bad-reply");
  }
}
