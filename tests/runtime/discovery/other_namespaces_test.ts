import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect, createService, SILENT } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";

for (const registry of ["file", "memory"]) {
  test(`with the ${registry} registry, "No node" speaks of namespaces only if another has a service`, async (t) => {
    const directory = await mkdtemp(join(tmpdir(), "muon-namespaces-"));
    t.after(() => rm(directory, { recursive: true }));
    const shared = { ...inMemory({ isolated: true }), log: SILENT };
    const options = registry === "file" ? { ...shared, registry, registryAddress: directory } : shared;
    const speaksOfNamespaces = async (namespace) => {
      await using mesh = await connect({ ...options, namespace });
      const { message } = await mesh.call("greeter", "Greeter.Hello").then(assert.fail, (error) => error);
      assert.match(message, /No node.*both sides use the same registry/);
      return /same registry and namespace.*muon\.json/.test(message);
    };
    const callers = () => Promise.all([undefined, "shop", "blog"].map(speaksOfNamespaces));
    for (const [namespace, expected] of [["shop", [true, false, true]], [undefined, [false, true, true]]]) {
      assert.deepEqual(await callers(), [false, false, false]);
      await using service = createService({ ...options, name: "users", namespace });
      await service.start();
      assert.deepEqual(await callers(), expected);
    }
  });
}
