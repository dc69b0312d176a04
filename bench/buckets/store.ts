/**
 * The bucket that the benchmarks of stores use.
 *
 * @module
 */
import * as z from "zod";
import {
  connect,
  type Mesh,
  type MeshOptions,
  type Resource,
  type ServiceDefinition,
  SILENT,
} from "../../mod.ts";
import { type Bucket, kv } from "../../os/mod.ts";
import { storeEndpointsOf } from "../../os/kv/service_methods.ts";
import file from "../../runtime/registry/file/file.ts";
import { inMemory } from "../../testing/in_memory.ts";

/** The schema of the values. */
export const Order: z.ZodType<Order> = z.object({ id: z.string(), cents: z.number() });
type Order = { id: string; cents: number };

/** The bucket. */
export const orders: Resource<Bucket<Order>> = kv("orders", Order);

/** A bucket, or what it is compared with. */
export interface Store {
  /** Reads a value. */
  get(key: string): Order | Promise<Order | undefined>;
  /** Writes a value. */
  set(key: string, value: Order): unknown;
}

/** Connects a mesh to a store. By default, SQLite does not wait for the disk, as the bare client does not. */
export function meshOn(url: string, { syncs = false }: { readonly syncs?: boolean } = {}): Promise<Mesh> {
  return connect({ ...inMemory(), log: SILENT, acceptDataLoss: !syncs, settings: { kv: url } });
}

/** Opens the bucket. */
export async function bucket(url: string): Promise<Bucket<Order>> {
  return (await meshOn(url)).use(orders);
}

/** What a ring is compared with. As one of muon's services, it admits the owner of the key file. */
export const mapDefinition: ServiceDefinition<{
  get(input: { key: string }): unknown;
  set(input: { key: string; value: unknown }): void;
}> = {
  name: "muon.map",
  version: "1.0.0",
  handler: "Map",
  metadata: {},
  forward: [],
  interceptors: [],
  endpoints: storeEndpointsOf("Map", { get: "read", set: "write" }),
  subscriptions: [],
};

/** Returns the options of processes that find each other in a directory. */
export function meshOptionsIn(directory: string, kv: string): MeshOptions {
  return { registry: file({ address: directory }), broker: inMemory().broker, settings: { kv } };
}
