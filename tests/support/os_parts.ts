/**
 * Harnesses for the conformance suites of the OS's parts, embedded or through their services.
 *
 * @module
 */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { connect, createService, jsonLogger, type MeshOptions, type Resource, system } from "../../mod.ts";
import { type OsPart, serveOs } from "../../os/services.ts";
import { seeded } from "../../runtime/base/system/random.ts";
import type { PartHarness } from "./conformance/part.ts";
import { runningClock } from "./running_clock.ts";
import { VirtualCluster } from "./worlds/virtual_cluster.ts";

/** The two halves of a part. */
export const HALVES = ["embedded", "service"] as const;

/** Starts processes that share a user, a registry, a broker and a store. */
export type Cluster = Pick<VirtualCluster, "start" | "connect" | "advance"> & AsyncDisposable;

/** Returns a cluster on this machine. `choose` gets a folder that is removed with the cluster. */
export async function realCluster(choose: (folder: string) => MeshOptions): Promise<Cluster> {
  const folder = mkdtempSync(join(tmpdir(), "muon-os-"));
  const real = await system();
  const platform = Object.create(real.platform, {
    stateDirectory: { value: folder },
    isTerminal: { value: false },
  });
  // The memory registry, broker and store belong to a clock.
  const clock = runningClock();
  const started: AsyncDisposable[] = [];
  const options = (): MeshOptions => ({
    system: { ...real, clock, platform, random: seeded(started.length + 1) },
    registry: "memory",
    environment: false,
    settings: { kv: "memory:" },
    log: jsonLogger(() => {}),
    logLevel: "info",
    ...choose(folder),
  });
  return {
    advance: (ms) => setTimeout(ms),
    async start(add, own) {
      const service = createService({ ...options(), ...own });
      add(service);
      started.push(service);
      await service.start();
      return service;
    },
    async connect(own) {
      const mesh = await connect({ ...options(), ...own });
      started.push(mesh);
      return mesh;
    },
    async [Symbol.asyncDispose]() {
      for (const one of started.reverse()) await one[Symbol.asyncDispose]();
      rmSync(folder, { recursive: true, force: true });
    },
  };
}

/** Returns the harness of a part. The client of a service has no usable store, and a broker that keeps nothing. */
export async function harnessOf<T>(
  resource: Resource<T>,
  { name, half = "embedded", cluster = new VirtualCluster() }: {
    readonly name: OsPart;
    readonly half?: typeof HALVES[number];
    readonly cluster?: Cluster;
  },
): Promise<PartHarness<T>> {
  const remote = half === "service";
  if (remote) await cluster.start((service) => serveOs(service, [name]));
  const mesh = await cluster.connect(
    remote
      ? { broker: "memory", brokerAddress: undefined, settings: { os_services: name, kv: "none:" } }
      : {},
  );
  return {
    part: mesh.use(resource),
    start: (add, options) => cluster.start(add, options),
    advance: (ms) => cluster.advance(ms),
    [Symbol.asyncDispose]: () => cluster[Symbol.asyncDispose](),
  };
}
