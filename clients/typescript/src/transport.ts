// One HTTP request: by `fetch`, or by the modules of Node.js.

import type { Settings } from "./context.js";

const CONNECT_TIMEOUT_MS = 2000;

export interface Request {
  url: string;
  headers: Record<string, string>;
  /** None makes it a GET. */
  body: Uint8Array<ArrayBuffer> | undefined;
  signal: AbortSignal;
}

/** A response whose head has come. */
export interface Stream {
  status: number;
  header(name: string): string | undefined;
  body: AsyncIterable<Uint8Array>;
}

export interface Transport {
  open(request: Request): Promise<Stream>;
  close(): void;
}

/** No byte of the request has left. */
export class NotSent extends Error {}

export function transportFor(settings: Settings): Transport {
  return settings.fetch ? byFetch(settings.fetch) : byNode(settings.ca);
}

function byFetch(send: typeof fetch): Transport {
  async function* pieces(body: ReadableStream<Uint8Array> | null): AsyncGenerator<Uint8Array> {
    // Not all browsers can iterate over a stream.
    const reader = body?.getReader();
    for (let read = await reader?.read(); read && !read.done; read = await reader?.read()) yield read.value;
  }
  return {
    // A browser does not say whether a request that failed has left, so none is `NotSent`.
    async open({ url, headers, body, signal }) {
      const response = await send(url, { method: body ? "POST" : "GET", headers, body, signal, redirect: "error" });
      const header = (name: string) => response.headers.get(name) ?? undefined;
      return { status: response.status, header, body: pieces(response.body) };
    },
    close() {},
  };
}

function byNode(ca: string | undefined): Transport {
  const [http, https] = [process.getBuiltinModule("node:http"), process.getBuiltinModule("node:https")];
  const plain = new http.Agent({ keepAlive: true });
  const encrypted = new https.Agent({ keepAlive: true, ca, minVersion: "TLSv1.3" });
  return {
    open: ({ url, headers, body, signal }) =>
      new Promise((resolve, reject) => {
        const isTls = url.startsWith("https:");
        const options = { method: body ? "POST" : "GET", headers, signal, agent: isTls ? encrypted : plain };
        const request = (isTls ? https : http).request(url, options, (response) => {
          const header = (name: string) => response.headers[name]?.toString();
          resolve({ status: response.statusCode ?? 0, header, body: response });
        });
        let isConnected = false;
        request.on("socket", (socket) => {
          isConnected = request.reusedSocket;
          if (isConnected) return;
          const timer = setTimeout(() => request.destroy(new Error("no connection in time")), CONNECT_TIMEOUT_MS);
          request.once("close", () => clearTimeout(timer));
          socket.once(isTls ? "secureConnect" : "connect", () => {
            isConnected = true;
            clearTimeout(timer);
          });
        });
        request.on("error", (error) => reject(isConnected ? error : new NotSent(error.message)));
        request.end(body);
      }),
    close() {
      plain.destroy();
      encrypted.destroy();
    },
  };
}
