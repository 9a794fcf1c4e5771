// One HTTP request: by `fetch`, or by the modules of Node.js.

import type { Settings } from "./context.js";

const CONNECT_TIMEOUT_MS = 2000;
/** An unused connection is kept so briefly that no firewall has a reason to forget it. */
const IDLE_TIMEOUT_MS = 4000;

export interface Request {
  method: string;
  url: string;
  headers: Record<string, string>;
  body: Uint8Array<ArrayBuffer> | undefined;
  /** The request is a watch or a wait. */
  isHeld: boolean;
  signal: AbortSignal;
}

/** A response whose head has come. */
export interface Stream {
  status: number;
  header(name: string): string | undefined;
  body: AsyncIterable<Uint8Array>;
  /** Lets the process end although the stream is open. */
  unref?(): void;
}

export interface Transport {
  open(request: Request): Promise<Stream>;
  close(): void;
}

/** No byte of the request has left. */
export class NotSent extends Error {}

export function transportFor(settings: Settings): Transport {
  return settings.fetch ? byFetch(settings.fetch, settings.isBrowser) : byNode(settings.ca);
}

function byFetch(send: typeof fetch, isBrowser: boolean): Transport {
  async function* pieces(body: ReadableStream<Uint8Array> | null): AsyncGenerator<Uint8Array> {
    // Not all browsers can iterate over a stream.
    const reader = body?.getReader();
    for (let read = await reader?.read(); read && !read.done; read = await reader?.read()) yield read.value;
  }
  return {
    // A browser does not say whether a request that failed has left, so none is `NotSent`.
    async open({ method, url, headers, body, isHeld, signal }) {
      // A browser's cache would keep a request back until an earlier one for the same URL is answered.
      const manner = isBrowser && isHeld ? ({ cache: "no-store", priority: "low" } as const) : {};
      const response = await send(url, { method, headers, body, signal, redirect: "error", ...manner });
      const header = (name: string) => response.headers.get(name) ?? undefined;
      return { status: response.status, header, body: pieces(response.body) };
    },
    close() {},
  };
}

function byNode(ca: string | undefined): Transport {
  const [http, https] = [process.getBuiltinModule("node:http"), process.getBuiltinModule("node:https")];
  const net = process.getBuiltinModule("node:net");
  const plain = new http.Agent({ keepAlive: true, timeout: IDLE_TIMEOUT_MS });
  const encrypted = new https.Agent({ keepAlive: true, timeout: IDLE_TIMEOUT_MS, ca, minVersion: "TLSv1.3" });
  const dropIdle = () => {
    const idle = [plain, encrypted].flatMap((it) => Object.values(it.freeSockets).flat());
    for (const socket of idle) socket?.destroy();
  };
  return {
    open: ({ method, url, headers, body, signal }) =>
      new Promise((resolve, reject) => {
        const isTls = url.startsWith("https:");
        const options = { method, headers, agent: isTls ? encrypted : plain };
        const request = (isTls ? https : http).request(url, options, (response) => {
          const header = (name: string) => response.headers[name]?.toString();
          resolve({ status: response.statusCode ?? 0, header, body: response, unref: () => response.socket?.unref() });
        });
        let isConnected = false;
        request.on("socket", (socket) => {
          isConnected = request.reusedSocket;
          if (isConnected) return;
          const giveUp = () => request.destroy(new Error("timed out while connecting"));
          // A name may take all of the attempt's time, since the next attempt would have to ask again.
          let timer = net.isIP(request.host) ? setTimeout(giveUp, CONNECT_TIMEOUT_MS) : undefined;
          socket.once("lookup", () => {
            if (!request.destroyed) timer ??= setTimeout(giveUp, CONNECT_TIMEOUT_MS);
          });
          request.once("close", () => clearTimeout(timer));
          socket.once(isTls ? "secureConnect" : "connect", () => {
            isConnected = true;
            clearTimeout(timer);
          });
        });
        request.on("error", (error) => {
          // What has forgotten this connection has forgotten the others too.
          if (request.reusedSocket) dropIdle();
          // The error has no message of its own if the name has several addresses, as localhost does.
          const causes: Error[] = (error as AggregateError).errors ?? [error];
          reject(isConnected ? error : new NotSent(causes.map((it) => it.message).join(", ")));
        });
        // Node.js would end it with an error, which nobody catches if the connection has just become free.
        signal.addEventListener("abort", () => {
          reject(new (isConnected ? Error : NotSent)("timed out"));
          request.destroy();
        });
        request.end(body);
      }),
    close() {
      plain.destroy();
      encrypted.destroy();
    },
  };
}
