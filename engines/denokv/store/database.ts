/**
 * The layout of the store in Deno KV, and the requests that read and write it.
 *
 * @module
 */

import { isLocked } from "../../../runtime/registry/denokv/access.ts";
import {
  type DenoKvEntry,
  type DenoKvKey,
  type ExpiringDenoKvAtomic,
  type FullDenoKv,
  isFullDenoKv,
} from "../../../runtime/base/system/kv_store.ts";
import { nameIn } from "../../../runtime/base/system/namespace.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { concat, toHex, utf8 } from "../../../runtime/base/util/bytes.ts";
import { bucketOf, byUtf8, type KvListOptions } from "../../../os/store/kv.ts";
import { PAGE_BYTES } from "../../../os/store/search.ts";
import { expiryOf, type Versioned } from "../../../os/store/driver.ts";
import type { HeadWithLogPage } from "./change_log.ts";
import type { DenoKvConnection } from "./connection.ts";
import { decodeHead, type DenoKvHead, encodeHead } from "./head.ts";
import { denoKvLimitError, MAX_DENO_KV_KEY_BYTES, VERSION_BYTES } from "./limits.ts";

/** The number of keys that one request reads together with the head entry. `getMany` takes ten keys in all. */
const KEYS_PER_READ = 9;
/**
 * `kept`: how long the receipt of a commit is stored, in ms. `trusted`: how long the receipt certainly exists, even if
 * the server's clock is ahead.
 */
const RECEIPT_LIFETIME = { kept: 86_400_000, trusted: 43_200_000 };
/** The server deletes an entry only this many ms after its expiry, because the server's clock may be ahead. */
const EXPIRY_MARGIN = 3_600_000;
/** How long a page of the change log is retained, in ms. */
const LOG_TTL = 3_600_000;
/**
 * `first`: how many entries the first request of a list reads. `most`: the maximum for any request. Each entry that is
 * read may be billed.
 */
const LIST_PAGE_SIZE = { first: 128, most: 500 };
/** How long a request for many entries may take, in ms. */
const BULK_READ_TIMEOUT = 60_000;

/** The head entry and the versions of some keys. They are all current for as long as the head entry has `versionstamp`. */
export interface VersionSnapshot {
  /** The head entry that the next commit builds on. */
  readonly head: DenoKvHead;
  /** Deno KV's versionstamp of the head entry, or `null` if there is no head entry yet. */
  readonly versionstamp: string | null;
  /** The version of each key. It is 0 if the key has no entry. */
  readonly versions: ReadonlyMap<string, number>;
}

/** Reads and writes the entries of one namespace in Deno KV. */
export class DenoKvDatabase {
  readonly #connection: Pick<DenoKvConnection, "use">;
  readonly #root: string;
  readonly #headKey: DenoKvKey;
  readonly #logRoot: string;
  /** The key of this writer's receipt: the entry in which each commit stores its own id. */
  readonly #receiptKey: DenoKvKey;
  readonly #system: Pick<System, "clock" | "entropy">;

  constructor(
    connection: Pick<DenoKvConnection, "use">,
    namespace: string | undefined,
    system: Pick<System, "clock" | "entropy">,
  ) {
    this.#system = system;
    this.#connection = connection;
    this.#root = nameIn(namespace, "muon.kv");
    this.#headKey = [nameIn(namespace, "muon.kv.head")];
    this.#logRoot = nameIn(namespace, "muon.kv.log");
    this.#receiptKey = [nameIn(namespace, "muon.kv.receipt"), toHex(this.#newId())];
  }

