/**
 * A node of a release and a current node that share the runs of a workflow, and the slots of a limit.
 *
 * @module
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Mesh, MeshOptions } from "../../mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { LAST_RELEASE } from "../../tools/releases.ts";
import { ROOT } from "../../tools/runtimes.ts";
import type { LiveOptions } from "./stored/live.ts";
import { order } from "./stored/part.ts";
import { optionsOf, type Release, releaseIn } from "./stored/release.ts";
import { type Shipping, startShipping } from "./stored/workflow_parts.ts";
import { keepAlive } from "../support/keep_alive.ts";

/** Tests both directions on the store at `url`, if the release is the last one. */
export function testSharedWork(name: string, { old, url, skip = false }: Omit<LiveOptions, "sample">): void {
  if (old.commit !== LAST_RELEASE) return;
  for (const [direction, first, second] of [["from", old.folder, ROOT], ["to", ROOT, old.folder]] as const) {
    const own = { broker: "memory", namespace: `work-${direction}`, settings: { kv: url } };
    const load = async (folder: string): Promise<[Release, MeshOptions]> => {
      const muon = await releaseIn(folder);
      return [muon, await optionsOf(muon, own)];
    };

    test(`${name}: runs pass ${direction} a node of ${old.commit}`, { skip: old.skip || skip }, async () => {
      using _ = keepAlive();
      const steps: string[] = [];
      const start = async (folder: string): Promise<Shipping> =>
        await startShipping(...await load(folder), (step) => void steps.push(step));
      await using leaving = await start(first);
      await leaving.run("1").start("ada");
      await leaving.waitsIn("1", "payment");
      await using staying = await start(second);
      await staying.run("2").start("ada");
      await staying.run("1").send("paid", order(1));
      assert.deepEqual(await leaving.run("1").result(), { shelf: 900n, paid: order(1) });
      await leaving.waitsIn("2", "payment");
      await leaving[Symbol.asyncDispose]();
      await staying.run("2").send("paid", order(2));
      assert.deepEqual(await staying.run("2").result(), { shelf: 900n, paid: order(2) });
      assert.deepEqual(steps, ["1 reserve", "1 ship", "2 reserve", "2 ship"]);
    });

    test(
      `${name}: a slot passes ${direction} a node of ${old.commit}`,
      { skip: old.skip || skip },
      async () => {
        using _ = keepAlive();
        const [begun, finish] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
        await using holder = await startPrinter(...await load(first), () => {
          begun.resolve();
          return finish.promise;
        });
        await using other = await startPrinter(...await load(second), () => Promise.resolve());
        const held = print(holder);
        await Promise.race([begun.promise, held]);
        assert.equal(await print(other).finally(finish.resolve), "resource_exhausted");
        assert.equal(await held, "ok");
        await until(async () => await print(other) === "ok", { what: "the free slot" });
      },
    );
  }
}

type Node = Pick<Mesh, "call"> & AsyncDisposable;

async function print(node: Node): Promise<string> {
  return await node.call("printer", "Printer.Print").then(() => "ok", (error) => error.status);
}

async function startPrinter(muon: Release, options: MeshOptions, work: () => Promise<void>): Promise<Node> {
  const { Service, Method, limit } = muon;
  @Service("printer")
  class Printer {
    @Method({ interceptors: [limit({ concurrency: 1, shared: true })] })
    print(): Promise<void> {
      return work();
    }
  }
  const service = muon.createService(options).handle(Printer);
  await service.start();
  return service;
}
