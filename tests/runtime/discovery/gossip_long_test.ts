/** The gossip registry on real sockets, for minutes. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { machinePeers } from "../../../adapters/net/peers.ts";
import { machineEntropy } from "../../../adapters/machine/random.ts";
import { parseAddress } from "../../../runtime/base/system/host_port.ts";
import { greeter } from "../../../testing/conformance/registry.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { spawnOn } from "../../support/processes.ts";
import { KEY, startMember } from "../../support/gossip.ts";
import { callAndPullCable } from "../../support/suites/two_hosts.ts";

test(
  "two hosts on IPv6 find each other again after 50 s without a cable",
  { skip: without("namespaces") },
  () => callAndPullCable({ outage: 45_000, ip6: true }),
);

test("a member's memory stays bounded under 1 GB of hostile streams and 100,000 datagrams", async () => {
  await using seed = await startMember();
  await using victim = spawnOn(currentRuntime(), "tests/fixtures/registrant.ts", {
    args: ["gossip", seed.address, "victim"],
    env: { MUON_GOSSIP_KEY: KEY, MUON_GOSSIP_ADDRESS: "127.0.0.1:0" },
  });
  await victim.ready(/sees victim/);
  const peak = () =>
    Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${victim.pid}/status`, "utf8"))![1]) >> 10;
  const before = peak();
  const target = { ip: "127.0.0.1", port: parseAddress(seed.members()[1]!.address).port };
  const attacker = await machinePeers.bind({
    ...target,
    port: 0,
    datagram() {},
    accept: () => assert.fail(),
  });
  // The start of an encrypted message of 8 MB.
  const unfinished = new Uint8Array(1_000_000);
  unfinished.set([10, 0, 0x7f]);
  let open = 0;
  for (let round = 0; round < 1_000; round++, open++) {
    attacker.connect(target, { data() {}, closed: () => open-- }).write(unfinished);
    for (let i = 0; i < 100; i++) {
      attacker.send(machineEntropy.fill(new Uint8Array(14 * i + 1)).fill(1, 0, 1), target);
    }
    await setTimeout(5);
    await until(() => open < 50);
  }
  await until(() => open === 0);
  attacker.close();
  await seed.register(greeter("1", "after"), { ttl: 600_000 });
  await victim.ready(/sees after/);
  console.log(`peak memory: ${before} MB before the attack, ${peak()} MB after it`);
  assert.ok(peak() - before < 300);
  assert.ok(victim.stderr.match(/gossip message rejected/g)!.length <= 5);
});
