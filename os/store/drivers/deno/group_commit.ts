/**
 * Every commit changes the head, so a process sends one commit at a time. The writes that wait meanwhile share the next
 * commit. Each write keeps its own conditions and gets its own version.
 *
 * @module
 */

import { backoff } from "../../../../runtime/model/policy.ts";
import { sleep } from "../../../../runtime/system/clock.ts";
import type { Logger } from "../../../../runtime/system/log.ts";
import type { System } from "../../../../runtime/system/platform.ts";
import { nextRevision } from "../../kv.ts";
import type { Swap, Versioned } from "../../versioned.ts";
import { withLog } from "./change_log.ts";
import { unavailable } from "./connection.ts";
import type { Database, Snapshot } from "./database.ts";
import { advanceHead, type Head } from "./head.ts";
import { firstGroup, NEARLY_FULL, roomBeside, sizeOf, tooLarge, type WriteSize } from "./limits.ts";
import type { WriterQueue } from "./writer_queue.ts";

/** Backoff after another process has committed first, in ms. */
const CONFLICT = { backoff: 5, maxBackoff: 100 };
/** The number of conflicts in a row that is worth a warning. A few are normal. */
const MANY_CONFLICTS = 20;

/** Options of {@link GroupCommit}. */
export interface GroupCommitOptions {
  /** Where the commits go. */
  readonly database: Database;
  /** Orders this process among the other writers. */
  readonly queue: WriterQueue;
  /** The time for versions, and the jitter of the backoff. */
  readonly system: Pick<System, "clock" | "random">;
  /** Logs each conflict. */
  readonly log: Logger;
  /** Called with the head that each commit has written. */
  readonly committed: (head: Head) => void;
}

interface Write {
  readonly steps: readonly Swap[];
  /** The steps that ask for a version. */
  readonly conditions: readonly Swap[];
  readonly size: WriteSize;
  readonly signal: AbortSignal | undefined;
  readonly result: PromiseWithResolvers<number | undefined>;
}

/** Commits the writes of one process. */
export class GroupCommit {
  readonly #options: GroupCommitOptions;
  /** The writes that have no result yet, oldest first. */
  readonly #waiting = new Set<Write>();
  #running: Promise<void> | undefined;
  #isClosing = false;

  constructor(options: GroupCommitOptions) {
    this.#options = options;
  }

  /** As `Backend.swap`. A write that is aborted before its commit leaves is not sent. */
  write(steps: readonly Swap[], signal: AbortSignal | undefined): Promise<number | undefined> {
    const result = Promise.withResolvers<number | undefined>();
    const conditions = steps.filter(({ version }) => version !== undefined);
    this.#waiting.add({ steps, conditions, size: sizeOf(steps, this.#options.database), signal, result });
    // Writes that begin together are all waiting by the next microtask.
    this.#running ??= Promise.resolve().then(() => this.#run());
    return result.promise;
  }

  /** Waits for the writes that have begun. They are no longer repeated after a conflict. */
  async close(): Promise<void> {
    this.#isClosing = true;
    await this.#running;
  }

  async #run(): Promise<void> {
    const { queue, log, system: { clock, random } } = this.#options;
    let conflicts = 0;
    while (this.#waiting.size > 0) {
      await queue.turn();
      conflicts = await this.#attempt() === "conflict" ? conflicts + 1 : 0;
      if (conflicts === 0) {
        await queue.leave();
        continue;
      }
      const delay = Math.ceil(backoff(CONFLICT, conflicts, random.next()));
      const level = conflicts === MANY_CONFLICTS ? "warn" : "debug";
      log[level]("another process has written to Deno KV first; the commit is tried again", {
        conflicts,
        delay,
      });
      await sleep(clock, delay, { background: false });
    }
    this.#running = undefined;
  }

  /** Settles the first writes, unless another process commits first. */
  async #attempt(): Promise<"settled" | "conflict"> {
    let group = firstGroup(this.#waiting);
    try {
      const keys = new Set(group.flatMap((write) => this.#keysToRead(write)));
      const snapshot = await this.#options.database.snapshot([...keys]);
      this.#dropAborted();
      // Writes that have arrived during the read can join, unless they depend on a key that was not read.
      group = firstGroup(this.#waiting).filter(({ conditions }) =>
        conditions.every(({ key }) => keys.has(key))
      );
      // A write that waits only for the sake of a list keeps its place.
      const unread = group.findIndex((write) => this.#keysToRead(write).some((key) => !keys.has(key)));
      if (unread >= 0) group.length = unread;
      const results = await this.#commit(group, snapshot);
      if (results === undefined) {
        if (this.#isClosing) throw new Error("the store is closed");
        return "conflict";
      }
      for (const write of group) write.result.resolve(results.get(write));
    } catch (error) {
      for (const { result, size } of group) {
        result.reject(size.isOversized ? tooLarge(error) : unavailable(error));
      }
    }
    for (const write of group) this.#waiting.delete(write);
    return "settled";
  }

  #keysToRead({ steps }: Write): string[] {
    const { database } = this.#options;
    return steps.filter(({ key, version }) => version !== undefined || database.isListing(key)).map((
      { key },
    ) => key);
  }

  /** Returns the versions of the writes whose conditions hold, or `undefined` after a conflict. */
  async #commit(
    group: readonly Write[],
    snapshot: Snapshot,
  ): Promise<ReadonlyMap<Write, number> | undefined> {
    const { database, committed, system: { clock } } = this.#options;
    const results = new Map<Write, number>();
    const changed = new Map<string, Versioned>();
    const holds = ({ key, version }: Swap): boolean =>
      version === (changed.get(key)?.version ?? snapshot.versions.get(key));
    let { version } = snapshot.head;
    for (const write of group) {
      if (!write.conditions.every(holds)) continue;
      version = nextRevision(version, clock.wall());
      results.set(write, version);
      for (const { key, data } of write.steps) {
        if (data === null) changed.set(key, { key, data: undefined, version: 0 });
        else if (data !== undefined) changed.set(key, { key, data, version });
      }
    }
    if (results.size === 0) return results;
    const head: Head = group.some(({ size }) => size.bytes > NEARLY_FULL)
      ? { version, since: version, keys: [], buckets: [] }
      : advanceHead(snapshot.head, changed.keys(), version);
    const logged = withLog(snapshot.head, head, { changed: changed.keys(), room: roomBeside(group) });
    if (!await database.commit(snapshot, logged, changed.values())) return undefined;
    committed(head);
    return results;
  }

  #dropAborted(): void {
    for (const write of this.#waiting) {
      if (!write.signal?.aborted) continue;
      this.#waiting.delete(write);
      write.result.reject(write.signal.reason);
    }
  }
}
