/**
 * Builds a store on a backend that has compare-and-swap, but no exact expiry that can be extended: NATS, Consul and
 * Deno KV. The expiry time is stored with the value, so the clocks of the processes must agree.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { iterateUntil, untilAborted } from "../../../runtime/base/util/async.ts";
import { concat, text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { fullFeaturedStoreNames, missingAbilityError, unsupportedIterable } from "../abilities.ts";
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
  markExpiring,
} from "../kv.ts";
import { WatchRunner, type WatchSession } from "./watches.ts";

/** The maximum size of the header that {@link VersionedKv} adds to a value, in bytes. */
export const MAX_VALUE_HEADER_BYTES = 64;
/** How long after a write with a `ttl` a process deletes the expired entries of that bucket, in ms. */
const SWEEP_DELAY = 600_000;

/** An entry of a backend. */
export interface Versioned {
  /** The key of the entry. */
  readonly key: string;
  /** The stored bytes, or `undefined` if there is no entry. */
  readonly data: Uint8Array | undefined;
  /** A number that grows with each write to the backend. It is 0 if the backend has no trace of the key. */
  readonly version: number;
}

/** A step of {@link Backend.swap}. */
export interface Swap {
  /** The key of the entry. */
  readonly key: string;
  /** The new bytes. `null` deletes the entry, and `undefined` only checks the version. */
  readonly data: Uint8Array | null | undefined;
  /** The version that the entry must have, or `undefined` for any version. */
  readonly version: number | undefined;
}

/**
 * The storage operations that {@link VersionedKv} builds on. Methods reject with `unavailable` if the server cannot be
 * reached.
 */
export interface Backend extends AsyncDisposable, Pick<Kv, "format" | "migrate" | "isCreated"> {
  /** Name of the store. */
  readonly name: string;
  /** The abilities of the store. */
  readonly can: KvAbilities;
  /** Whether the connection of {@link Backend.changes} keeps the process alive. @default {false} */
  readonly keepsAlive?: boolean;
  /** Reads an entry. */
  read(key: string, options?: KvOptions): Promise<Versioned>;
  /** Reads the entries with a prefix, in any order. It may return other entries, too. */
  scan(prefix: string, options?: KvOptions): Promise<Versioned[]>;
  /**
   * Applies all steps atomically, or none of them. Returns the version of the written entries, or `undefined` if a
   * version differs.
   */
  swap(steps: readonly Swap[], options?: KvOptions): Promise<number | undefined>;
  /**
   * Yields the key of each change, or `undefined` if any key may have changed. It first yields `undefined`, as soon as
   * no change can be missed any more. It ends or throws if it is interrupted.
   */
  changes(prefix: string, signal: AbortSignal): AsyncIterable<string | undefined>;
  /**
   * Reads the entries of a range within one bucket, and possibly others, in the order of their keys. It ignores
   * `limit`.
   *
   * @default {a list reads all entries of its prefix}
   */
  readRange?(prefix: string, options: KvListOptions): AsyncIterable<Versioned>;
}

/**
 * A decoded entry, which may have expired. When its life is extended, its revision stays the same, but its version
 * changes.
 */
interface DecodedEntry extends KvEntry {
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
  readonly #backend: Backend;
  readonly #clock: Clock;
  readonly #watchRunner: WatchRunner;
  /** The prefixes for which a sweep of expired entries is scheduled. */
  readonly #prefixesToSweep = new Set<string>();

  constructor(backend: Backend, clock: Clock) {
    this.name = backend.name;
    this.can = { ...backend.can, keepTtl: true };
    this.format = backend.format;
    this.migrate = backend.migrate?.bind(backend);
    this.isCreated = backend.isCreated?.bind(backend);
    this.#backend = backend;
    this.#clock = clock;
    this.#watchRunner = new WatchRunner(clock, backend);
  }

  async get(
    key: string,
    { signal, progressed, routine, withExpiry }: KvOptions = {},
  ): Promise<KvEntry | undefined> {
    const storedEntry = this.#decodeIfUnexpired(
      await untilAborted(this.#backend.read(key, { progressed, routine }), signal),
    );
    return storedEntry && markExpiring(entryOf(storedEntry), withExpiry && storedEntry.expires !== Infinity);
  }

