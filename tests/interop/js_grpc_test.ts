/** grpc-js and connect-node, which run on Node, call muon over gRPC and are called by it. */
// test: heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { type CallOptions, connect, createService, SILENT, system } from "../../mod.ts";
import { ProtoShop, ShopService } from "../fixtures/proto_shop.ts";
import { visit, VISITED } from "../fixtures/visit_shop.ts";
import { spawnOn } from "../support/processes.ts";
import { NEEDS_LINUX } from "../support/systems.ts";

test("grpc-js and connect-node make and serve all four kinds of calls, with and without gzip", async () => {
  await using service = createService({ registry: "memory", broker: "memory", log: SILENT }).handle(
    new ProtoShop(),
  );
  await service.start();
  await using peers = spawnOn("node", "tests/fixtures/grpc_peers.ts", { args: [service.address!] });
  const { value: line } = await peers.lines().next();
  assert.ok(line, peers.stderr);
  const shop = service.client(ShopService);
  for (const library of ["grpc-js", "connect-node"]) {
    const { saw, port }: { saw: unknown; port: number } = JSON.parse(line)[library];
    assert.deepEqual(saw, VISITED, `${library} calls muon`);
    for (const more of [{}, { compression: "gzip" }] as const) {
      const options: CallOptions = { address: `grpc://127.0.0.1:${port}`, timeout: 60_000, ...more };
      const visited = await visit({
        getItem: (input) => shop.getItem(input, options),
        watch: (input) => shop.watch(input, options),
        upload: (items) => shop.upload(items, options),
        haggle: (offers) => shop.haggle(offers, options),
      });
      assert.deepEqual(visited, VISITED, `muon calls ${library}`);
    }
    await assert.rejects(shop.getItem({ id: 1n }, { address: `127.0.0.1:${port}`, timeout: 60_000 }), {
      detail: new RegExp(`; for a server of gRPC, call grpc://127.0.0.1:${port}, or grpcs:// with TLS$`),
      notProcessed: true,
    });
    await assert.rejects(
      shop.getItem({ id: 1n }, { address: `ws://127.0.0.1:${port}`, timeout: 60_000 }),
      ({ detail }) => !detail.includes("grpc://"),
    );
  }
});

test(
  "dns+grpc balances over servers of grpc-js, which get the name as :authority",
  { skip: NEEDS_LINUX },
  async () => {
    await using servers = spawnOn("node", "tests/fixtures/grpc_echo_servers.ts");
    const { value: port } = await servers.lines().next();
    assert.ok(port, servers.stderr);
    const machine = await system();
    const platform = new Proxy(machine.platform, {
      get: (real, name) =>
        name === "lookUpHost" ? () => Promise.resolve(["127.0.0.1", "127.0.0.2"]) : real[name],
    });
    await using mesh = await connect({
      system: { ...machine, platform },
      registry: "memory",
      selector: "roundrobin",
      log: SILENT,
    });
    const options = {
      address: `dns+grpc://payments:${port}`,
      contentType: "application/json",
      timeout: 60_000,
    };
    const call = (input: string, more?: CallOptions) =>
      mesh.call<string>("payments", "Payments.Where", input, { ...options, ...more });
    const twice = async (more?: CallOptions) => [await call("go", more), await call("go", more)].sort();
    assert.deepEqual(await twice(), [`127.0.0.1 payments:${port}`, `127.0.0.2 payments:${port}`]);
    assert.deepEqual(await twice({ authority: "pay.example" }), [
      "127.0.0.1 pay.example",
      "127.0.0.2 pay.example",
    ]);
    const stopped = await call("stop");
    for (let n = 0; n < 3; n++) assert.ok(!(await twice()).includes(stopped));
  },
);
