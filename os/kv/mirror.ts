/**
 * An in-memory copy of some entries of a store, for data that every call reads, such as rules, keys and settings.
 *
 * @module
 */

import type { ResourceContext } from "../../runtime/base/model/resource.ts";
import { sleep, type Timer } from "../../runtime/base/system/clock.ts";
import { text } from "../../runtime/base/util/bytes.ts";
import { Closing } from "../../runtime/base/util/closing.ts";
import type { KvChange, KvEntry } from "../store/kv.ts";
import { isRetryable } from "../store/retries.ts";
import type { IsolateCopies, IsolateCopy } from "./internal/isolate_copies.ts";
import type { Store } from "./stores.ts";
import { isNewerFormat } from "../../runtime/base/model/stored_format.ts";
import { backoff } from "../../runtime/base/util/backoff.ts";

/** Options of {@link Mirror}. */
export interface MirrorOptions<T> {
  /** The store that holds the entries. */
  readonly store: Store;
  /** The prefix of the keys in the store. The mirror's own keys omit it. */
  readonly prefix: string;
  /** Validates the JSON value of an entry. If it throws, the key keeps its previous value, and the error is logged. */
  readonly parse: (value: unknown) => T;
  /** Called after each change. @default {nothing} */
  readonly changed?: () => void;
  /** Called on the edge if the current request can no longer read the store's changes. @default {nothing} */
  readonly failed?: (error: unknown) => void;
}

/** The delay before a failed watch starts again, in ms. It doubles only if each call to the store is billed. */
const RETRY_DELAY = { first: 1_000, longest: 30_000 };
const STORE_UNREACHABLE_WARNING = "cannot watch the store; the last known values stay in use";

/** Watches the entries with a prefix. While the store is unreachable, it keeps the last known entries. */
export class Mirror<T> implements Disposable {
  readonly #context: Pick<ResourceContext, "log" | "system">;
  readonly #options: MirrorOptions<T>;
  readonly #closing = new Closing();
  readonly #entries: Map<string, T>;
  /**
   * The isolate's cached entries, if each call to the store is billed. The mirror then polls for changes instead of
   * watching.
   */
  readonly #copy: IsolateCopy<T> | undefined;
  /** Settles when the watch has delivered all entries, or has failed before that. */
  #initialLoad: Promise<void> | undefined;
  #isLoaded = false;
  #pollTimer: Timer | undefined;

  constructor(context: Pick<ResourceContext, "log" | "system">, options: MirrorOptions<T>) {
    this.#context = context;
    this.#options = options;
    this.#copy = options.store.copies?.add<T>(options.prefix, (change) => this.#applyChange(change));
    this.#entries = this.#copy?.entries ?? new Map();
  }

  /**
   * Whether the entries have been read at least once. It becomes `false` again if the store's format changes to a newer
   * one.
   */
  get loaded(): boolean {
    return this.#isLoaded;
  }

  /** The entries, by key without the prefix. */
  get entries(): ReadonlyMap<string, T> {
    return this.#entries;
  }