  async commit(
    steps: readonly KvStep[],
    { signal, progressed }: KvOptions = {},
  ): Promise<number | undefined> {
    if (steps.length > this.can.steps) {
      throw new MuonError(
        "unimplemented",
        `The store ${this.name} cannot change ${steps.length} keys at once. Choose ${
          fullFeaturedStoreNames(this)
        } with --kv`,
        { id: "muon.kv" },
      );
    }
    if (this.can.conditional === false && steps.some(({ revision }) => revision !== undefined)) {
      throw missingAbilityError(this.name, "conditional");
    }
    for (;;) {
      const swaps = await untilAborted(Promise.all(steps.map((step) => this.#toSwap(step))), signal);
      if (!swaps.every((swap) => swap !== undefined)) return undefined;
      const version = await untilAborted(this.#backend.swap(swaps, { signal, progressed }), signal);
      if (version !== undefined) return version;
    }
  }

  async *list(prefix: string, options: KvListOptions = {}): AsyncGenerator<KvEntry, void> {
    if (this.can.list === false) throw missingAbilityError(this.name, "list");
    const { after = "", signal, progressed, routine } = options;
    const { before, limit = Infinity } = this.#backend.readRange !== undefined
      ? options
      : {} as KvListOptions;
    const now = this.#clock.wall();
    const candidates = this.#backend.readRange !== undefined && bucketOf(prefix) !== ""
      ? this.#readRange(prefix, options)
      : await untilAborted(this.#scan(prefix, { progressed, routine }), signal);
    let remainingCount = limit;
    for await (const storedEntry of candidates) {
      if (before !== undefined && byUtf8(storedEntry.key, before) >= 0) return;
      if (storedEntry.expires <= now || byUtf8(storedEntry.key, after) <= 0) continue;
      yield entryOf(storedEntry);
      if (--remainingCount === 0) return;
    }
  }

  async *dump({ signal, progressed }: KvOptions = {}): AsyncGenerator<KvDumped, void> {
    for (const storedEntry of await untilAborted(this.#scan("", { progressed }), signal)) {
      const ttl = storedEntry.expires - this.#clock.wall();
      if (ttl > 0) yield { ...entryOf(storedEntry), ttl: ttl === Infinity ? undefined : ttl };
    }
  }

  watch(prefix: string, options?: KvWatchOptions): AsyncIterable<KvChange> {
    if (this.can.watch === false) return unsupportedIterable(this.name, "watch");
    return this.#watchRunner.run((session) => this.#watchSession(prefix, session, options), options);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#watchRunner.closed) return;
    this.#watchRunner.close();
    await this.#backend[Symbol.asyncDispose]();
  }

  #decodeIfUnexpired(found: Versioned): DecodedEntry | undefined {
    const storedEntry = decode(found);
    return storedEntry !== undefined && storedEntry.expires > this.#clock.wall() ? storedEntry : undefined;
  }

  /** Converts a commit step to a step for the backend. Returns `undefined` if its condition does not hold. */
  async #toSwap({ key, value, revision, ttl, keepTtl }: KvStep): Promise<Swap | undefined> {
    const rawEntry = revision === undefined && value !== undefined && !keepTtl
      ? undefined
      : await this.#backend.read(key);
    const previousEntry = rawEntry && this.#decodeIfUnexpired(rawEntry);
    if (revision !== undefined && revision !== (previousEntry?.revision ?? 0)) return undefined;
    if (ttl !== undefined) this.#sweepLater(key.slice(0, key.indexOf("/") + 1) || key);
    const expiresAt = value && keepTtl && previousEntry
      ? previousEntry.expires
      : Math.ceil(this.#clock.wall() + (ttl ?? Infinity));
    const expires = expiresAt === Infinity ? undefined : expiresAt;
    const extendsLife = value === undefined && previousEntry !== undefined && ttl !== undefined;
    const data = extendsLife
      ? encode(previousEntry.value, { expires, revision: previousEntry.revision })
      : value && encode(value, { expires });
    return { key, data, version: rawEntry?.version };
  }

  async #scan(prefix: string, options?: KvOptions): Promise<DecodedEntry[]> {
    const rawEntries = (await this.#backend.scan(prefix, options)).filter(({ key }) =>
      key.startsWith(prefix)
    );
    return rawEntries.flatMap((versioned): DecodedEntry | never[] => decode(versioned) ?? []).sort((a, b) =>
      byUtf8(a.key, b.key)
    );
  }

  async *#readRange(prefix: string, options: KvListOptions): AsyncGenerator<DecodedEntry, void> {
    const rawEntries = this.#backend.readRange!(prefix, options);
    for await (
      const versioned of options.signal === undefined ? rawEntries : iterateUntil(rawEntries, options.signal)
    ) {
      if (versioned.key.startsWith(prefix)) yield decode(versioned)!;
    }
  }

  #sweepLater(prefix: string): void {
    if (this.#prefixesToSweep.has(prefix)) return;
    this.#prefixesToSweep.add(prefix);
    this.#clock.after(SWEEP_DELAY, () => {
      this.#prefixesToSweep.delete(prefix);
      if (!this.#watchRunner.closed) this.#sweepExpired(prefix).catch(() => this.#sweepLater(prefix));
    });
  }

  async #sweepExpired(prefix: string): Promise<void> {
    for (const { key, version, expires } of await this.#scan(prefix)) {
      if (expires <= this.#clock.wall()) await this.#backend.swap([{ key, version, data: null }]);
      else if (expires < Infinity) this.#sweepLater(prefix);
    }
  }

  async *#watchSession(
    prefix: string,
    session: WatchSession,
    { exact }: KvWatchOptions = {},
  ): AsyncGenerator<KvChange, void> {
    const changedKeys = new Set<string | undefined>();
    let hasEnded = false;
    const changeListenerDone = (async () => {
      for await (const key of this.#backend.changes(prefix, session.signal)) {
        if (key !== undefined && !(exact ? key === prefix : key.startsWith(prefix))) continue;
        changedKeys.add(exact ? prefix : key);
        session.wake();
      }
    })().finally(() => {
      hasEnded = true;
      session.wake();
    });
    changeListenerDone.catch(() => {}); // The error is awaited below, unless the reader has stopped.
    let knownEntries: Map<string, DecodedEntry> | undefined;
    for (;;) {
      const entries = [...knownEntries?.values() ?? []];
      const now = this.#clock.wall();
      await session.wait(entries.reduce((ms, { expires }) => Math.min(ms, expires - now), SWEEP_DELAY));
      if (hasEnded) return await changeListenerDone;
      // Wait until the backend is listening. A report before that would wrongly say that there are no entries.
      if (knownEntries === undefined && changedKeys.size === 0) continue;
      const expiredKeys = entries.filter(({ expires }) => expires <= this.#clock.wall()).map(({ key }) =>
        key
      );
      const needsFullScan = changedKeys.delete(undefined);
      const keys = new Set([
        ...needsFullScan ? entries.map(({ key }) => key) : expiredKeys,
        ...changedKeys as Set<string>,
      ]);
      changedKeys.clear();
      const scannedEntries = needsFullScan
        ? await this.#scan(prefix)
        : (await Promise.all([...keys].map((key) => this.#backend.read(key)))).flatMap((
          versioned,
        ): DecodedEntry | never[] => decode(versioned) ?? []);
      const unexpiredEntries = scannedEntries.filter(({ expires }) => expires > this.#clock.wall());
      if (knownEntries !== undefined) yield* applyAndDiff(knownEntries, { keys, alive: unexpiredEntries });
      else {
        knownEntries = new Map(unexpiredEntries.map((storedEntry) => [storedEntry.key, storedEntry]));
        yield { type: "sync", entries: unexpiredEntries.map(entryOf) };
      }
    }
  }
}

/**
 * Applies what was read to the known entries, and yields the changes. A key that is in `keys` but not in `alive` has
 * been deleted.
 */
function* applyAndDiff(
  knownEntries: Map<string, DecodedEntry>,
  { keys, alive }: { readonly keys: Set<string>; readonly alive: readonly DecodedEntry[] },
): Generator<KvChange, void> {
  for (const storedEntry of alive) {
    keys.delete(storedEntry.key);
    if (knownEntries.get(storedEntry.key)?.revision !== storedEntry.revision) {
      yield { type: "set", entry: entryOf(storedEntry) };
    }
    knownEntries.set(storedEntry.key, storedEntry);
  }
  for (const key of keys) if (knownEntries.delete(key)) yield { type: "delete", key };
}

/**
 * Encodes a value for the backend. A value with an expiry or a revision gets a header: a zero byte and a line of JSON.
 * Other values are stored unchanged, so that they stay readable with the backend's own tools.
 */
function encode(
  value: Uint8Array,
  header: { readonly expires: number | undefined; readonly revision?: number },
): Uint8Array {
  if (header.expires === undefined && header.revision === undefined && value[0] !== 0) return value;
  return concat([utf8(`\0${JSON.stringify(header)}\n`), value]);
}

function decode({ key, data, version }: Versioned): DecodedEntry | undefined {
  if (data === undefined) return undefined;
  const start = data[0] === 0 ? data.indexOf(0x0a) + 1 : 0;
  const { expires = Infinity, revision = version } = start === 0
    ? {}
    : JSON.parse(text(data.subarray(1, start)));
  return { key, value: data.subarray(start), revision, version, expires };
}

/** Returns the expiry time in a value's stored bytes, in ms since the epoch, or `Infinity` if the value does not expire. */
export function expiryOf(data: Uint8Array): number {
  return decode({ key: "", data, version: 0 })!.expires;
}

/**
 * Adds a revision to the header of stored bytes, unless they have one. That revision is then used instead of the
 * backend's version.
 */
export function withRevision(data: Uint8Array, version: number): Uint8Array {
  const { value, revision, expires } = decode({ key: "", data, version })!;
  return encode(value, { revision, expires: expires === Infinity ? undefined : expires });
}

function entryOf({ key, value, revision }: DecodedEntry): KvEntry {
  return { key, value, revision };
}

/**
 * Escapes a key so that it has only letters, digits, `_`, `-`, and `=XX` for other bytes. An escaped prefix is still a
 * prefix of the escaped key.
 */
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
