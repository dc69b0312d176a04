/**
 * Follows docs/guides/several_hosts.md on two network namespaces, then pulls the cable between them.
 *
 * @module
 */

import assert from "node:assert/strict";
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import { currentRuntime, ROOT } from "../../../tools/runtimes.ts";
import { KEY } from "../gossip.ts";
import { Namespace } from "../namespace.ts";
import { snippetsOf } from "../snippets.ts";

/** @param options `outage`: how long the cable stays out after the service is gone, in ms. `ip6`: gossip uses IPv6. */
export async function callAndPullCable({ outage = 0, ip6 = false } = {}): Promise<void> {
  const page = await readFile(join(ROOT, "docs/guides/several_hosts.md"), "utf8");
  const guide = page.split(/^## /m).find((section) => section.startsWith("Connect two machines"))!;
  const env = Object.fromEntries(
    [...guide.matchAll(/^export (\w+)=(.*)$/gm)].map((
      [, name, value],
    ) => [name, value!.replace("<the key>", KEY)]),
  );
  // Inside the tree, so that the programs find the package.
  const app = `tests/.scratch-hosts-${process.pid}`;
  await mkdir(join(ROOT, app));
  await using _ = { [Symbol.asyncDispose]: () => rm(join(ROOT, app), { recursive: true }) };
  for (const { file, code } of snippetsOf(await readFile(join(ROOT, "docs/start.md"), "utf8"))) {
    await writeFile(join(ROOT, app, file!), code.replace('{ namespace: "greeter" }', "{}"));
  }
  await using first = await Namespace.open();
  await using second = await Namespace.open();
  await first.plug(second);
  if (ip6) env.MUON_REGISTRY = "gossip://[fd00::1]";
  for (const [index, host] of ip6 ? [first, second].entries() : []) {
    await host.shell(
      `echo 1 > /proc/sys/net/ipv6/conf/cable/keep_addr_on_down; ip addr add fd00::${
        index + 1
      }/64 dev cable nodad`,
    );
  }

  const on = (host: number) => ip6 ? { ...env, MUON_GOSSIP_ADVERTISE: `[fd00::${host}]` } : env;
  const runtime = currentRuntime();
  const args = /^deno run -A greeter.ts (.*)$/m.exec(guide)![1]!.split(" ");
  await using service = first.spawnOn(runtime, `${app}/greeter.ts`, { args, env: on(1) });
  await service.ready(/started/);
  await using client = second.spawnOn(runtime, `${app}/client.ts`, { env: on(2) });
  assert.deepEqual([await client.exited, client.stdout], [0, "Hello John\n"], client.stderr);

  await using watcher = second.spawnOn(runtime, "tests/fixtures/registrant.ts", {
    args: ["gossip", "default", "w"],
    env: on(2),
  });
  await watcher.ready(/sees greeter-\S+ w\.\n$/);
  await second.shell("ip link set cable down");
  await watcher.ready(/sees w\.\n$/);
  await setTimeout(outage);
  await second.shell("ip link set cable up");
  await watcher.ready(/sees greeter-\S+ w\.\n$/);
  await service.stop();
  await watcher.ready(/sees w\.\n$/);
  assert.ok(!service.stderr.includes(KEY));
}
