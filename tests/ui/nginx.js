// Runs nginx as a reverse proxy for a cluster's first node.

/** @import { TestContext } from "node:test" */
/** @import { Cluster } from "./nodes.js" */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { eventually, freePorts } from "./nodes.js";

const CERTIFICATE = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=proxy -keyout key -out crt";

/**
 * Runs nginx until the test ends, and returns its port.
 * @param {TestContext} t @param {Cluster} cluster
 * @param {{tls?: boolean, upstream?: string, more?: string}} options `more` follows the line `proxy_pass`.
 */
export async function nginx(t, cluster, { tls = false, upstream = cluster.url, more = "" } = {}) {
  const [directory, port] = [mkdtempSync(join(cluster.directory, "nginx-")), await eventually(() => freePorts(1))];
  if (tls) execFileSync("openssl", CERTIFICATE.split(" "), { cwd: directory, stdio: "ignore" });
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((kind) => `${kind}_temp_path ${kind};`);
  const listen = `listen 127.0.0.1:${port}${tls ? " ssl; ssl_certificate crt; ssl_certificate_key key" : ""};`;
  // In single-process mode, nginx does not switch to a user who cannot read the directory.
  writeFileSync(
    join(directory, "nginx.conf"),
    `daemon off; master_process off; pid pid; events {}
     http { access_log off; ${temporary.join(" ")} server { ${listen} location / { proxy_pass ${upstream}; ${more} } } }`,
  );
  const child = spawn("nginx", ["-e", "stderr", "-p", directory, "-c", join(directory, "nginx.conf")], {
    stdio: "ignore",
  });
  const kill = () => child.kill("SIGKILL");
  process.once("exit", kill);
  child.once("exit", () => process.off("exit", kill));
  t.after(() => cluster.kill(child));
  await once(child, "spawn");
  await eventually(async () => {
    const socket = connect(port, "127.0.0.1");
    await once(socket, "connect").finally(() => socket.destroy());
  });
  return port;
}
