/**
 * Makes a store of a backend that has compare-and-swap, but no exact expiry that can be extended: NATS, Consul and Deno
 * KV. The time of expiry is stored with the value, so the clocks of the processes must agree.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import type { Clock } from "../../runtime/system/clock.ts";
import { iterateUntil, untilAborted } from "../../runtime/util/async.ts";
import { concat, text, utf8 } from "../../runtime/util/bytes.ts";
import { cannot, completeStores, refused } from "./abilities.ts";
import {
  bucketOf,
  byUtf8,
  type Kv,
  type KvAbilities,
  type KvChange,
  type KvDumped,
  type KvEntry,
  type KvListOptions,
  type KvOptions,
  type KvStep,
  type KvWatchOptions,
} from "./kv.ts";
import { Watches, type WatchSession } from "./watches.ts";

/** Maximum size of what {@link VersionedKv} adds to a value, in bytes. */
export const HEADER = 64;
/** Time after which a process deletes the expired entries of a bucket in which it wrote with a `ttl`, in ms. */
const SWEEP = 600_000;

/** An entry of a backend. */
export interface Versioned {
  /** Its key. */
  readonly key: string;
  /** Its bytes; `undefined`: there is no entry. */
  readonly data: Uint8Array | undefined;
  /** Grows with each write to the backend; 0: it has no trace of the key. */
  readonly version: number;
}

/** A step of {@link Backend.swap}. */
export interface Swap {
  /** Its key. */
  readonly key: string;
  /** The new bytes; `null`: delete; `undefined`: only check the version. */
  readonly data: Uint8Array | null | undefined;
  /** The version that the entry must have; `undefined`: any. */
  readonly version: number | undefined;
}

/** What {@link VersionedKv} needs. Methods reject with `unavailable` if the server cannot be reached. */
export interface Backend extends AsyncDisposable, Pick<Kv, "format" | "migrate" | "isCreated"> {
  /** Name of the store. */
  readonly name: string;
  /** What it can do. */
  readonly can: KvAbilities;
  /** Whether the connection of {@link Backend.changes} keeps the process alive. @default {false} */
  readonly keepsAlive?: boolean;
  /** Reads an entry. */
  read(key: string, options?: KvOptions): Promise<Versioned>;
  /** Reads the entries with a prefix, in any order. It may return others, too. */
  scan(prefix: string, options?: KvOptions): Promise<Versioned[]>;
  /** Performs all steps or none. Returns the version of the written entries, or `undefined` if a version differs. */
  swap(steps: readonly Swap[], options?: KvOptions): Promise<number | undefined>;
  /**
   * Yields the key of each change, or `undefined` if any key may have changed. The first is `undefined`, as soon as no
   * change can be missed. Ends or throws after an interruption.
   */
  changes(prefix: string, signal: AbortSignal): AsyncIterable<string | undefined>;
}

/** The key of the method of a {@link RangedBackend}. A program's own backend may have a member of any name. */
export const RANGE: unique symbol = Symbol("range");

/** A backend that can read a part of a bucket. */
export interface RangedBackend extends Backend {
  /** Reads the entries of a range within one bucket, and maybe others, in the order of their keys. It ignores `limit`. */
  [RANGE](prefix: string, options: KvListOptions): AsyncIterable<Versioned>;
}

/** An entry, which may have expired. It keeps its revision when its life is extended, but not its version. */
interface Stored extends KvEntry {
  readonly version: number;
  readonly expires: number;
}

/**
 * A store on a {@link Backend}: it adds expiry, revisions and watches.
 *
 * @example
 * ```ts
 * definePlugin({ kind: "kv", name: "acme", create: ({ system }) => new VersionedKv(new AcmeBackend(), system.clock) });
 * ```
 */
export class VersionedKv implements Kv {
  readonly name: string;
  readonly can: KvAbilities;
  readonly format: Kv["format"];
  readonly migrate: Kv["migrate"];
  readonly isCreated: Kv["isCreated"];
  readonly #backend: Backend & Partial<RangedBackend>;
  readonly #clock: Clock;
  readonly #watches: Watches;
  /** Prefixes for which a sweep is scheduled. */
  readonly #sweeps = new Set<string>();

  constructor(backend: Backend, clock: Clock) {
    this.name = backend.name;
    this.can = { ...backend.can, keepTtl: true };
    this.format = backend.format;
    this.migrate = backend.migrate?.bind(backend);
    this.isCreated = backend.isCreated?.bind(backend);
    this.#backend = backend;
    this.#clock = clock;
    this.#watches = new Watches(clock, backend);
  }

