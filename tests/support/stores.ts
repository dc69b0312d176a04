/**
 * Harnesses for the conformance suites of stores.
 *
 * @module
 */

import { after } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type MeshOptions, SILENT, system } from "../../mod.ts";
import { databases } from "../../os/db/databases.ts";
import { stores } from "../../os/kv/stores.ts";
import type { System } from "../../runtime/base/system/platform.ts";
import { inMemory } from "../../testing.ts";
import { type KvHarness, type KvSuite, testKv } from "../../testing/conformance/kv.ts";
import { testLock } from "../../testing/conformance/lock.ts";
import { realLimit } from "../../testing/conformance/real_time.ts";
import { without } from "../../tools/programs.ts";
import { type Server, startServer } from "../../tools/servers/server.ts";
import type { ServerName } from "../../tools/servers/servers.ts";

const machine = await system();

/** Runs the suites `kv` and `lock`. */
export function testStore(suite: KvSuite): void {
  testKv(suite);
  testLock(suite);
}

/** The time of a test. */
export interface Time {
  /** The system with its clock. */
  readonly system: System;
  /** Lets time pass. */
  readonly advance: (ms: number) => Promise<void>;
}

/** For stores that expire entries by the wall clock of the process: it moves only with `advance`. Timers are real. */
export function manualWall(): Time {
  let wall = Date.now();
  const clock = { now: () => machine.clock.now(), after: machine.clock.after, wall: () => wall };
  return { system: { ...machine, clock }, advance: (ms) => Promise.resolve(void (wall += ms)) };
}

/** Options of a mesh or service that is in memory, except for its stores. */
export function withStore(
  settings: { readonly kv?: string; readonly db?: string },
  system = machine,
): MeshOptions {
  return { ...inMemory(), log: SILENT, system, settings };
}

/**
 * Opens a store twice, as a program chooses it.
 *
 * @param options `time`: real by default. `owns`: disposed with the harness.
 */
export async function harnessOf(
  settings: { readonly kv: string } | { readonly db: string },
  { time, owns, namespace }: {
    readonly time?: Time;
    readonly owns?: AsyncDisposable;
    readonly namespace?: string;
  } = {},
): Promise<KvHarness> {
  const options = {
    ...withStore(settings, time?.system),
    // A registry that is an object cannot take a namespace.
    ...namespace && { namespace, registry: "memory", transport: "memory", broker: "memory" },
  };
  const meshes = [await connect(options), await connect(options)];
  const [here, there] = await Promise.all(
    meshes.map((mesh) => ("db" in settings ? mesh.use(databases) : mesh.use(stores)).of("").open()),
  );
  return {
    here: here!,
    there: there!,
    advance: time?.advance ?? ((ms) => sleep(ms)),
    async [Symbol.asyncDispose]() {
      for (const part of [...meshes, owns]) await part?.[Symbol.asyncDispose]();
    },
  };
}

/** Deletes all entries, for a server that several tests use. */
export async function emptied(harness: KvHarness): Promise<KvHarness> {
  const { here } = harness;
  const steps = await Array.fromAsync(here.list(""), ({ key }) => ({ key, value: null }));
  while (steps.length > 0) await here.commit(steps.splice(0, here.can.steps));
  return harness;
}

/** Starts each server when a test of this file first needs it, and stops all after the last test. */
export function sharedServers(): {
  serverOf(name: ServerName): Promise<Server>;
  suiteOf(name: ServerName): KvSuite;
} {
  const servers = new Map<ServerName, Server>();
  after(() => Promise.all([...servers.values()].map((server) => server[Symbol.asyncDispose]())));
  async function serverOf(name: ServerName): Promise<Server> {
    // With a short election, the shortest lease is one second.
    const args = name === "etcd" ? ["--heartbeat-interval=10", "--election-timeout=50"] : [];
    if (!servers.has(name)) servers.set(name, await startServer(name, { args }));
    return servers.get(name)!;
  }
  function suiteOf(name: ServerName): KvSuite {
    const expiresItself = name !== "nats" && name !== "consul";
    return {
      name,
      skip: without(name),
      ttl: expiresItself ? realLimit(500) : 1,
      async create() {
        const kv = (await serverOf(name)).url.replace(/^http/, name);
        return await emptied(await harnessOf({ kv }, expiresItself ? {} : { time: manualWall() }));
      },
    };
  }
  return { serverOf, suiteOf };
}
