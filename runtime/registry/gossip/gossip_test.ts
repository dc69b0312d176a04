/** The registry on real sockets. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { system as machine } from "../../../mod.ts";
import { greeter, testRegistry } from "../../../testing/conformance/registry.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { KEY, startMember } from "../../../tests/support/gossip.ts";
import { registryPair } from "../../../tests/support/registry_pair.ts";
import { sleep } from "../../base/system/clock.ts";
import { parseAddress } from "../../base/system/host_port.ts";

const system = await machine();

testRegistry({
  name: "gossip",
  async create() {
    // With a virtual clock, no time to live depends on the machine's load.
    const clock = new VirtualClock({ settle: () => sleep(system.clock, 1) });
    const here = await startMember({ system: { ...system, clock } });
    const opened = [here, await startMember({ system: { ...system, clock }, seeds: [here.address] })];
    const ticking = setInterval(() => clock.step(clock.now() + 1) || clock.after(1, () => {}), 10);
    const pair = registryPair(() => opened.shift()!);
    return {
      ...pair,
      advance: (ms) => clock.advance(ms),
      async [Symbol.asyncDispose]() {
        await pair[Symbol.asyncDispose]();
        clearInterval(ticking);
      },
    };
  },
});

test("a member joins through a DNS name, and fetches a record that is larger than a datagram", async () => {
  await using a = await startMember();
  await using b = await startMember({ seeds: [a.address.replace("127.0.0.1", "localhost")] });
  const record = {
    ...greeter("1", "a"),
    metadata: { large: Array.from({ length: 20_000 }, Math.random).join() },
  };
  await a.register(record, { ttl: 600_000 });
  await until(async () => (await b.listServices()).length === 1);
  assert.deepEqual(await b.getService("greeter"), [record]);
});

test("a member rejects random datagrams and streams, and keeps working", async () => {
  await using a = await startMember();
  const target = { ip: "127.0.0.1", port: parseAddress(a.address).port };
  const peers = await system.platform.peers!();
  const attacker = await peers.bind({ ...target, port: 0, datagram() {}, accept: () => assert.fail() });
  for (let size = 1; size <= 60; size++) {
    const junk = system.entropy.fill(new Uint8Array(size)).fill(1, 0, 1);
    attacker.send(junk, target);
    const connection = attacker.connect(target, { data: () => connection.close(), closed() {} });
    connection.write(junk);
  }
  await until(() => a.metrics!().includes("rejected_total 120\n"));
  attacker.close();
  await using b = await startMember({ seeds: [a.address] });
  await until(() => b.members().length === 2);
});

test("invalid settings fail the start, and the error shows no key", async () => {
  await using a = await startMember();
  await assert.rejects(
    startMember({ address: a.address }),
    /address is in use; choose another with --gossip_address/,
  );
  await assert.rejects(startMember({ keys: [], seeds: ["10.0.0.1"] }), /needs a key.*--gossip_insecure/);
  await assert.rejects(startMember({ keys: [], address: "10.0.0.1" }), /needs a key/);
  await assert.rejects(startMember({ keys: [KEY, "hunter2"] }), /Key 2 of --gossip_key must be(?!.*hunter2)/);
  await assert.rejects(startMember({ seeds: ["7946"] }), /Each seed in --registry_address must be host:port/);
  await assert.rejects(startMember({ keys: [btoa("k".repeat(24))] }), /must be 16 or 32 bytes/);
  await assert.rejects(startMember({ label: "x".repeat(256) }), /at most 255 bytes/);
});
