/**
 * The store `deno`: the keys below `["muon.kv"]` in Deno KV.
 *
 * @module
 */

import { backoff } from "../../../../runtime/model/policy.ts";
import { definePlugin } from "../../../../runtime/plugin/plugin.ts";
import { isLocked, LOCKED } from "../../../../runtime/registry/denokv/access.ts";
import { sleep } from "../../../../runtime/system/clock.ts";
import type { DenoKvStore } from "../../../../runtime/system/kv_store.ts";
import type { Logger } from "../../../../runtime/system/log.ts";
import type { System } from "../../../../runtime/system/platform.ts";
import { type Backend, HEADER, VersionedKv } from "../../versioned.ts";
import { Absences } from "./absences.ts";
import { Database } from "./database.ts";
import { GroupCommit } from "./group_commit.ts";
import { HeadPoll } from "./head_poll.ts";
import { MAX_VALUE, VERSION } from "./limits.ts";

/** How long the store tries to open a file that another process has locked, in ms. */
const OPENING = 5_000;

/** Deno KV does not wait for the lock of a file that another process is creating. */
async function openWhenFree(system: System, address: string | undefined): Promise<DenoKvStore | undefined> {
  const { platform, clock, random } = system;
  const deadline = clock.now() + OPENING;
  for (let attempt = 1;; attempt++) {
    try {
      return await platform.openDenoKv?.(address);
    } catch (error) {
      if (!isLocked(error) || clock.now() >= deadline) throw error;
    }
    await sleep(clock, backoff(LOCKED, attempt, random.next()));
  }
}

function backendOf(database: Database, system: System, log: Logger): Backend {
  const poll = new HeadPoll(database, system.clock, log);
  const commits = new GroupCommit({ database, system, log, committed: (head) => poll.committed(head) });
  const keys = new Absences(poll, async (key) => [await database.read(key)]);
  const prefixes = new Absences(poll, (prefix) => database.scan(prefix));
  return {
    name: "deno",
    can: { steps: 100, durable: true, minTtl: 1, maxValue: MAX_VALUE - VERSION - HEADER },
    // The plugin opens a database at once, unless its file is missing.
    isCreated: () => Promise.resolve(database.isOpened),
    async read(key, options) {
      if (!options?.routine) return await database.read(key);
      return (await keys.look(key))[0] ?? { key, data: undefined, version: 0 };
    },
    scan: (prefix, options) => options?.routine ? prefixes.look(prefix) : database.scan(prefix),
    swap: (steps, options) => commits.write(steps, options?.signal),
    changes: (prefix, signal) => poll.changes(prefix, signal),
    async [Symbol.asyncDispose]() {
      await commits.close();
      await database.close();
    },
  };
}

export default definePlugin({
  kind: "kv",
  name: "deno",
  namespaces: true,
  async create({ address, namespace, system, log }) {
    const { platform, clock } = system;
    const connect = async (): Promise<DenoKvStore> => {
      const kv = await openWhenFree(system, address);
      if (kv?.atomic === undefined) {
        throw new TypeError(`${platform.runtime} has no Deno KV: choose another store with --kv`);
      }
      return kv;
    };
    const database = new Database(connect, namespace, system);
    const isFile = address !== undefined && !/^(https?:\/\/|:memory:$)/.test(address);
    const isMissing = isFile && platform.files !== undefined &&
      await platform.files.stat(address) === undefined;
    if (!isMissing) await database.open();
    return new VersionedKv(backendOf(database, system, log), clock);
  },
});
