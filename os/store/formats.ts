/**
 * Prevents a process from using entries that a later version of muon has written in a newer format.
 *
 * A format marker is the entry `!format` under the prefix that it describes, so that anyone who may read the data may
 * also read its marker. The marker is read before the first use of that prefix, and after that periodically in the
 * background.
 *
 * @module
 */

import type { EngineError } from "../../runtime/base/system/server_errors.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { checkFormat } from "../../runtime/base/model/stored_format.ts";
import { timeUntilPollTick } from "../../runtime/base/system/poll_tick.ts";
import { type Clock, sleep } from "../../runtime/base/system/clock.ts";
import { untilAborted } from "../../runtime/base/util/async.ts";
import { looseText } from "../../runtime/base/util/bytes.ts";
import type { IsolateCacheSlot } from "../shared/recent.ts";
import { type ChangeQuery, type ChangeReport, NO_REVISION } from "./internal/change_reads.ts";
import type {
  Kv,
  KvChange,
  KvDumped,
  KvEntry,
  KvListOptions,
  KvOptions,
  KvStep,
  KvWatchOptions,
} from "./kv.ts";

const MARKER_NAME = "!format";
/** The key of the marker for the format in which a store lays out all its entries. */
export const LAYOUT_MARKER = "muon.kv/!format";
/**
 * The stores that have a layout marker. SQL stores record a version with their tables instead, and a plugin's layout is
 * not muon's concern.
 */
const STORES_WITH_LAYOUT_MARKER: readonly string[] = ["redis", "etcd", "consul", "nats", "deno"];

/** The key prefixes of muon's own data, each with its name for error messages. */
const DATA_NAMES_BY_PREFIX: Readonly<Record<string, string>> = {
  "muon.auth/keys/": "public keys",
  "muon.auth/logouts/": "logouts",
  "muon.auth/revoked/": "revocations",
  "muon.auth/rules/": "rules",
  "muon.auth/secrets/": "accounts and signing key",
  "muon.auth/sessions/": "sessions",
  "muon.config/": "settings",
  "muon.config.log/": "log of settings",
  "muon.flow/": "workflows",
  "muon.jobs/": "jobs",
  "muon.load/": "loads",
  "muon.limits/": "shared limits",
  "muon.locks/": "locks",
  "muon.once/": "idempotency keys",
  "muon.outbox/": "outbox",
  "muon.router/": "routes",
};

const MARKED_PREFIXES: readonly string[] = Object.keys(DATA_NAMES_BY_PREFIX);
/** The keys of all markers. */
const MARKER_KEYS: ReadonlySet<string> = new Set([
  LAYOUT_MARKER,
  ...MARKED_PREFIXES.map((prefix) => prefix + MARKER_NAME),
]);

/** The time between two reads of a marker, and also the timeout of a read, in ms. */
const MARKER_READ_INTERVAL = 5_000;

/** Options of {@link withFormatChecks}. */
export interface FormatCheckOptions {
  /** URL of the store, without its password. */
  readonly url: string;
  /** The clock that times the reads of markers. */
  readonly clock: Clock;
  /** Its signal stops the background reads when the store closes. */
  readonly closing: { readonly signal: AbortSignal };
  /** On the edge, returns the isolate's cache slot for a marker that earlier requests have read. */
  readonly recent?: <T>(name: string, lifetime: number) => IsolateCacheSlot<T> | undefined;
  /**
   * Whether each call to the store is billed. A commit then checks its markers as conditions, instead of reading them
   * first. @default {false}
   */
  readonly isBilled?: boolean;
}

/** Wraps a store so that it refuses entries of a newer format with `failed_precondition`, and hides the markers. */
export function withFormatChecks(kv: Kv, options: FormatCheckOptions): Kv {
  const checks = new FormatChecks(kv, options);
  // Use a proxy, because a store may have more methods, such as those for tables.
  return new Proxy(kv, {
    get(_, name) {
      if (Object.hasOwn(checks, name)) return checks[name as keyof FormatChecks];
      const value: unknown = Reflect.get(kv, name);
      return typeof value === "function" ? value.bind(kv) : value;
    },
  });
}

