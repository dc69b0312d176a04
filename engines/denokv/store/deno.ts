/**
 * The store `deno`: the keys below `["muon.kv"]` in Deno KV.
 *
 * @module
 */

import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import { isLocked, LOCKED } from "../../../runtime/registry/denokv/access.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { type DenoKvStore, isRemoteKv } from "../../../runtime/base/system/kv_store.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { ModuleLoading, System } from "../../../runtime/base/system/platform.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";
import type { KvChange, KvWatchOptions } from "../../../os/store/kv.ts";
import {
  type Backend,
  MAX_VALUE_HEADER_BYTES,
  type Versioned,
  VersionedKv,
} from "../../../os/store/driver.ts";
import { EmptyReadCache } from "./empty_read_cache.ts";
import { DenoKvConnection, Silence } from "./connection.ts";
import { DenoKvDatabase } from "./database.ts";
import { GroupCommit } from "./group_commit.ts";
import { HeadPoll } from "./head_poll.ts";
import { MAX_DENO_KV_VALUE_BYTES, VERSION_BYTES } from "./limits.ts";
import { WriterQueue } from "./writer_queue.ts";

/** How long the store tries to open a file that another process has locked, in ms. */
const OPEN_TIMEOUT = 5_000;

/**
 * Opens the database, and retries while its file is locked. Deno KV itself does not wait for the lock of a file that
 * another process is creating.
 */
async function openWhenUnlocked(
  system: System,
  address: string | undefined,
): Promise<DenoKvStore | undefined> {
  const { platform, clock, random } = system;
  const deadline = clock.now() + OPEN_TIMEOUT;
  for (let attempt = 1;; attempt++) {
    try {
      return await platform.openDenoKv?.(address);
    } catch (error) {
      if (!isLocked(error) || clock.now() >= deadline) throw error;
    }
    await sleep(clock, random.next() * backoff(LOCKED, attempt));
  }
}

/** A store whose watches keep retrying after a request has timed out, even before their first report. */
class KvWithRetryingWatch extends VersionedKv {
  override async *watch(prefix: string, options?: KvWatchOptions): AsyncGenerator<KvChange, void> {
    for (;;) {
      try {
        return yield* super.watch(prefix, options);
      } catch (error) {
        if (!((error as Error).cause instanceof Silence)) throw error;
      }
    }
  }
}

function backendOf(
  connection: DenoKvConnection,
  { namespace, system, log }: {
    readonly namespace: string | undefined;
    readonly system: System;
    readonly log: Logger;
  },
): Backend {
  const database = new DenoKvDatabase(connection, namespace, system);
  const queue = new WriterQueue(connection, namespace, system);
  const headPoll = new HeadPoll(database, system.clock, log);
  const groupCommit = new GroupCommit({
    database,
    queue,
    system,
    log,
    committed: (head) => headPoll.committed(head),
  });
  const keyReads = new EmptyReadCache(headPoll, async function* (key): AsyncGenerator<Versioned, void> {
    yield await database.read(key);
  });
  const prefixReads = new EmptyReadCache(headPoll, (prefix, options) => database.range(prefix, options));
  const readRange: Backend["readRange"] = (prefix, options) =>
    options.routine && !options.after ? prefixReads.read(prefix, options) : database.range(prefix, options);
  return {
    name: "deno",
    can: {
      steps: 100,
      durable: true,
      minTtl: 1,
      maxValue: MAX_DENO_KV_VALUE_BYTES - VERSION_BYTES - MAX_VALUE_HEADER_BYTES,
    },
    // No request is needed: the plugin opens the database at once, unless its file is missing.
    isCreated: () => Promise.resolve(connection.isCreated),
    async read(key, options) {
      if (!options?.routine) return await database.read(key);
      return (await Array.fromAsync(keyReads.read(key, options)))[0] ?? { key, data: undefined, version: 0 };
    },
    scan: (prefix, options = {}) => Array.fromAsync(readRange(prefix, options)),
    readRange: readRange,
    swap: (steps, options) => groupCommit.write(steps, options?.signal),
    changes: (prefix, signal) => headPoll.changes(prefix, signal),
    async [Symbol.asyncDispose]() {
      await groupCommit.close();
      await connection.close();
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
      const kv = await openWhenUnlocked(system, address);
      if (kv?.atomic === undefined) {
        throw new TypeError(`${platform.runtime} has no Deno KV: choose another store with --kv`);
      }
      return kv;
    };
    const isRemote = isRemoteKv(address);
    const connection = new DenoKvConnection({ connect, isRemote, clock });
    const isFile = address !== undefined && !isRemote && address !== ":memory:";
    const isMissing = isFile && platform.files !== undefined &&
      await platform.files.stat(address) === undefined;
    // If the file is missing, the first operation opens it. Load the package now, because that operation's timeout is
    // not meant to cover loading.
    if (isMissing) await (platform as ModuleLoading).loadDenoKv?.().catch(() => {});
    else await connection.open();
    return new KvWithRetryingWatch(backendOf(connection, { namespace, system, log }), clock);
  },
});
