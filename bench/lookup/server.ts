/**
 * Starts the server of a registry. Its address is the value of `--registry`.
 *
 *   server.ts consul|kubernetes|zookeeper
 */
import process from "node:process";
import { askKubernetes } from "../../tools/servers/kubernetes.ts";
import { startServer } from "../../tools/servers/server.ts";
import type { ServerName } from "../../tools/servers/servers.ts";
import { serve } from "../load.ts";

const name = process.argv[2] as ServerName;
const server = await startServer(name);
if (name === "kubernetes") {
  const pods = "/api/v1/namespaces/default/pods";
  const spec = { containers: [{ name: "a", image: "a" }] };
  await askKubernetes(server.setup, `POST ${pods}`, { metadata: { name: "bench" }, spec });
  const status = { conditions: [{ type: "Ready", status: "True" }] };
  await askKubernetes(server.setup, `PATCH ${pods}/bench/status`, { status });
}
serve(name === "kubernetes" ? `${server.url}&pod=bench` : `${name}://${server.address}`);
