// Prints the calls a second of one process.
//
// Usage: node calls.mjs coracle|etcd IN_FLIGHT SECONDS ENDPOINT

const [system, inFlight, seconds, endpoint] = process.argv.slice(2);
const value = "x".repeat(128);

/** @returns {Promise<{put: (key: string) => Promise<unknown>, close: () => void}>} */
async function connect() {
  const library = await import(system === "coracle" ? "coracle-client" : "etcd3");
  if (system === "coracle") {
    const client = new library.Client({ endpoints: [endpoint] });
    const fsm = client.fsm(process.env.FSM);
    return { put: (key) => fsm.command("put", { key, value }), close: () => client.close() };
  }
  const client = new library.Etcd3({ hosts: endpoint });
  return { put: (key) => client.put(key).value(value).exec(), close: () => client.close() };
}

const { put, close } = await connect();
await put("first");
const began = performance.now();
let made = 0;

async function call() {
  while (performance.now() - began < Number(seconds) * 1000) await put(`k${`${++made % 10_000}`.padStart(4, "0")}`);
}

await Promise.all(Array.from({ length: Number(inFlight) }, call));
console.log((made * 1000) / (performance.now() - began));
close();
