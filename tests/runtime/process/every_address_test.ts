/** A service that listens on every address, as one in a container does, called from another machine. */
// test: programs
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { without } from "../../../tools/programs.ts";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { Namespace } from "../../support/namespace.ts";

test("a service on 0.0.0.0 or [::] is called from another machine, and gets its events", {
  skip: without("namespaces"),
}, async () => {
  const runtime = currentRuntime();
  await using one = await Namespace.open();
  await using other = await Namespace.open();
  await one.plug(other);
  for (const every of ["0.0.0.0", "[::]"]) {
    // Both machines see the same registry.
    const directory = await mkdtemp(join(tmpdir(), "muon-every-address-"));
    const env = { MICRO_REGISTRY_ADDRESS: directory, MUON_BROKER: "sqlite:" };
    const args = [`--server_address=${every}:8080`, "--insecure"];
    try {
      await using greeter = one.spawnOn(runtime, "tests/fixtures/app/main.ts", { args, env });
      await greeter.ready(/address +10\.77\.0\.1:8080/);
      assert.match(greeter.stderr, /registering this machine's own address/);
      // A caller that dialled 0.0.0.0:8080 would reach this one.
      await using neighbour = other.spawnOn(runtime, "tests/fixtures/routed.ts", { args, env });
      await neighbour.ready(/address +10\.77\.0\.2:8080/);
      await using client = other.spawnOn(runtime, "tests/fixtures/app/client.ts", { env });
      assert.equal(await client.exited, 0, client.stderr);
      assert.match(client.stdout, /^Hello John\n1\n2\n3\naccepted by 1\n/);
      await greeter.ready(/welcome/);
    } finally {
      await rm(directory, { recursive: true, force: true });
    }
  }
});