  async get(key: string, { signal, progressed, routine }: KvOptions = {}): Promise<KvEntry | undefined> {
    const stored = this.#alive(await untilAborted(this.#backend.read(key, { progressed, routine }), signal));
    return stored && entryOf(stored);
  }

  async commit(
    steps: readonly KvStep[],
    { signal, progressed }: KvOptions = {},
  ): Promise<number | undefined> {
    if (steps.length > this.can.steps) {
      throw new MuonError(
        "unimplemented",
        `The store ${this.name} cannot change ${steps.length} keys at once. Choose ${
          completeStores(this)
        } with --kv`,
        { id: "muon.kv" },
      );
    }
    if (this.can.conditional === false && steps.some(({ revision }) => revision !== undefined)) {
      throw cannot(this.name, "conditional");
    }
    for (;;) {
      const swaps = await untilAborted(Promise.all(steps.map((step) => this.#plan(step))), signal);
      if (!swaps.every((swap) => swap !== undefined)) return undefined;
      const version = await untilAborted(this.#backend.swap(swaps, { signal, progressed }), signal);
      if (version !== undefined) return version;
    }
  }

  async *list(prefix: string, options: KvListOptions = {}): AsyncGenerator<KvEntry, void> {
    if (this.can.list === false) throw cannot(this.name, "list");
    const { after = "", signal, progressed, routine } = options;
    const { before, limit = Infinity } = RANGE in this.#backend ? options : {} as KvListOptions;
    const now = this.#clock.wall();
    const all = RANGE in this.#backend && bucketOf(prefix) !== ""
      ? this.#range(prefix, options)
      : await untilAborted(this.#scan(prefix, { progressed, routine }), signal);
    let left = limit;
    for await (const stored of all) {
      if (before !== undefined && byUtf8(stored.key, before) >= 0) return;
      if (stored.expires <= now || byUtf8(stored.key, after) <= 0) continue;
      yield entryOf(stored);
      if (--left === 0) return;
    }
  }

  async *dump({ signal, progressed }: KvOptions = {}): AsyncGenerator<KvDumped, void> {
    for (const stored of await untilAborted(this.#scan("", { progressed }), signal)) {
      const ttl = stored.expires - this.#clock.wall();
      if (ttl > 0) yield { ...entryOf(stored), ttl: ttl === Infinity ? undefined : ttl };
    }
  }

  watch(prefix: string, options?: KvWatchOptions): AsyncIterable<KvChange> {
    if (this.can.watch === false) return refused(this.name, "watch");
    return this.#watches.run((session) => this.#follow(prefix, session, options), options);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#watches.closed) return;
    this.#watches.close();
    await this.#backend[Symbol.asyncDispose]();
  }

  #alive(found: Versioned): Stored | undefined {
    const stored = decode(found);
    return stored !== undefined && stored.expires > this.#clock.wall() ? stored : undefined;
  }

  /** Returns the step for the backend, or `undefined` if its condition does not hold. */
  async #plan({ key, value, revision, ttl, keepTtl }: KvStep): Promise<Swap | undefined> {
    const found = revision === undefined && value !== undefined && !keepTtl
      ? undefined
      : await this.#backend.read(key);
    const old = found && this.#alive(found);
    if (revision !== undefined && revision !== (old?.revision ?? 0)) return undefined;
    if (ttl !== undefined) this.#sweepLater(key.slice(0, key.indexOf("/") + 1) || key);
    const until = value && keepTtl && old ? old.expires : Math.ceil(this.#clock.wall() + (ttl ?? Infinity));
    const expires = until === Infinity ? undefined : until;
    const extended = value === undefined && old !== undefined && ttl !== undefined;
    const data = extended
      ? encode(old.value, { expires, revision: old.revision })
      : value && encode(value, { expires });
    return { key, data, version: found?.version };
  }

  async #scan(prefix: string, options?: KvOptions): Promise<Stored[]> {
    const found = (await this.#backend.scan(prefix, options)).filter(({ key }) => key.startsWith(prefix));
    return found.flatMap((one) => decode(one) ?? []).sort((a, b) => byUtf8(a.key, b.key));
  }

  async *#range(prefix: string, options: KvListOptions): AsyncGenerator<Stored, void> {
    const found = this.#backend[RANGE]!(prefix, options);
    for await (const one of options.signal === undefined ? found : iterateUntil(found, options.signal)) {
      if (one.key.startsWith(prefix)) yield decode(one)!;
    }
  }

  #sweepLater(prefix: string): void {
    if (this.#sweeps.has(prefix)) return;
    this.#sweeps.add(prefix);
    this.#clock.after(SWEEP, () => {
      this.#sweeps.delete(prefix);
      if (!this.#watches.closed) this.#sweep(prefix).catch(() => this.#sweepLater(prefix));
    });
  }

  async #sweep(prefix: string): Promise<void> {
    for (const { key, version, expires } of await this.#scan(prefix)) {
      if (expires <= this.#clock.wall()) await this.#backend.swap([{ key, version, data: null }]);
      else if (expires < Infinity) this.#sweepLater(prefix);
    }
  }

  async *#follow(
    prefix: string,
    session: WatchSession,
    { exact }: KvWatchOptions = {},
  ): AsyncGenerator<KvChange, void> {
    const changed = new Set<string | undefined>();
    let ended = false;
    const listening = (async () => {
      for await (const key of this.#backend.changes(prefix, session.signal)) {
        if (key !== undefined && !(exact ? key === prefix : key.startsWith(prefix))) continue;
        changed.add(exact ? prefix : key);
        session.wake();
      }
    })().finally(() => {
      ended = true;
      session.wake();
    });
    listening.catch(() => {}); // Awaited below, unless the reader has left.
    let known: Map<string, Stored> | undefined;
    for (;;) {
      const entries = [...known?.values() ?? []];
      const now = this.#clock.wall();
      await session.wait(entries.reduce((ms, { expires }) => Math.min(ms, expires - now), SWEEP));
      if (ended) return await listening;
      // The backend is not listening yet. A report now would say that there are no entries.
      if (known === undefined && changed.size === 0) continue;
      const due = entries.filter(({ expires }) => expires <= this.#clock.wall()).map(({ key }) => key);
      const everything = changed.delete(undefined);
      const keys = new Set([...everything ? entries.map(({ key }) => key) : due, ...changed as Set<string>]);
      changed.clear();
      const found = everything
        ? await this.#scan(prefix)
        : (await Promise.all([...keys].map((key) => this.#backend.read(key)))).flatMap((one) =>
          decode(one) ?? []
        );
      const alive = found.filter(({ expires }) => expires > this.#clock.wall());
      if (known !== undefined) yield* update(known, { keys, alive });
      else {
        known = new Map(alive.map((stored) => [stored.key, stored]));
        yield { type: "sync", entries: alive.map(entryOf) };
      }
    }
  }
}

/** Applies what was read to the known entries, and returns the changes. Those of `keys` that are not `alive` are gone. */
function* update(
  known: Map<string, Stored>,
  { keys, alive }: { readonly keys: Set<string>; readonly alive: readonly Stored[] },
): Generator<KvChange, void> {
  for (const stored of alive) {
    keys.delete(stored.key);
    if (known.get(stored.key)?.revision !== stored.revision) yield { type: "set", entry: entryOf(stored) };
    known.set(stored.key, stored);
  }
  for (const key of keys) if (known.delete(key)) yield { type: "delete", key };
}

/** A value with an expiry or a revision follows a zero byte and a line of JSON. Other values stay readable for the backend's tools. */
function encode(
  value: Uint8Array,
  header: { readonly expires: number | undefined; readonly revision?: number },
): Uint8Array {
  if (header.expires === undefined && header.revision === undefined && value[0] !== 0) return value;
  return concat([utf8(`\0${JSON.stringify(header)}\n`), value]);
}

function decode({ key, data, version }: Versioned): Stored | undefined {
  if (data === undefined) return undefined;
  const start = data[0] === 0 ? data.indexOf(0x0a) + 1 : 0;
  const { expires = Infinity, revision = version } = start === 0
    ? {}
    : JSON.parse(text(data.subarray(1, start)));
  return { key, value: data.subarray(start), revision, version, expires };
}

/** Returns when stored bytes expire, in ms since the epoch; `Infinity`: never. */
export function expiryOf(data: Uint8Array): number {
  return decode({ key: "", data, version: 0 })!.expires;
}

/** Adds a revision to stored bytes, unless they have one. It then counts instead of the backend's version. */
export function withRevision(data: Uint8Array, version: number): Uint8Array {
  const { value, revision, expires } = decode({ key: "", data, version })!;
  return encode(value, { revision, expires: expires === Infinity ? undefined : expires });
}

function entryOf({ key, value, revision }: Stored): KvEntry {
  return { key, value, revision };
}

/** Returns a key with only letters, digits, `_`, `-` and `=XX` for other bytes. A prefix stays a prefix. */
export function escapeKey(key: string): string {
  return encodeURIComponent(key).replace(
    /[.!~*'()]/g,
    (char) => `%${char.charCodeAt(0).toString(16).toUpperCase()}`,
  )
    .replaceAll("%", "=");
}

/** The reverse of {@link escapeKey}. */
export function unescapeKey(escaped: string): string {
  return decodeURIComponent(escaped.replaceAll("=", "%"));
}
