/** Two programs behind sidecars, of which one becomes unhealthy. */
// test: once
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { until } from "../../../testing/conformance/real_time.ts";
import { Deployment } from "./deployment.ts";

async function startProgram(system: Deployment) {
  const state = { status: 200, events: 0 };
  const server = createServer((request, response) => {
    if (request.resume().method === "POST") state.events++;
    response.writeHead(state.status, { connection: "close" }).end();
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const sidecar = system.muon([
    "sidecar",
    "--json",
    "--sidecar_address=127.0.0.1:0",
    "--server_name=worker",
    `--server_address=127.0.0.1:${(server.address() as AddressInfo).port}`,
    "--healthcheck_url=/health",
    "--healthcheck_interval=50ms",
    "--subscribe=tasks=/tasks",
    "--log_level=info",
  ]);
  await sidecar.ready(/"event":"ready"/);
  return { state, sidecar, [Symbol.dispose]: () => void server.close() };
}

test(
  "a sidecar leaves stored events to another node while its program is unhealthy",
  { timeout: 120_000 },
  async () => {
    await using system = new Deployment({});
    using good = await startProgram(system);
    using bad = await startProgram(system);
    const mesh = await system.connect();
    bad.state.status = 503;
    await bad.sidecar.ready(/a subscription pauses/);
    for (let n = 0; n < 50; n++) await mesh.publish("tasks", {});
    await until(() => good.state.events === 50);
    bad.state.status = 200;
    await bad.sidecar.ready(/a subscription resumes/);
    const [record] = await mesh.registry.getService("worker");
    assert.deepEqual(record!.nodes.map(({ metadata }) => metadata.muon_unready), [undefined, undefined]);
  },
);
