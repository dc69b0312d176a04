/**
 * The conformance suite for read-only registries, whose nodes are listed by another system, such as DNS.
 *
 * @module
 */

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { ServiceRecord } from "../../runtime/base/model/record/record.ts";
import type { Registry } from "../../runtime/registry/registry.ts";
import { watching } from "./registry_watching.ts";

/** A read-only registry, and a way to change what its server lists. Disposing the harness disposes the registry. */
export interface ReadOnlyRegistryHarness extends AsyncDisposable {
  /** The registry under test. Its server can list the services `greeter` and `other`. */
  readonly registry: Registry;
  /** Makes the server list a service with the given number of nodes, and returns their addresses. */
  list(service: "greeter" | "other", nodes: number): Promise<readonly string[]>;
  /** Lets `ms` milliseconds pass, on a virtual clock or by waiting. */
  advance(ms: number): Promise<void>;
}

const GREETER_RECORD: ServiceRecord = {
  name: "greeter",
  version: "1",
  metadata: {},
  endpoints: [],
  nodes: [{ id: "a", address: "127.0.0.1:4000", metadata: {} }],
};

/**
 * Defines the conformance tests for a registry with `readOnly`. Use it instead of `testRegistry`.
 *
 * @param suite `create` creates a harness whose server lists nothing. `skip` is the reason why the suite cannot run
 *   here.
 */
export function testReadOnlyRegistry(suite: {
  readonly name: string;
  readonly create: () => Promise<ReadOnlyRegistryHarness> | ReadOnlyRegistryHarness;
  readonly skip?: string | false;
}): void {
  const run = (title: string, body: (harness: ReadOnlyRegistryHarness) => Promise<void>) =>
    test(title, { skip: suite.skip ?? false }, async () => {
      await using harness = await suite.create();
      await body(harness);
    });

  describe(`registry ${suite.name}, read-only`, () => {
    run("it says that it is read-only, and refuses changes", async ({ registry }) => {
      assert.equal(registry.readOnly, true);
      await assert.rejects(registry.register(GREETER_RECORD, { ttl: 60_000 }), { status: "unimplemented" });
      await assert.rejects(registry.deregister(GREETER_RECORD), { status: "unimplemented" });
      assert.deepEqual(await registry.listServices(), []);
    });

    run("it finds the nodes that are listed, with ids that stay the same", async ({ registry, list }) => {
      const addresses = await list("greeter", 3);
      await list("other", 1);
      const foundRecords = await registry.getService("greeter");
      assert.deepEqual(addressesOf(foundRecords), addresses.toSorted());
      assert.deepEqual(await registry.getService("greeter"), foundRecords);
      assert.deepEqual((await registry.listServices()).map(({ name }) => name).sort(), ["greeter", "other"]);
    });

    run("it returns nothing for a name that is not listed, or cannot be", async ({ registry, list }) => {
      await list("greeter", 1);
      for (const name of ["nobody", "", ".", "a/b", "a b", "a,b=c", "ü", "x".repeat(300), "__proto__"]) {
        assert.deepEqual(await registry.getService(name), [], `service ${name}`);
      }
    });

    run("a watch begins with the current nodes, and gets each change of its service", async (harness) => {
      const { registry, list } = harness;
      await using greeterWatch = watching(harness, registry, "greeter");
      await using allServicesWatch = watching(harness, registry, undefined);
      await greeterWatch.until(() => greeterWatch.events.length > 0);
      assert.deepEqual(greeterWatch.events[0], { type: "sync", services: [] });
      await list("other", 1);
      for (const nodes of [2, 3, 1]) {
        const addresses = (await list("greeter", nodes)).toSorted().join();
        await greeterWatch.until(() => addressesOf(greeterWatch.records).join() === addresses);
      }
      await allServicesWatch.until(() => allServicesWatch.records.length === 2);
      await list("greeter", 0);
      await greeterWatch.until(() => greeterWatch.records.length === 0);
      assert.deepEqual(greeterWatch.names(), ["greeter"]);
    });

    run("an aborted signal ends a lookup, and disposing ends a watch", async ({ registry }) => {
      const signal = AbortSignal.abort(new Error("enough"));
      await assert.rejects(registry.getService("greeter", { signal }), /enough/);
      for await (const _ of registry.watch({ service: "greeter" })) await registry[Symbol.asyncDispose]();
      await assert.rejects(registry.getService("greeter"));
    });
  });
}

function addressesOf(records: readonly ServiceRecord[]): string[] {
  return records.flatMap(({ nodes }) => nodes.map(({ address }) => address)).sort();
}
