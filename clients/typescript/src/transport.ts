// HTTP transports based on `fetch` and on the Node.js `http` and `https` modules.

import type { Settings } from "./context.js";

const CONNECT_TIMEOUT_MS = 2000;
/** How long an idle connection is kept. It is short, so that a firewall does not silently drop the connection. */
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

/** A response whose headers have been received. */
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

/** A failure that occurred before any byte of the request was sent. */
export class NotSent extends Error {}

export function transportFor(settings: Settings): Transport {
  return settings.fetch ? fetchTransport(settings.fetch, settings.isBrowser) : nodeTransport(settings.ca);
}

function fetchTransport(send: typeof fetch, isBrowser: boolean): Transport {
  async function* chunks(body: ReadableStream<Uint8Array> | null): AsyncGenerator<Uint8Array> {
    // Use a reader, because not all browsers can iterate over a stream.
    const reader = body?.getReader();
    for (let read = await reader?.read(); read && !read.done; read = await reader?.read()) yield read.value;
  }
  return {
    // `fetch` does not report whether a failed request was sent, so this transport never throws `NotSent`.
    async open({ method, url, headers, body, isHeld, signal }) {
      // Bypass the browser's cache, which would delay a request until an earlier one for the same URL is answered.
      const hints = isBrowser && isHeld ? ({ cache: "no-store", priority: "low" } as const) : {};
      const response = await send(url, { method, headers, body, signal, redirect: "error", ...hints });
      const header = (name: string) => response.headers.get(name) ?? undefined;
      return { status: response.status, header, body: chunks(response.body) };
    },
    close() {},
  };
}

function nodeTransport(ca: string | undefined): Transport {
  const [http, https] = [process.getBuiltinModule("node:http"), process.getBuiltinModule("node:https")];
  const net = process.getBuiltinModule("node:net");
  const plain = new http.Agent({ keepAlive: true, timeout: IDLE_TIMEOUT_MS });
  const encrypted = new https.Agent({ keepAlive: true, timeout: IDLE_TIMEOUT_MS, ca, minVersion: "TLSv1.3" });
  const dropIdle = () => {
    const idle = [plain, encrypted].flatMap((agent) => Object.values(agent.freeSockets).flat());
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
          // Exclude the DNS lookup from the connect timeout, because a retry would only repeat a slow lookup.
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
          // If one pooled connection was dropped, the other idle connections probably were too.
          if (request.reusedSocket) dropIdle();
          // The error has no message of its own if the name has several addresses, as localhost does.
          const causes: Error[] = (error as AggregateError).errors ?? [error];
          reject(isConnected ? error : new NotSent(causes.map((cause) => cause.message).join(", ")));
        });
        // Node.js's own `signal` option emits an error that is unhandled if the socket has just returned to the pool.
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
