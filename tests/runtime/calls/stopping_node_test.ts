/** A caller whose registry lags behind calls a node that stops. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, createService, jsonLogger, SILENT, system as realSystem } from "../../../mod.ts";
import { createMemoryRegistry, MemoryRegistryStore } from "../../../runtime/registry/memory/memory.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { definition, registryThat } from "../../support/worlds/service_world.ts";

for (const transport of ["ws", "grpc", "http"]) {
  test(`a node that says over ${transport} that it stops is left out without a warning`, async () => {
    const system = await realSystem();
    await using real = createMemoryRegistry({ system, store: new MemoryRegistryStore(system.clock) });
    const registry = registryThat(real, { deregister: () => Promise.resolve() });
    const options = { registry, transport, broker: "memory" };
    const start = async (id: string) => {
      const service = createService({ ...options, id, address: "127.0.0.1:0", log: SILENT });
      await service.handle(definition, { hello: () => id, hang() {} }).start();
      return service;
    };
    await using leaving = await start("a");
    await using _staying = await start("b");
    const lines = [];
    const log = jsonLogger((line) => lines.push(JSON.parse(line)), { level: "debug" });
    await using mesh = await connect({ ...options, log, selector: "roundrobin" });
    const call = () => mesh.call("greeter", "Greeter.Hello");
    for (let i = 0; i < 4; i++) await call();

    const stopped = leaving.stop();
    const isLogged = () => /left out|ejected/.test(JSON.stringify(lines));
    await until(async () => (await call(), isLogged()));
    await stopped;
    assert.match(JSON.stringify(lines), /node left out, as it stops/);
    assert.deepEqual(lines.filter(({ level }) => level === "warn"), []);
    assert.doesNotMatch(await mesh.metrics(), /^muon_client_ejections_total/m);
  });
}