class FormatChecks implements Pick<Kv, "get" | "commit" | "list" | "watch" | "dump"> {
  readonly #kv: Kv;
  readonly #options: FormatCheckOptions;
  /**
   * The markers that have been needed so far, by key. They are created lazily, because on the edge each request opens
   * the store, and most need no marker.
   */
  readonly #markersByKey = new Map<string, FormatMarker>();
  readonly #layoutMarkers: readonly FormatMarker[];

  constructor(kv: Kv, options: FormatCheckOptions) {
    this.#kv = kv;
    this.#options = options;
    this.dump = kv.dump && ((options) => this.#dump(options));
    this.#layoutMarkers = STORES_WITH_LAYOUT_MARKER.includes(kv.name)
      ? [this.#getOrCreateMarker(LAYOUT_MARKER)]
      : [];
  }

  readonly get = (key: string, options?: KvOptions): Promise<KvEntry | undefined> =>
    this.#checkMarkers(key, options)?.then(() => this.#kv.get(key, options)) ?? this.#kv.get(key, options);

  readonly commit = (steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> => {
    for (const { key } of steps) {
      if (MARKER_KEYS.has(key)) {
        return Promise.reject(
          new MuonError("invalid_argument", `The key ${key} is reserved`, { id: "muon.kv" }),
        );
      }
    }
    return this.#options.isBilled ? this.#commitIfUnmarked(steps, options) : this.#commit(steps, options);
  };

  /** Reads changes, and reads the markers of their prefixes in the same call. */
  readonly readChanges = async (
    queries: readonly ChangeQuery[],
    options?: KvOptions,
  ): Promise<ChangeReport | undefined> => {
    const markers = [...new Set(queries.flatMap(({ prefix }) => this.#markersOf(prefix)))];
    const markerQueries = markers.map(({ key }) => ({ prefix: key, since: NO_REVISION }));
    const report = await this.#kv.readChanges?.([...markerQueries, ...queries], options);
    if (report === undefined) return undefined;
    for (const [index, marker] of markers.entries()) {
      const entries = report.changes[index]!.flatMap((change) =>
        change.type === "sync" ? change.entries : []
      );
      marker.record(entries.find(({ key }) => key === marker.key));
    }
    const changes = report.changes.slice(markers.length)
      .map((queryChanges) =>
        queryChanges.flatMap((change): KvChange | never[] => this.#withoutMarkers(change) ?? [])
      );
    return { changes, revision: report.revision };
  };

  readonly list = (prefix: string, options?: KvListOptions): AsyncIterable<KvEntry> =>
    this.#list(prefix, options);

  readonly watch = (prefix: string, options?: KvWatchOptions): AsyncIterable<KvChange> =>
    this.#watch(prefix, options);

  /**
   * Dumps the store, or refuses the whole dump if any entries have a newer format. A copy without their marker would
   * make them look like older entries.
   */
  readonly dump: Kv["dump"];

  #commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    for (const { key } of steps) {
      const pendingCheck = this.#checkMarkers(key, options);
      if (pendingCheck !== undefined) return pendingCheck.then(() => this.#commit(steps, options));
    }
    return this.#kv.commit(steps, options);
  }

  /** Commits with the condition that the markers do not exist. Most stores have no markers, so this saves reading them. */
  async #commitIfUnmarked(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    const markers = [...new Set(steps.flatMap(({ key }) => this.#markersOf(key)))];
    const hasCapacity = steps.length + markers.length <= this.#kv.can.steps;
    if (hasCapacity && markers.some((marker) => marker.needsRead)) {
      const conditions = markers.map(({ key }) => ({ key, revision: 0 }));
      const revision = await this.#kv.commit([...steps, ...conditions], options);
      if (revision !== undefined) {
        for (const marker of markers) marker.record(undefined);
        return revision;
      }
    }
    return await this.#commit(steps, options);
  }

  async *#dump(options?: KvOptions): AsyncGenerator<KvDumped, void> {
    for (const markerKey of MARKER_KEYS) {
      await this.#checkMarkers(markerKey.slice(0, -MARKER_NAME.length), options);
    }
    for await (const entry of this.#kv.dump!(options)) if (!this.#recordIfMarker(entry)) yield entry;
  }

  async *#list(prefix: string, options?: KvListOptions): AsyncGenerator<KvEntry, void> {
    await this.#checkMarkers(prefix, options);
    for await (const entry of this.#kv.list(prefix, options)) {
      if (this.#recordIfMarker(entry)) await this.#checkMarkers(prefix, options);
      else yield entry;
    }
  }

  async *#watch(prefix: string, { signal, exact }: KvWatchOptions = {}): AsyncGenerator<KvChange, void> {
    const markers = this.#markersOf(prefix);
    const watchController = new AbortController();
    const stop = (): void => watchController.abort();
    signal?.addEventListener("abort", stop);
    for (const { watches } of markers) watches.add(watchController);
    try {
      await this.#checkMarkers(prefix, { signal });
      signal?.throwIfAborted();
      for await (const change of this.#kv.watch(prefix, { signal: watchController.signal, exact })) {
        const visibleChange = this.#withoutMarkers(change);
        if (watchController.signal.aborted) break;
        if (visibleChange !== undefined) yield visibleChange;
      }
      watchController.signal.throwIfAborted();
    } catch (error) {
      if (!signal?.aborted) throw watchController.signal.reason ?? error;
    } finally {
      signal?.removeEventListener("abort", stop);
      for (const { watches } of markers) watches.delete(watchController);
    }
  }

  #withoutMarkers(change: KvChange): KvChange | undefined {
    if (change.type === "sync") {
      return {
        ...change,
        entries: change.entries.filter((candidate) => !this.#recordIfMarker(candidate)),
      };
    }
    return (change.type === "set" ? this.#recordIfMarker(change.entry) : MARKER_KEYS.has(change.key))
      ? undefined
      : change;
  }

  /** Returns whether an entry is a format marker, and if so, records its value. */
  #recordIfMarker(entry: KvEntry): boolean {
    if (!MARKER_KEYS.has(entry.key)) return false;
    this.#getOrCreateMarker(entry.key).update(entry);
    return true;
  }

  #getOrCreateMarker(key: string): FormatMarker {
    let marker = this.#markersByKey.get(key);
    if (marker === undefined) {
      const isLayout = key === LAYOUT_MARKER;
      const dataName = isLayout ? "entries" : DATA_NAMES_BY_PREFIX[key.slice(0, -MARKER_NAME.length)];
      marker = new FormatMarker(this.#kv, {
        ...this.#options,
        key,
        knownFormat: isLayout ? this.#kv.format : undefined,
        dataDescription: `the ${dataName} in the store ${this.#options.url}`,
      });
      this.#markersByKey.set(key, marker);
    }
    return marker;
  }

  #markersOf(key: string): readonly FormatMarker[] {
    if (!key.startsWith("muon.")) return this.#layoutMarkers;
    // All prefixes of the outbox share one marker.
    const lookupKey = key.startsWith("muon.outbox.") ? "muon.outbox/" : key;
    const prefix = MARKED_PREFIXES.find((candidate) => lookupKey.startsWith(candidate));
    return prefix === undefined
      ? this.#layoutMarkers
      : [...this.#layoutMarkers, this.#getOrCreateMarker(prefix + MARKER_NAME)];
  }

  /**
   * Checks the markers that apply to a key. Returns no promise if the key is already known to be usable. A marker's own
   * key is always usable, because its reader may be a newer version.
   */
  #checkMarkers(key: string, options?: KvOptions): Promise<void> | undefined {
    const marker = this.#markersOf(key).find((candidate) => !candidate.usable && candidate.key !== key);
    return marker &&
      untilAborted(marker.check(), options?.signal).then(() => this.#checkMarkers(key, options));
  }
}

type MarkerOptions = FormatCheckOptions & {
  readonly key: string;
  readonly dataDescription: string;
  readonly knownFormat: number | undefined;
};

/** The state of one format marker, as this process last read it. */
class FormatMarker {
  /** The running watches of the marker's data. If the format becomes a newer one, they are aborted with the error. */
  readonly watches = new Set<AbortController>();
  readonly #kv: Kv;
  readonly #options: MarkerOptions;
  #firstRead: Promise<void> | undefined;
  #hasBeenRead = false;
  #formatError: unknown;

  constructor(kv: Kv, options: MarkerOptions) {
    this.#kv = kv;
    this.#options = options;
  }

  get key(): string {
    return this.#options.key;
  }

  /** Whether {@link FormatMarker.check} would have to read the store. */
  get needsRead(): boolean {
    return !this.#hasBeenRead && this.#isolateCache?.get() === undefined;
  }

  get #isolateCache(): IsolateCacheSlot<KvEntry | undefined> | undefined {
    return this.#options.recent?.(this.key, MARKER_READ_INTERVAL);
  }

  /** Records the marker's entry that another operation has read. Throws if it names a newer format. */
  record(entry: KvEntry | undefined): void {
    this.#isolateCache?.set(entry);
    this.update(entry);
    if (this.#formatError !== undefined) throw this.#formatError;
  }

  get usable(): boolean {
    return this.#hasBeenRead && this.#formatError === undefined;
  }

  async check(): Promise<void> {
    await (this.#firstRead ??= this.#read().then((): void => void this.#rereadPeriodically(), (error) => {
      this.#firstRead = undefined;
      throw error;
    }));
    if (this.#formatError !== undefined) throw this.#formatError;
  }

  update(entry: KvEntry | undefined): void {
    try {
      checkFormat(this.#options.dataDescription, entry && looseText(entry.value), this.#options.knownFormat);
      this.#formatError = undefined;
    } catch (error) {
      this.#formatError = error;
      for (const watch of this.watches) watch.abort(error);
    }
  }

  async #read(): Promise<void> {
    const { key, url, clock } = this.#options;
    const timeout = new AbortController();
    const timer = clock.after(MARKER_READ_INTERVAL, () => {
      const message = `The store ${url} has not responded within ${MARKER_READ_INTERVAL} ms`;
      timeout.abort(new MuonError("unavailable", message, { id: "muon.kv" }));
    });
    try {
      const isolateCache = this.#isolateCache;
      const cached = isolateCache?.get();
      const entry = cached ? cached.value : await this.#kv.get(key, {
        signal: timeout.signal,
        routine: this.#hasBeenRead,
        poll: this.#hasBeenRead,
      });
      if (cached === undefined) isolateCache?.set(entry);
      this.update(entry);
    } catch (error) {
      // Ignore a denied read, because an account may be limited to its own keys.
      if (!isDenied(error)) throw error;
    } finally {
      timer.cancel();
    }
    this.#hasBeenRead = true;
  }

  async #rereadPeriodically(): Promise<void> {
    const { clock, closing } = this.#options;
    // Derive a separate signal, because Node warns if one signal has more than ten listeners.
    const signal = AbortSignal.any([closing.signal]);
    while (!signal.aborted) {
      // Ignore errors: while the store is unreachable, the last result stays valid.
      await sleep(clock, timeUntilPollTick(clock, MARKER_READ_INTERVAL), {
        signal,
        background: true,
        routine: true,
      })
        .then(() => this.#read())
        .catch(() => {});
    }
  }
}

function isDenied(error: unknown): boolean {
  return error instanceof MuonError &&
    (error.status === "permission_denied" || error.status === "unauthenticated" ||
      (error as Partial<EngineError>).failure === "denied");
}
