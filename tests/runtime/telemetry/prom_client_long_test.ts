/** The recipe of docs/guides/health_and_metrics.md for metrics of one's own, with the real prom-client. */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { currentRuntime, ROOT } from "../../../tools/runtimes.ts";
import { fromNpm } from "../../../tools/servers/install.ts";
import { spawnOn } from "../../support/processes.ts";
import { blockWith } from "../../support/project.ts";

test("a service serves the metrics of prom-client beside muon's", async (t) => {
  // Inside the tree, so that the program finds the package.
  const folder = mkdtempSync(join(ROOT, "tests", ".scratch-prom-client-"));
  t.after(() => rmSync(folder, { recursive: true, force: true }));
  mkdirSync(join(folder, "node_modules"));
  const installed = join(fromNpm("prom-client@15.1.3"), "prom-client");
  symlinkSync(installed, join(folder, "node_modules", "prom-client"), "junction");
  writeFileSync(
    join(folder, "package.json"),
    '{ "type": "module", "dependencies": { "prom-client": "15" } }',
  );
  writeFileSync(
    join(folder, "main.ts"),
    `import { createService } from "../../mod.ts";
    const service = createService({ name: "shop", registry: "memory", broker: "memory" });
    ${await blockWith("docs/guides/health_and_metrics.md", "prom-client")}
    orders.inc();
    await service.start();
    console.log("listens at", service.address);`,
  );
  await using program = spawnOn(currentRuntime(), join(folder, "main.ts"));
  const [, address] = await program.ready(/listens at (\S+)\n/);

  const own = await fetch(`http://${address}/metrics/app`);
  assert.match(own.headers.get("content-type"), /^text\/plain/);
  assert.match(await own.text(), /^shop_orders_total 1$/m);
  const muons = await (await fetch(`http://${address}/metrics`)).text();
  assert.match(muons, /^muon_process_resident_memory_bytes [1-9]\d+$/m);
  assert.match(muons, /^muon_process_cpu_seconds_total [\d.]+$/m);
});
