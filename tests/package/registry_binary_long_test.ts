/** One Bun binary serves on each registry that has a server, chosen by a variable, and a caller ends by itself. */
// test: once
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { without } from "../../tools/programs.ts";
import { binaryOf, ROOT, RUNTIMES } from "../../tools/runtimes.ts";
import { askKubernetes } from "../../tools/servers/kubernetes.ts";
import { freePorts, startServer } from "../../tools/servers/server.ts";
import { spawnOn, spawnProgram } from "../support/processes.ts";

const folder = mkdtempSync(join(tmpdir(), "muon-binary-"));
const binary = join(folder, "greeter");
before(() => {
  const args = ["build", "--compile", join(ROOT, "examples/greeter/main.ts"), "--outfile", binary];
  execFileSync(binaryOf("bun"), args, { cwd: folder, stdio: "pipe" });
});
after(() => rmSync(folder, { recursive: true }));

for (const name of ["consul", "dns", "kubernetes", "zookeeper"] as const) {
  test(name, { skip: without(name, "etcd") }, async () => {
    await using server = await startServer(name);
    const [port] = await freePorts();
    if (name === "kubernetes") {
      const pods = "/api/v1/namespaces/default/pods";
      const spec = { containers: [{ name: "a", image: "a" }] };
      await askKubernetes(server.setup, `POST ${pods}`, { metadata: { name: "one" }, spec });
      const status = { conditions: [{ type: "Ready", status: "True" }] };
      await askKubernetes(server.setup, `PATCH ${pods}/one/status`, { status });
    }
    const urls = {
      consul: `consul://${server.address}`,
      dns: `dns:{service}.test:${port}?server=${server.address}`,
    };
    const env = {
      MICRO_REGISTRY: urls[name] ?? server.url,
      MICRO_BROKER: name === "dns" ? "memory" : "http",
      POD_NAME: "one",
    };
    await using greeter = spawnProgram(binary, {
      cwd: folder,
      env: { ...env, MICRO_SERVER_ADDRESS: `127.0.0.1:${port}` },
    });
    await greeter.ready(/muon: greeter/);
    for (const runtime of RUNTIMES) {
      await using caller = spawnOn(runtime, "tests/fixtures/undisposed_caller.ts", { env });
      assert.equal(await caller.exited, 0, caller.stderr);
      assert.equal(caller.stdout, `Hello Ann\naccepted by ${name === "dns" ? 0 : 1}\n`);
    }
  });
}