  /**
   * Starts to watch, and waits until the entries have been read once.
   *
   * @throws {MuonError} `unavailable` if the store does not respond. The mirror keeps trying.
   */
  async load(): Promise<void> {
    if (this.#isLoaded) return;
    if (this.#copy !== undefined) return await this.#loadCopy(this.#copy, this.#options.store.copies!);
    if (this.#initialLoad === undefined) void this.#watchEntries();
    if (this.#isLoaded) return;
    await this.#options.store.use(() => this.#initialLoad!);
  }

  /** Applies an entry that this process has just written, without waiting for the store to report it. */
  written(key: string, value: T): void {
    this.#entries.set(key, value);
    this.#options.changed?.();
  }

  /** Loads the entries for a readiness check, as {@link Mirror.load} does, unless the store defers its checks. */
  ready(): Promise<void> {
    const { store } = this.#options;
    return store.defersChecks ? store.ready() : this.load();
  }

  async #loadCopy(copy: IsolateCopy<T>, copies: IsolateCopies): Promise<void> {
    if (copies.timeLeft(copy) === 0) await copies.refresh(copy);
    if (this.#isLoaded) return;
    this.#isLoaded = true;
    this.#poll(copy, copies, { seen: copy.version, failures: 0 });
    this.#options.changed?.();
  }

  /**
   * Keeps the copy fresh during a long request. Most requests end before the first poll.
   *
   * @param state `seen`: the last version for which `changed` was called. `failures`: the number of failed polls in a row.
   */
  #poll(
    copy: IsolateCopy<T>,
    copies: IsolateCopies,
    { seen, failures }: { readonly seen: number; readonly failures: number },
  ): void {
    const { store, prefix, changed, failed } = this.#options;
    const { log, system: { clock } } = this.#context;
    if (this.#closing.aborted) return;
    const delay = failures > 0 ? backoff(RETRY_DELAY, failures) : copies.timeLeft(copy);
    this.#pollTimer = clock.after(delay, async () => {
      try {
        await copies.refresh(copy);
        if (seen !== copy.version) changed?.();
        this.#poll(copy, copies, { seen: copy.version, failures: 0 });
      } catch (error) {
        if (this.#closing.aborted) return;
        if (!isRetryable(error)) {
          log.error("cannot watch the store any more", { store: store.url, prefix, error });
          this.#isLoaded = false;
          return failed?.(error);
        }
        log.warn(STORE_UNREACHABLE_WARNING, { store: store.url, prefix, error });
        this.#poll(copy, copies, { seen, failures: failures + 1 });
      }
    });
  }

  async #watchEntries(): Promise<void> {
    const { store, prefix } = this.#options;
    const { log, system: { clock } } = this.#context;
    const { signal } = this.#closing;
    const recentSyncSlot = store.recent<Extract<KvChange, { type: "sync" }>>(`mirror ${prefix}`);
    const cachedSync = recentSyncSlot?.get();
    if (cachedSync !== undefined) {
      // Use the isolate's recent entries, and start the watch only when they expire. Most requests end before then.
      this.#applyAndNotify(cachedSync.value);
      await sleep(clock, cachedSync.left, { signal, background: true }).catch(() => {});
    }
    for (let isWatching = false; !signal.aborted;) {
      const { promise, resolve, reject } = Promise.withResolvers<void>();
      (this.#initialLoad = promise).catch(() => {});
      try {
        for await (const change of (await store.open()).watch(prefix, { signal })) {
          if (change.type === "sync") recentSyncSlot?.set(change);
          this.#applyAndNotify(change);
          isWatching = true;
          resolve();
        }
      } catch (error) {
        reject(error);
        if (isNewerFormat(error)) {
          (this.#initialLoad = Promise.reject(error)).catch(() => {});
          if (this.#isLoaded) log.error("cannot watch the store any more", { error });
          this.#isLoaded = false;
        } else if (isWatching && !signal.aborted) {
          log.warn(STORE_UNREACHABLE_WARNING, { store: store.url, prefix, error });
        }
        isWatching = false;
      }
      await sleep(clock, RETRY_DELAY.first, { signal, background: true }).catch(() => {});
    }
  }

  #applyAndNotify(change: KvChange): void {
    this.#applyChange(change);
    this.#isLoaded = true;
    this.#options.changed?.();
  }

  #applyChange(change: KvChange): void {
    const { prefix } = this.#options;
    if (change.type === "sync") {
      const presentKeys = new Set(change.entries.map(({ key }) => key));
      for (const key of this.#entries.keys()) if (!presentKeys.has(prefix + key)) this.#entries.delete(key);
      for (const entry of change.entries) this.#setEntry(entry);
    } else if (change.type === "set") this.#setEntry(change.entry);
    else this.#entries.delete(change.key.slice(prefix.length));
  }

  #setEntry({ key, value }: KvEntry): void {
    const { prefix, parse } = this.#options;
    try {
      this.#entries.set(key.slice(prefix.length), parse(JSON.parse(text(value))));
    } catch (error) {
      // Do not log a SyntaxError: its message quotes the value, which may be a secret.
      const reason = error instanceof SyntaxError ? "it is not JSON" : error;
      this.#context.log.error("an invalid entry of the store is ignored", { key, error: reason });
    }
  }

  [Symbol.dispose](): void {
    this.#pollTimer?.cancel();
    this.#closing.abort();
  }
}
