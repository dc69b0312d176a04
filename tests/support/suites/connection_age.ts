/**
 * Calls a service whose connections have a maximum age, with a caller that forgives nothing.
 *
 * @module
 */

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import * as muon from "../../../mod.ts";
import { realLimit, until } from "../../../testing/conformance/real_time.ts";

const LOOPS = 4;

/**
 * Keeps calls and a stream going until the first connections have been replaced.
 *
 * @param caller The release of the caller. @default The current code.
 */
export async function callThroughRenewal(transport: string, caller: typeof muon = muon): Promise<void> {
  const peers = new Set<string>();
  const lastItem = Promise.withResolvers<void>();

  @muon.Service("aging")
  class Aging {
    @muon.Method({ output: z.string() })
    async write(_: void, { peer }: muon.Context): Promise<string> {
      peers.add(peer.address);
      await sleep(Math.random() * 3);
      return peer.address;
    }

    @muon.Method({ output: z.number() })
    async *items(): AsyncGenerator<number> {
      yield 1;
      await lastItem.promise;
      yield 2;
    }
  }

  const folder = mkdtempSync(join(tmpdir(), "muon-aging-"));
  using _ = { [Symbol.dispose]: () => rmSync(folder, { recursive: true }) };
  const shared = { registry: "file", registryAddress: folder, broker: "memory", transport };
  await using service = muon.createService({ ...shared, log: muon.SILENT, maxConnectionAge: 1_000 });
  await service.handle(new Aging()).start();
  const problems: unknown[] = [];
  const note = (problem: unknown): void => void problems.push(problem);
  const log: muon.Logger = { debug() {}, info() {}, warn: note, error: note, with: () => log };
  await using mesh = await caller.connect({
    ...shared,
    policy: { retries: 0, timeout: realLimit(60_000) },
    ejection: { consecutiveFailures: 1 },
    log,
  });
  const client = mesh.client<Aging>("aging");
  const items = client.items()[Symbol.asyncIterator]();
  await items.next();

  // Over HTTP/1.1, each loop has a connection of its own, and the caller may keep one more.
  const mostAtOnce = transport === "http" ? LOOPS + 1 : 1;
  let renewed = false;
  const loops = Array.from({ length: LOOPS }, async () => {
    while (!renewed) await client.write().catch(note);
  });
  try {
    await until(() => peers.size > 2 * mostAtOnce || problems.length > 0);
  } finally {
    renewed = true;
    lastItem.resolve();
    await Promise.all(loops);
  }
  assert.deepEqual(problems, []);
  assert.deepEqual([(await items.next()).value, (await items.next()).done], [2, true]);
}