  /** Reads an entry. */
  async read(key: string): Promise<Versioned> {
    try {
      return versionedOf(await this.#connection.use((kv) => kv.get(this.#keyOf(key))));
    } catch (error) {
      throw this.sizeOfKey(key) > MAX_DENO_KV_KEY_BYTES ? denoKvLimitError(error) : error;
    }
  }

  /** Reads the head entry. */
  async readHead(): Promise<DenoKvHead> {
    return decodeHead(versionedOf(await this.#connection.use((kv) => kv.get(this.#headKey))));
  }

  /** Reads the pages of the change log after a version, up to the version of a head entry, with one request. */
  readLog(after: number, { version }: DenoKvHead, maxPages: number): Promise<Versioned[]> {
    const selector = { start: this.#pageKey(after + 1), end: this.#pageKey(version + 1) };
    const limit = Math.min(maxPages, LIST_PAGE_SIZE.most);
    return this.#connection.use(
      async (kv) =>
        isFullDenoKv(kv)
          ? await Array.fromAsync(kv.list(selector, { limit, batchSize: limit }), versionedOf)
          : [],
      BULK_READ_TIMEOUT,
    );
  }

  /**
   * Lazily reads the entries of a range, and possibly others. The entries of one bucket come in key order. `limit` sets
   * only the size of the first request, because some entries may have expired.
   */
  async *range(prefix: string, options: KvListOptions = {}): AsyncGenerator<Versioned, void> {
    const bucket = bucketOf(prefix);
    const bounds = rangeOf(prefix);
    const isFullClient = await this.#connection.use((kv) => Promise.resolve(isFullDenoKv(kv)));
    if (bounds === undefined || !isFullClient) {
      yield* this.#listAll({ prefix: bucket === "" ? [this.#root] : [this.#root, bucket] }, options);
    } else if (bucket !== "") yield* this.#listInPages([this.#root, bucket], bounds, options);
    else {
      // Read two ranges, because a prefix without a slash may also be the beginning of a bucket's name.
      yield* this.#listInPages([this.#root, ""], bounds, options);
      yield* this.#listAll({ start: [this.#root, bounds.start], end: [this.#root, bounds.end] }, options);
    }
  }

  /**
   * Reads the head entry and the versions of some keys. All requests are sent at once: with a second round trip between
   * reading the head entry and committing, a process that writes continuously would always commit first.
   */
  async snapshot(keys: readonly string[]): Promise<VersionSnapshot> {
    const requests: Promise<DenoKvEntry[]>[] = [];
    for (let index = 0; index === 0 || index < keys.length; index += KEYS_PER_READ) {
      requests.push(this.#readWithHead(keys.slice(index, index + KEYS_PER_READ)));
    }
    const responses = await Promise.all(requests);
    // Use the oldest head entry, so that the commit's check fails if another commit came between two of the requests.
    const oldestHead = responses.map(([head]) => head!)
      .reduce((head, other) => versionedOf(head).version < versionedOf(other).version ? head : other);
    const entries = responses.flatMap((response) => response.slice(1)).map(versionedOf);
    return {
      head: decodeHead(versionedOf(oldestHead)),
      versionstamp: oldestHead.versionstamp,
      versions: new Map(keys.map((key, index) => [key, entries[index]!.version])),
    };
  }

  /**
   * Writes a head entry and entries, and deletes the entries that have no data. Returns `false` if another process
   * committed first. Only one commit may run at a time.
   *
   * If a response is lost, the client silently repeats the commit, and the repeat fails its check. Other processes may
   * have replaced the head entry and the entries by then, so only the receipt can distinguish this case from a
   * conflict.
   */
  commit(
    { versionstamp }: VersionSnapshot,
    head: HeadWithLogPage,
    entries: Iterable<Versioned>,
  ): Promise<boolean> {
    return this.#connection.use(async (kv) => {
      const { clock } = this.#system;
      const [id, startedAt] = [this.#newId(), clock.wall()];
      const atomic: ExpiringDenoKvAtomic = kv.atomic!().check({ key: this.#headKey, versionstamp });
      atomic.set(this.#receiptKey, id, { expireIn: RECEIPT_LIFETIME.kept });
      atomic.set(this.#headKey, encodeVersioned(head.version, encodeHead(head)));
      if (head.page !== undefined) {
        atomic.set(this.#pageKey(head.version), encodeVersioned(head.version, head.page), {
          expireIn: LOG_TTL,
        });
      }
      for (const { key, data, version } of entries) {
        if (data === undefined) atomic.delete(this.#keyOf(key));
        else {atomic.set(
            this.#keyOf(key),
            encodeVersioned(version, data),
            expiryOptionsOf(expiryOf(data) - startedAt),
          );}
      }
      try {
        if ((await atomic.commit()).ok) return true;
      } catch (error) {
        if (!isLocked(error)) throw error;
      }
      const { value } = await kv.get(this.#receiptKey);
      if (value instanceof Uint8Array && toHex(value) === toHex(id)) return true;
      if (clock.wall() - startedAt < RECEIPT_LIFETIME.trusted) return false;
      throw new Error("a commit has taken so long that its outcome is unknown");
    });
  }

  /**
   * Returns the size of a key in Deno KV, in bytes. Deno KV puts a byte before and after each part, and escapes zero
   * bytes.
   */
  sizeOfKey(key: string): number {
    return this.#keyOf(key).reduce((size, part) => size + utf8(part.replaceAll("\0", "\0\0")).length + 2, 0);
  }

  #newId(): Uint8Array {
    return this.#system.entropy.fill(new Uint8Array(8));
  }

  #pageKey(version: number): DenoKvKey {
    return [this.#logRoot, String(version).padStart(16, "0")];
  }

  #keyOf(key: string): readonly string[] {
    return [this.#root, bucketOf(key), key];
  }

  /** Reads the head entry, followed by the entries of some keys. The entries are at least as new as the head entry. */
  #readWithHead(keys: readonly string[]): Promise<DenoKvEntry[]> {
    const denoKeys = keys.map((key) => this.#keyOf(key));
    return this.#connection.use(async (kv) =>
      isFullDenoKv(kv)
        ? await kv.getMany([this.#headKey, ...denoKeys])
        : [await kv.get(this.#headKey), ...await Promise.all(denoKeys.map((key) => kv.get(key)))]
    );
  }

  async *#listAll(selector: ListSelector, { progressed }: KvListOptions): AsyncGenerator<Versioned, void> {
    let entries: AsyncIterator<DenoKvEntry> | undefined;
    for (;;) {
      const nextResult = await this.#connection.use(
        (kv) => (entries ??= (kv as FullDenoKv).list(selector)[Symbol.asyncIterator]()).next(),
        BULK_READ_TIMEOUT,
      );
      if (nextResult.done) return;
      progressed?.();
      yield versionedOf(nextResult.value);
    }
  }

  async *#listInPages(
    parent: DenoKvKey,
    bounds: KeyBounds,
    { after = "", before = "", limit = Infinity, progressed }: KvListOptions,
  ): AsyncGenerator<Versioned, void> {
    let start = [bounds.start, rangeOf(after)?.start ?? ""].sort(byUtf8)[1]!;
    const end = [bounds.end, rangeOf(before)?.end ?? bounds.end].sort(byUtf8)[0]!;
    let previousKey: string | undefined;
    for (let pageSize = Math.min(LIST_PAGE_SIZE.first, limit + 1); byUtf8(start, end) < 0;) {
      const selector = { start: [...parent, start], end: [...parent, end] };
      const page = await this.#connection.use(
        (kv) =>
          Array.fromAsync(
            (kv as FullDenoKv).list(selector, { limit: pageSize, batchSize: pageSize }),
            versionedOf,
          ),
        BULK_READ_TIMEOUT,
      );
      progressed?.();
      const lastKey = page[pageSize - 1]?.key;
      yield* page.filter(({ key }) => key !== previousKey);
      if (lastKey === undefined) return;
      // Start the next page at the last key itself, so that key is read twice. Its successor cannot be used, because it
      // would be too long if the key has the maximum length.
      start = previousKey = lastKey;
      const bytes = page.reduce((sum, { data }) => sum + data!.length, 1);
      pageSize = Math.min(LIST_PAGE_SIZE.most, Math.ceil(PAGE_BYTES * page.length / bytes));
    }
  }
}

type ListSelector = Parameters<FullDenoKv["list"]>[0];
type KeyBounds = Readonly<Record<"start" | "end", string>>;

/** Returns the Deno KV write options for an entry that expires in `ttl` ms. */
function expiryOptionsOf(ttl: number): { readonly expireIn: number } | undefined {
  return ttl === Infinity ? undefined : { expireIn: Math.ceil(Math.max(0, ttl)) + EXPIRY_MARGIN };
}

/** Returns a range that contains all strings with a prefix, or `undefined` if no bounds can be given. */
function rangeOf(prefix: string): KeyBounds | undefined {
  // The bounds must be short enough for keys, and their last character must have a successor in UTF-8.
  const start = /^[^\ud7ff\p{Surrogate}\u{10ffff}]{1,400}/u.exec(prefix)?.[0];
  if (start === undefined) return undefined;
  return { start, end: start.replace(/.$/su, (last) => String.fromCodePoint(last.codePointAt(0)! + 1)) };
}

function encodeVersioned(version: number, data: Uint8Array): Uint8Array {
  const versionBytes = new Uint8Array(VERSION_BYTES);
  new DataView(versionBytes.buffer).setFloat64(0, version);
  return concat([versionBytes, data]);
}

function versionedOf({ key, value }: DenoKvEntry): Versioned {
  const bytes = (value ?? undefined) as Uint8Array | undefined;
  const version = bytes === undefined ? 0 : new DataView(bytes.buffer, bytes.byteOffset).getFloat64(0);
  return { key: String(key.at(-1)), data: bytes?.subarray(VERSION_BYTES), version };
}
