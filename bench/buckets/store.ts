/**
 * The bucket that the benchmarks of stores use.
 *
 * @module
 */
import { z } from "zod";
import { connect, type Mesh, SILENT } from "../../mod.ts";
import { type Bucket, kv } from "../../os/mod.ts";
import { inMemory } from "../../testing/in_memory.ts";

const Order = z.object({ id: z.string(), cents: z.number() });
type Order = z.infer<typeof Order>;

/** A bucket, or what it is compared with. */
export interface Store {
  /** Reads a value. */
  get(key: string): Order | Promise<Order | undefined>;
  /** Writes a value. */
  set(key: string, value: Order): unknown;
}

/** Connects a mesh to a store. */
export function meshOn(url: string): Promise<Mesh> {
  return connect({ ...inMemory(), log: SILENT, settings: { kv: url } });
}

/** Opens the bucket. */
export async function bucket(url: string): Promise<Bucket<Order>> {
  return (await meshOn(url)).use(kv("orders", Order));
}
