/**
 * Keeps a process away from entries that a later version of muon has written.
 *
 * A marker is the entry `!format` under the prefix that it describes, so that anyone who may read the data may read its
 * marker. It is read before the first use of that prefix, and from then on in the background.
 *
 * @module
 */

import type { EngineError } from "../../runtime/engine_support/errors.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { checkFormat } from "../../runtime/model/stored_format.ts";
import { untilBeat } from "../../runtime/system/beat.ts";
import { type Clock, sleep } from "../../runtime/system/clock.ts";
import { untilAborted } from "../../runtime/util/async.ts";
import { looseText } from "../../runtime/util/bytes.ts";
import type { Recent } from "../recent.ts";
import {
  type ChangeQuery,
  type ChangeReport,
  NO_REVISION,
  READ_CHANGES,
  type WithChangeReads,
} from "./change_reads.ts";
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

const MARKER = "!format";
/** The marker of how a store lays out all its entries. */
export const LAYOUT_MARKER = "muon.kv/!format";
/** The stores that have it. SQL stores keep a version with their tables, and a plugin's layout is not muon's. */
const WITH_LAYOUT: readonly string[] = ["redis", "etcd", "consul", "nats", "deno"];

/** What muon keeps in a store, by prefix. */
const PARTS: Readonly<Record<string, string>> = {
  "muon.auth/keys/": "public keys",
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

const PREFIXES: readonly string[] = Object.keys(PARTS);
/** The keys of all markers. */
const MARKERS: ReadonlySet<string> = new Set([LAYOUT_MARKER, ...PREFIXES.map((prefix) => prefix + MARKER)]);

/** How often a marker is read again, and how long a read may take, in ms. */
const INTERVAL = 5_000;

/** Options of {@link withFormatChecks}. */
export interface FormatOptions {
  /** URL of the store, without its password. */
  readonly url: string;
  /** Clock. */
  readonly clock: Clock;
  /** Ends the reads in the background. */
  readonly closing: { readonly signal: AbortSignal };
  /** On the edge, returns the place of what earlier requests have read. */
  readonly recent?: <T>(name: string, lifetime: number) => Recent<T> | undefined;
  /** Whether each call to the store is billed, so that a commit checks its markers itself. @default {false} */
  readonly isBilled?: boolean;
}

/** Returns a store that refuses entries of a newer format with `failed_precondition`, and hides the markers. */
export function withFormatChecks(kv: Kv, options: FormatOptions): Kv {
  const checks = new FormatChecks(kv, options);
  // A store may have more methods, such as those for tables.
  return new Proxy(kv, {
    get(_, name) {
      if (Object.hasOwn(checks, name)) return checks[name as keyof FormatChecks];
      const value: unknown = Reflect.get(kv, name);
      return typeof value === "function" ? value.bind(kv) : value;
    },
  });
}

class FormatChecks implements Pick<Kv, "get" | "commit" | "list" | "watch" | "dump"> {
  readonly #kv: Kv & WithChangeReads;
  readonly #options: FormatOptions;
  /** The markers that were needed, by key. On the edge, each request opens the store, and most need none. */
  readonly #markers = new Map<string, Marker>();
  readonly #layout: readonly Marker[];

  constructor(kv: Kv, options: FormatOptions) {
    this.#kv = kv;
    this.#options = options;
    this.dump = kv.dump && ((options) => this.#dump(options));
    this.#layout = WITH_LAYOUT.includes(kv.name) ? [this.#marker(LAYOUT_MARKER)] : [];
  }

  readonly get = (key: string, options?: KvOptions): Promise<KvEntry | undefined> =>
    this.#check(key, options)?.then(() => this.#kv.get(key, options)) ?? this.#kv.get(key, options);

  readonly commit = (steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> => {
    for (const { key } of steps) {
      if (MARKERS.has(key)) {
        return Promise.reject(
          new MuonError("invalid_argument", `The key ${key} is reserved`, { id: "muon.kv" }),
        );
      }
    }
    return this.#options.isBilled ? this.#commitIfUnmarked(steps, options) : this.#commit(steps, options);
  };

  /** Reads the markers in the same call as the changes. */
  readonly [READ_CHANGES] = async (
    queries: readonly ChangeQuery[],
    options?: KvOptions,
  ): Promise<ChangeReport | undefined> => {
    const markers = [...new Set(queries.flatMap(({ prefix }) => this.#markersOf(prefix)))];
    const ofMarkers = markers.map(({ key }) => ({ prefix: key, since: NO_REVISION }));
    const report = await this.#kv[READ_CHANGES]?.([...ofMarkers, ...queries], options);
    if (report === undefined) return undefined;
    for (const [at, marker] of markers.entries()) {
      const entries = report.changes[at]!.flatMap((change) => change.type === "sync" ? change.entries : []);
      marker.found(entries.find(({ key }) => key === marker.key));
    }
    const changes = report.changes.slice(markers.length)
      .map((ofQuery) => ofQuery.flatMap((change) => this.#withoutMarkers(change) ?? []));
    return { changes, revision: report.revision };
  };

  readonly list = (prefix: string, options?: KvListOptions): AsyncIterable<KvEntry> =>
    this.#list(prefix, options);

  readonly watch = (prefix: string, options?: KvWatchOptions): AsyncIterable<KvChange> =>
    this.#watch(prefix, options);

  /** Refuses a store with newer entries as a whole: a copy without their marker would pass them off as older ones. */
  readonly dump: Kv["dump"];

  #commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    for (const { key } of steps) {
      const checking = this.#check(key, options);
      if (checking !== undefined) return checking.then(() => this.#commit(steps, options));
    }
    return this.#kv.commit(steps, options);
  }

  /** Most stores have no markers. With that as a condition of the commit, they need not be read. */
  async #commitIfUnmarked(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    const markers = [...new Set(steps.flatMap(({ key }) => this.#markersOf(key)))];
    const hasRoom = steps.length + markers.length <= this.#kv.can.steps;
    if (hasRoom && markers.some((marker) => marker.needsRead)) {
      const conditions = markers.map(({ key }) => ({ key, revision: 0 }));
      const revision = await this.#kv.commit([...steps, ...conditions], options);
      if (revision !== undefined) {
        for (const marker of markers) marker.found(undefined);
        return revision;
      }
    }
    return await this.#commit(steps, options);
  }

  async *#dump(options?: KvOptions): AsyncGenerator<KvDumped, void> {
    for (const marker of MARKERS) await this.#check(marker.slice(0, -MARKER.length), options);
    for await (const entry of this.#kv.dump!(options)) if (!this.#noted(entry)) yield entry;
  }

  async *#list(prefix: string, options?: KvListOptions): AsyncGenerator<KvEntry, void> {
    await this.#check(prefix, options);
    for await (const entry of this.#kv.list(prefix, options)) {
      if (this.#noted(entry)) await this.#check(prefix, options);
      else yield entry;
    }
  }

  async *#watch(prefix: string, { signal, exact }: KvWatchOptions = {}): AsyncGenerator<KvChange, void> {
    const markers = this.#markersOf(prefix);
    const end = new AbortController();
    const stop = (): void => end.abort();
    signal?.addEventListener("abort", stop);
    for (const { watches } of markers) watches.add(end);
    try {
      await this.#check(prefix, { signal });
      signal?.throwIfAborted();
      for await (const change of this.#kv.watch(prefix, { signal: end.signal, exact })) {
        const visible = this.#withoutMarkers(change);
        if (end.signal.aborted) break;
        if (visible !== undefined) yield visible;
      }
      end.signal.throwIfAborted();
    } catch (error) {
      if (!signal?.aborted) throw end.signal.reason ?? error;
    } finally {
      signal?.removeEventListener("abort", stop);
      for (const { watches } of markers) watches.delete(end);
    }
  }

  #withoutMarkers(change: KvChange): KvChange | undefined {
    if (change.type === "sync") {
      return {
        ...change,
        entries: change.entries.filter((one) => !this.#noted(one)),
      };
    }
    return (change.type === "set" ? this.#noted(change.entry) : MARKERS.has(change.key)) ? undefined : change;
  }

  /** Takes note of an entry if it is a marker, and returns whether it is one. */
  #noted(entry: KvEntry): boolean {
    if (!MARKERS.has(entry.key)) return false;
    this.#marker(entry.key).update(entry);
    return true;
  }

  #marker(key: string): Marker {
    let marker = this.#markers.get(key);
    if (marker === undefined) {
      const isLayout = key === LAYOUT_MARKER;
      const content = isLayout ? "entries" : PARTS[key.slice(0, -MARKER.length)];
      marker = new Marker(this.#kv, {
        ...this.#options,
        key,
        known: isLayout ? this.#kv.format : undefined,
        what: `the ${content} in the store ${this.#options.url}`,
      });
      this.#markers.set(key, marker);
    }
    return marker;
  }

  #markersOf(key: string): readonly Marker[] {
    if (!key.startsWith("muon.")) return this.#layout;
    // The outbox has several prefixes, and one marker.
    const part = key.startsWith("muon.outbox.") ? "muon.outbox/" : key;
    const prefix = PREFIXES.find((one) => part.startsWith(one));
    return prefix === undefined ? this.#layout : [...this.#layout, this.#marker(prefix + MARKER)];
  }

  /** Returns no promise if the key is known to be usable. A marker itself always is: its reader may be newer. */
  #check(key: string, options?: KvOptions): Promise<void> | undefined {
    const marker = this.#markersOf(key).find((one) => !one.usable && one.key !== key);
    return marker && untilAborted(marker.check(), options?.signal).then(() => this.#check(key, options));
  }
}

type MarkerOptions = FormatOptions & {
  readonly key: string;
  readonly what: string;
  readonly known: number | undefined;
};

/** What a process knows of one marker. */
class Marker {
  /** The watches of its data. They are aborted with the refusal. */
  readonly watches = new Set<AbortController>();
  readonly #kv: Kv;
  readonly #options: MarkerOptions;
  #first: Promise<void> | undefined;
  #known = false;
  #refusal: unknown;

  constructor(kv: Kv, options: MarkerOptions) {
    this.#kv = kv;
    this.#options = options;
  }

  get key(): string {
    return this.#options.key;
  }

  /** Whether {@link Marker.check} would have to ask the store. */
  get needsRead(): boolean {
    return !this.#known && this.#recent?.get() === undefined;
  }

  get #recent(): Recent<KvEntry | undefined> | undefined {
    return this.#options.recent?.(this.key, INTERVAL);
  }

  /** Takes note of what another operation has found under the key. Throws if that is a newer format. */
  found(entry: KvEntry | undefined): void {
    this.#recent?.set(entry);
    this.update(entry);
    if (this.#refusal !== undefined) throw this.#refusal;
  }

  get usable(): boolean {
    return this.#known && this.#refusal === undefined;
  }

  async check(): Promise<void> {
    await (this.#first ??= this.#read().then(() => void this.#follow(), (error) => {
      this.#first = undefined;
      throw error;
    }));
    if (this.#refusal !== undefined) throw this.#refusal;
  }

  update(entry: KvEntry | undefined): void {
    try {
      checkFormat(this.#options.what, entry && looseText(entry.value), this.#options.known);
      this.#refusal = undefined;
    } catch (error) {
      this.#refusal = error;
      for (const watch of this.watches) watch.abort(error);
    }
  }

  async #read(): Promise<void> {
    const { key, url, clock } = this.#options;
    const late = new AbortController();
    const timer = clock.after(INTERVAL, () => {
      const message = `The store ${url} has not responded within ${INTERVAL} ms`;
      late.abort(new MuonError("unavailable", message, { id: "muon.kv" }));
    });
    try {
      const recent = this.#recent;
      const known = recent?.get();
      const entry = known
        ? known.value
        : await this.#kv.get(key, { signal: late.signal, routine: this.#known, poll: this.#known });
      if (known === undefined) recent?.set(entry);
      this.update(entry);
    } catch (error) {
      // An account may be limited to its own keys.
      if (!isDenied(error)) throw error;
    } finally {
      timer.cancel();
    }
    this.#known = true;
  }

  async #follow(): Promise<void> {
    const { clock, closing } = this.#options;
    // A signal of its own: Node warns of more than ten listeners on one.
    const signal = AbortSignal.any([closing.signal]);
    while (!signal.aborted) {
      // While the store is away, the last result counts.
      await sleep(clock, untilBeat(clock, INTERVAL), { signal, background: true, routine: true }).then(() =>
        this.#read()
      )
        .catch(() => {});
    }
  }
}

function isDenied(error: unknown): boolean {
  return error instanceof MuonError &&
    (error.status === "permission_denied" || error.status === "unauthenticated" ||
      (error as Partial<EngineError>).failure === "denied");
}
