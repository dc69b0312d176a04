/** grpc-js and connect-node, which run on Node, call muon over gRPC and are called by it. */
// test: heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { type CallOptions, createService, SILENT } from "../../mod.ts";
import { ProtoShop, ShopService } from "../fixtures/proto_shop.ts";
import { visit, VISITED } from "../fixtures/visit_shop.ts";
import { spawnOn } from "../support/processes.ts";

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
  }
});
