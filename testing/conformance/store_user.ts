/**
 * The types and helpers that the suites `kv`, `lock` and `db` share.
 *
 * @module
 */

import { test } from "node:test";
import { connect, type Mesh, MuonError, SILENT } from "../../mod.ts";
import { type Db, DB_METHODS } from "../../os/store/db.ts";
import type { Kv } from "../../os/store/kv.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import { definePlugin } from "../../runtime/plugin/plugin.ts";
import { inMemory } from "../in_memory.ts";
import { VirtualClock } from "../virtual_clock.ts";
import { createVirtualSystem } from "../virtual_platform.ts";
import { ifApplicable } from "./not_applicable.ts";

/** Two stores that share a backend, as if they ran in two processes. Disposing the harness disposes both. */
export interface KvHarness extends AsyncDisposable {
  /** The first store. Most tests write through it. */
  readonly here: Kv;
  /** A second store on the same backend, as if in another process. */
  readonly there: Kv;
  /** Lets `ms` milliseconds pass, on a virtual clock or by waiting. */
  advance(ms: number): Promise<void>;
}

/** Options of `testKv`. */
export interface KvSuite {
  /** Name of the implementation. */
  readonly name: string;
  /** Creates a harness with an empty backend. */
  readonly create: () => Promise<KvHarness> | KvHarness;
  /**
   * The time to live that the tests use, in ms. With a real clock, it must be longer than a busy machine may need
   * between two steps of a test.
   *
   * @default {the shortest that the store supports}
   */
  readonly ttl?: number;
  /** A string skips the suite, and gives the reason. With `false`, the suite runs. @default {false} */
  readonly skip?: string | false;
}

/** Matches the error with which a store refuses an operation that its abilities do not support. */
export const UNIMPLEMENTED_ERROR = { status: "unimplemented" } as const;

/** Returns a function that defines a test. Each test gets its own harness. */
export function createTestDefiner<H extends AsyncDisposable>(
  create: () => H | Promise<H>,
  options: { readonly timeout?: number } = {},
): (title: string, body: (harness: H) => Promise<void>) => void {
  return (title, body) =>
    void test(
      title,
      options,
      ifApplicable(async () => {
        // Keep the process alive with a timer, because a watch alone does not.
        const keepAliveTimer = setInterval(() => {}, 1_000);
        try {
          await using harness = await create();
          await body(harness);
        } finally {
          clearInterval(keepAliveTimer);
        }
      }),
    );
}

/** Returns a schema that accepts every value. */
export function anyValueSchema<T>(): StandardSchemaV1<T> {
  return { "~standard": { version: 1, vendor: "muon", validate: (value) => ({ value: value as T }) } };
}

/** Counts the simulated processes. The count is used as the seed, so that each process generates different random ids. */
let processCount = 0;

/** Simulates a process that uses a store. Its clock stands still until it is advanced, as if the process were frozen. */
export class StoreUser {
  /** The mesh of the simulated process. Closing the mesh leaves the store open. */
  mesh!: Mesh;
  readonly #clock = new VirtualClock();
  #lastCommit: Promise<unknown> = Promise.resolve();
  #isConnected = true;

  /** Connects a mesh to a store. */
  static async connect(store: Kv): Promise<StoreUser> {
    const user = new StoreUser();
    const createKv = (): Kv => ({
      ...Object.fromEntries(
        DB_METHODS.filter((name) => name in store).map((name) => [name, (store as Db)[name].bind(store)]),
      ),
      ...{ queryOptions: (store as Db).queryOptions, addUnique: (store as Db).addUnique?.bind(store) },
      ..."hasCompoundIndexes" in store && { hasCompoundIndexes: true },
      name: store.name,
      // Declare the store as not durable, because the outbox of a durable store is polled, which would only slow the
      // tests down.
      can: { ...store.can, durable: false },
      get: (key, options) => store.get(key, options),
      list: (prefix, options) => store.list(prefix, options),
      watch: (prefix, options) => store.watch(prefix, options),
      commit: (steps, options) =>
        user.#isConnected
          ? user.#lastCommit = store.commit(steps, options)
          : Promise.reject(new MuonError("unavailable", "The test has disconnected the store")),
      [Symbol.asyncDispose]: () => Promise.resolve(),
    });
    user.mesh = await connect({
      ...inMemory(),
      log: SILENT,
      system: createVirtualSystem({ clock: user.#clock, seed: ++processCount }),
      plugins: [definePlugin({ kind: "kv", name: "tested", create: createKv })],
      settings: { kv: "tested:" },
    });
    return user;
  }

  /** Advances the clock of the simulated process, and waits for the last write that the process has started. */
  async advance(ms: number): Promise<void> {
    await this.#clock.advance(ms);
    await this.#lastCommit;
    await this.#clock.advance(0);
  }

  /** Makes all further writes fail. */
  disconnect(): void {
    this.#isConnected = false;
  }
}
