/**
 * Caches the entries of mirrors in an isolate, for all its requests. If each call to the store is billed, a watch for
 * each request would cost too much. Instead, one call fetches the changes for all mirrors of a request.
 *
 * @module
 */

import type { Isolate } from "../../../runtime/base/model/context.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { ISOLATE_CACHE_TTL } from "../../shared/recent.ts";
import { type ChangeQuery, type ChangeReport, NO_REVISION } from "../../store/driver.ts";
import type { Kv, KvChange, KvOptions } from "../../store/kv.ts";

/** An isolate's cached copy of the entries with one prefix. Times are in ms on the monotonic clock. */
export interface IsolateCopy<T = unknown> {
  /** The prefix of the keys in the store. */
  readonly prefix: string;
  /** The parsed entries, by key without the prefix. */
  readonly entries: Map<string, T>;
  /** The store's revision at which the entries were current. */
  revision: number;
  /** The number of changes that have been applied to the entries. */
  version: number;
  /** Until when the entries may be used without querying the store. */
  freshUntil: number;
  /** The refresh that some request has in progress. Its promise never rejects. */
  reading?: { readonly began: number; readonly ended: Promise<void> } | undefined;
}

/** Options of {@link IsolateCopies}. */
export interface IsolateCopiesOptions {
  /** The isolate, whose memory holds the copies between requests. */
  readonly isolate: Isolate;
  /** The clock that measures the age of the copies. */
  readonly clock: Clock;
  /** A name that distinguishes this store from the other stores of the isolate. */
  readonly name: string;
  /** Runs an operation on the store, with a timeout. */
  readonly use: <T>(work: (kv: Kv, options: KvOptions) => Promise<T>) => Promise<T>;
}

/** The cached copies of one store's entries that one request uses. */
export class IsolateCopies {
  readonly #options: IsolateCopiesOptions;
  readonly #changeAppliersByCopy = new Map<IsolateCopy, (change: KvChange) => void>();
  #pendingRead: Promise<void> | undefined;

  constructor(options: IsolateCopiesOptions) {
    this.#options = options;
  }

  /**
   * Returns the isolate's copy of a prefix, and includes it in this request's refreshes.
   *
   * @param apply Applies a change to the entries of the copy.
   */
  add<T>(prefix: string, apply: (change: KvChange) => void): IsolateCopy<T> {
    const { isolate: { memory }, name } = this.#options;
    const key = `${name} copy ${prefix}`;
    let copy = memory.get(key) as IsolateCopy<T> | undefined;
    if (copy === undefined) {
      copy = { prefix, entries: new Map(), revision: NO_REVISION, version: 0, freshUntil: -Infinity };
      memory.set(key, copy);
    }
    this.#changeAppliersByCopy.set(copy, apply);
    return copy;
  }

  /** Returns how much longer a copy may be used without querying the store, in ms. */
  timeLeft(copy: IsolateCopy): number {
    return Math.max(0, copy.freshUntil - this.#options.clock.now());
  }

  /** Refreshes a copy if necessary, and resolves when it is fresh. */
  async refresh(copy: IsolateCopy): Promise<void> {
    const { clock, use } = this.#options;
    const { reading: currentRead } = copy;
    // Wait for another request's read, but share only its success: it may fail because of a limit that applies only to
    // that request.
    if (
      this.#pendingRead === undefined && currentRead !== undefined &&
      clock.now() - currentRead.began < ISOLATE_CACHE_TTL
    ) {
      await use(() => currentRead.ended);
    }
    // Loop, because this request's running read may have begun before the copy was added.
    while (this.timeLeft(copy) === 0) await (this.#pendingRead ??= this.#startRead());
  }

  #startRead(): Promise<void> {
    const { isolate, clock } = this.#options;
    const copies = [...this.#changeAppliersByCopy.keys()];
    const result = this.#refreshCopies(copies).finally(() => {
      this.#pendingRead = undefined;
      for (const copy of copies) if (copy.reading === currentRead) copy.reading = undefined;
    });
    const currentRead: NonNullable<IsolateCopy["reading"]> = {
      began: clock.now(),
      ended: result.catch(() => {}),
    };
    for (const copy of copies) copy.reading = currentRead;
    isolate.waitUntil(currentRead.ended);
    return result;
  }

  async #refreshCopies(copies: readonly IsolateCopy[]): Promise<void> {
    const { clock, use } = this.#options;
    const queries = copies.map(({ prefix, revision }) => ({ prefix, since: revision }));
    const versions = copies.map(({ version }) => version);
    const { changes, revision } = await use((kv, options) => readChanges(kv, queries, options));
    for (const [index, copy] of copies.entries()) {
      // Skip a copy that another request's read has changed meanwhile, because that read may be the newer one.
      if (copy.version !== versions[index]) continue;
      for (const change of changes[index]!) this.#changeAppliersByCopy.get(copy)!(change);
      copy.version += changes[index]!.length;
      copy.revision = revision;
      copy.freshUntil = clock.now() + ISOLATE_CACHE_TTL;
    }
  }
}

async function readChanges(
  kv: Kv,
  queries: readonly ChangeQuery[],
  options: KvOptions,
): Promise<ChangeReport> {
  const report = await kv.readChanges?.(queries, options);
  if (report !== undefined) return report;
  const { signal } = options;
  const lists = await Promise.all(queries.map(({ prefix }) => Array.fromAsync(kv.list(prefix, { signal }))));
  return { changes: lists.map((entries) => [{ type: "sync", entries }]), revision: NO_REVISION };
}
