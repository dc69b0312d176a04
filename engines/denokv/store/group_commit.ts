/**
 * Combines the writes of a process into group commits. Every commit changes the head entry, so a process sends one
 * commit at a time, and the writes that wait meanwhile share the next commit. Each write keeps its own conditions and
 * gets its own version.
 *
 * @module
 */

import { sleep } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";
import { nextRevision } from "../../../os/store/kv.ts";
import type { Swap, Versioned } from "../../../os/store/driver.ts";
import { withChangeLogPage } from "./change_log.ts";
import { denoKvUnavailableError } from "./connection.ts";
import type { DenoKvDatabase, VersionSnapshot } from "./database.ts";
import { advanceHead, type DenoKvHead } from "./head.ts";
import {
  denoKvLimitError,
  firstCommitGroup,
  logPageCapacityOf,
  NEARLY_FULL_COMMIT_BYTES,
  type WriteSize,
  writeSizeOf,
} from "./limits.ts";
import type { WriterQueue } from "./writer_queue.ts";

/** Backoff after another process has committed first, in ms. */
const CONFLICT_BACKOFF = { first: 5, longest: 100 };
/** A warning is logged after this many consecutive conflicts. A few conflicts are normal. */
const CONFLICTS_TO_WARN = 20;

/** Options of {@link GroupCommit}. */
export interface GroupCommitOptions {
  /** The database that receives the commits. */
  readonly database: DenoKvDatabase;
  /** The queue in which this process waits among the other writers. */
  readonly queue: WriterQueue;
  /** Provides the time for versions, and the jitter of the backoff. */
  readonly system: Pick<System, "clock" | "random">;
  /** The logger, which gets a line for each conflict. */
  readonly log: Logger;
  /** Called with the head entry that each commit has written. */
  readonly committed: (head: DenoKvHead) => void;
}

interface PendingWrite {
  readonly steps: readonly Swap[];
  /** The steps that require their key to have a given version. */
  readonly conditions: readonly Swap[];
  readonly size: WriteSize;
  readonly signal: AbortSignal | undefined;
  readonly result: PromiseWithResolvers<number | undefined>;
}

/** Commits the writes of one process. */
export class GroupCommit {
  readonly #options: GroupCommitOptions;
  /** The writes that have no result yet, oldest first. */
  readonly #pendingWrites = new Set<PendingWrite>();
  #runningCommitLoop: Promise<void> | undefined;
  #isClosing = false;

  constructor(options: GroupCommitOptions) {
    this.#options = options;
  }

  /** Implements `Backend.swap`. A write that is aborted before its commit is sent is left out. */
  write(steps: readonly Swap[], signal: AbortSignal | undefined): Promise<number | undefined> {
    const result = Promise.withResolvers<number | undefined>();
    const conditions = steps.filter(({ version }) => version !== undefined);
    this.#pendingWrites.add({
      steps,
      conditions,
      size: writeSizeOf(steps, this.#options.database),
      signal,
      result,
    });
    // Start in the next microtask, so that writes that begin together share a commit.
    this.#runningCommitLoop ??= Promise.resolve().then(() => this.#run());
    return result.promise;
  }

  /** Waits for the writes that have begun. After this call, a conflict makes them fail instead of being retried. */
  async close(): Promise<void> {
    this.#isClosing = true;
    await this.#runningCommitLoop;
  }

  async #run(): Promise<void> {
    const { queue, log, system: { clock, random } } = this.#options;
    let conflictCount = 0;
    while (this.#pendingWrites.size > 0) {
      await queue.waitForTurn();
      conflictCount = await this.#tryCommitGroup() === "conflict" ? conflictCount + 1 : 0;
      if (conflictCount === 0) {
        await queue.leave();
        continue;
      }
      const delay = Math.ceil(random.next() * backoff(CONFLICT_BACKOFF, conflictCount));
      const level = conflictCount === CONFLICTS_TO_WARN ? "warn" : "debug";
      log[level]("another process has written to Deno KV first; the commit is tried again", {
        conflicts: conflictCount,
        delay,
      });
      await sleep(clock, delay, { background: false });
    }
    this.#runningCommitLoop = undefined;
  }

  /** Commits the first group of waiting writes and settles their promises, unless another process commits first. */
  async #tryCommitGroup(): Promise<"settled" | "conflict"> {
    let group = firstCommitGroup(this.#pendingWrites);
    try {
      const keys = new Set(group.flatMap(({ conditions }) => conditions.map(({ key }) => key)));
      const snapshot = await this.#options.database.snapshot([...keys]);
      this.#dropAborted();
      // Let writes that arrived during the read join the group, unless their conditions need a key that was not read.
      group = firstCommitGroup(this.#pendingWrites).filter(({ conditions }) =>
        conditions.every(({ key }) => keys.has(key))
      );
      const versionsByWrite = await this.#commitGroup(group, snapshot);
      if (versionsByWrite === undefined) {
        if (this.#isClosing) throw new Error("the store is closed");
        return "conflict";
      }
      for (const write of group) write.result.resolve(versionsByWrite.get(write));
    } catch (error) {
      for (const { result, size } of group) {
        result.reject(size.isOversized ? denoKvLimitError(error) : denoKvUnavailableError(error));
      }
    }
    for (const write of group) this.#pendingWrites.delete(write);
    return "settled";
  }

  /** Returns the versions of the writes whose conditions hold, or `undefined` after a conflict. */
  async #commitGroup(
    group: readonly PendingWrite[],
    snapshot: VersionSnapshot,
  ): Promise<ReadonlyMap<PendingWrite, number> | undefined> {
    const { database, committed, system: { clock } } = this.#options;
    const versionsByWrite = new Map<PendingWrite, number>();
    const changedEntriesByKey = new Map<string, Versioned>();
    const conditionHolds = ({ key, version }: Swap): boolean =>
      version === (changedEntriesByKey.get(key)?.version ?? snapshot.versions.get(key));
    let { version } = snapshot.head;
    for (const write of group) {
      if (!write.conditions.every(conditionHolds)) continue;
      version = nextRevision(version, clock.wall());
      versionsByWrite.set(write, version);
      for (const { key, data } of write.steps) {
        if (data === null) changedEntriesByKey.set(key, { key, data: undefined, version: 0 });
        else if (data !== undefined) changedEntriesByKey.set(key, { key, data, version });
      }
    }
    if (versionsByWrite.size === 0) return versionsByWrite;
    const head: DenoKvHead = group.some(({ size }) => size.bytes > NEARLY_FULL_COMMIT_BYTES)
      ? { version, since: version, keys: [], buckets: [] }
      : advanceHead(snapshot.head, changedEntriesByKey.keys(), version);
    const headWithLog = withChangeLogPage(snapshot.head, head, {
      changed: changedEntriesByKey.keys(),
      room: logPageCapacityOf(group),
    });
    if (!await database.commit(snapshot, headWithLog, changedEntriesByKey.values())) return undefined;
    committed(head);
    return versionsByWrite;
  }

  #dropAborted(): void {
    for (const write of this.#pendingWrites) {
      if (!write.signal?.aborted) continue;
      this.#pendingWrites.delete(write);
      write.result.reject(write.signal.reason);
    }
  }
}
