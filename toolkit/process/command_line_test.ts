import assert from "node:assert/strict";
import { test } from "node:test";
import { freePorts } from "../../tools/servers/server.ts";
import { readCommandLine } from "./command_line.ts";

const orders = [["registry", "mesh"], ["registry", "caller"], ["caller", "mesh"], ["caller", "registry"]];

for (const [first, second] of orders) {
  test(`${first} and ${second} share one registry, which may have a fixed port`, async () => {
    const [port] = await freePorts(1);
    const args = [
      "--registry=gossip",
      `--gossip_address=127.0.0.1:${port}`,
      "--broker=memory",
      "--log_level=error",
    ];
    await using line = await readCommandLine(args, { flags: {} });
    await line[first]();
    await line[second]();
    const nodes = [{ id: "1", address: "127.0.0.1:1", metadata: {} }];
    const record = { name: "prices", version: "1.0.0", metadata: {}, endpoints: [], nodes };
    await (await line.registry()).register(record, { ttl: 60_000 });
    assert.equal((await (await line.mesh()).registry.getService("prices")).length, 1);
  });
}
