/**
 * Loads of a system that has grown, for tests and benchmarks.
 *
 * @module
 */

import { z } from "zod";
import { createService, SILENT, system } from "../../../mod.ts";
import { table } from "../../../os/mod.ts";

const notes = table("notes", z.object({ n: z.number() }));

/** A service that has PostgreSQL as its store and its broker. */
export interface BusyNode extends AsyncDisposable {
  /** Updates, counts and publishes, so many times at once. */
  work(times: number): Promise<unknown>;
}

/** Starts a node with a watch and three subscriptions. With its own clock, it shares no connections, like a process. */
export async function busyNode(url: string, name: string): Promise<BusyNode> {
  const machine = await system();
  const service = createService({
    name,
    registry: "memory",
    transport: "memory",
    broker: url,
    settings: { kv: url },
    system: { ...machine, clock: { ...machine.clock } },
    log: SILENT,
  });
  for (const topic of "abc") service.subscribe(topic, () => {}, { queue: "shop", sharedQueue: true });
  await service.start();
  const rows = service.use(notes);
  await rows.watch("setting")[Symbol.asyncIterator]().next();
  const once = (_: unknown, n: number): Promise<unknown> =>
    Promise.all([
      rows.update(`${name}-${n % 6}`, () => ({ n })),
      rows.count(),
      service.publish("abc"[n % 3]!, n),
    ]);
  return {
    work: (length) => Promise.all(Array.from({ length }, once)),
    [Symbol.asyncDispose]: () => service.stop(),
  };
}
