/**
 * Starts servers for trying things out, and stops them on Ctrl-C. Their data are removed then.
 *
 * ```
 * deno task servers nats redis etcd-cluster
 * ```
 *
 * @module
 */

import process from "node:process";
import { type ClusterName, CLUSTERS, startCluster } from "./clusters.ts";
import { startServer } from "./server.ts";
import { type ServerName, SERVERS } from "./servers.ts";

const names = process.argv.slice(2);
const known = [...Object.keys(SERVERS), ...Object.keys(CLUSTERS)];
const unknown = names.filter((name) => !known.includes(name));
if (names.length === 0 || unknown.length > 0) {
  for (const name of unknown) console.error(`There is no server "${name}".`);
  console.error(`Usage: deno task servers NAME…\nNames: ${known.join(", ")}`);
  process.exit(2);
}

const interrupted = new Promise<void>((resolve) => {
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => resolve());
});
const servers: AsyncDisposable[] = [];
try {
  for (const name of names) {
    if (Object.hasOwn(CLUSTERS, name)) {
      const cluster = await startCluster(name as ClusterName);
      servers.push(cluster);
      console.log(`${name} ${cluster.url}, process ids ${cluster.members.map(({ pid }) => pid).join(" ")}`);
      continue;
    }
    const server = await startServer(name as ServerName);
    servers.push(server);
    console.log(`${name.padEnd(9)} ${server.url.padEnd(50)} ${server.attempt}`);
  }
  console.log("Ctrl-C stops them and removes their data.");
  await interrupted;
} catch (error) {
  console.error((error as Error).message);
  process.exitCode = 1;
} finally {
  for (const server of servers) await server[Symbol.asyncDispose]();
}
process.exit();
