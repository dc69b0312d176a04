/**
 * The layout of the store in Deno KV, and the requests that read and write it.
 *
 * @module
 */

import { isLocked } from "../../../../runtime/registry/denokv/access.ts";
import {
  type DenoKvEntry,
  type DenoKvKey,
  type ExpiringDenoKvAtomic,
  type FullDenoKv,
  isFullDenoKv,
} from "../../../../runtime/system/kv_store.ts";
import { nameIn } from "../../../../runtime/system/namespace.ts";
import type { System } from "../../../../runtime/system/platform.ts";
import { concat, toHex, utf8 } from "../../../../runtime/util/bytes.ts";
import { bucketOf, byUtf8, type KvListOptions } from "../../kv.ts";
import { PAGE_BYTES } from "../../ranges.ts";
import { expiryOf, type Versioned } from "../../versioned.ts";
import type { LoggedHead } from "./change_log.ts";
import type { KvConnection } from "./connection.ts";
import { decodeHead, encodeHead, type Head } from "./head.ts";
import { MAX_KEY, tooLarge, VERSION } from "./limits.ts";
import { OpenList, OpenLists } from "./open_lists.ts";

/** `getMany` takes ten keys, and the head is among them. */
const KEYS_BESIDE_HEAD = 9;
/** How long a receipt is kept, and how long it is sure to be there although the server's clock is ahead, in ms. */
const RECEIPT = { kept: 86_400_000, trusted: 43_200_000 };
/** The server deletes an entry this many ms after its expiry, because its clock may be ahead. */
const EXPIRY_MARGIN = 3_600_000;
/** How long a page of the log is kept, in ms. */
const LOG_TTL = 3_600_000;
/** How many entries the first request of a list reads, and the most that a request can read. Each entry may be billed. */
const PAGE = { first: 128, most: 500 };
/** How long a request for many entries may take, in ms. */
const TRANSFER = 60_000;

/** The head and the versions of some keys. They are all current for as long as the head has `versionstamp`. */
export interface Snapshot {
  /** The head that the next commit builds on. */
  readonly head: Head;
  /** Deno's stamp of the head; `null`: there is no head yet. */
  readonly versionstamp: string | null;
  /** The version of each key; 0: the key has no entry. */
  readonly versions: ReadonlyMap<string, number>;
}

/** The entries of one namespace. */
export class Database {
  readonly #connection: Pick<KvConnection, "use">;
  readonly #root: string;
  readonly #head: DenoKvKey;
  readonly #log: string;
  readonly #lists = new OpenLists();
  /** The key under which this writer leaves the id of its last commit. */
  readonly #receipt: DenoKvKey;
  readonly #system: Pick<System, "clock" | "entropy">;

  constructor(
    connection: Pick<KvConnection, "use">,
    namespace: string | undefined,
    system: Pick<System, "clock" | "entropy">,
  ) {
    this.#system = system;
    this.#connection = connection;
    this.#root = nameIn(namespace, "muon.kv");
    this.#head = [nameIn(namespace, "muon.kv.head")];
    this.#log = nameIn(namespace, "muon.kv.log");
    this.#receipt = [nameIn(namespace, "muon.kv.receipt"), toHex(this.#newId())];
  }

  /** Reads an entry. */
  async read(key: string): Promise<Versioned> {
    try {
      return versionedOf(await this.#connection.use((kv) => kv.get(this.#keyOf(key))));
    } catch (error) {
      throw this.sizeOfKey(key) > MAX_KEY ? tooLarge(error) : error;
    }
  }

  /** Reads the head. */
  async readHead(): Promise<Head> {
    return decodeHead(versionedOf(await this.#connection.use((kv) => kv.get(this.#head))));
  }

  /** Reads the pages of the log after a version, up to that of a head, with one request. */
  readLog(after: number, { version }: Head, most: number): Promise<Versioned[]> {
    const selector = { start: this.#pageKey(after + 1), end: this.#pageKey(version + 1) };
    const limit = Math.min(most, PAGE.most);
    return this.#connection.use(
      async (kv) =>
        isFullDenoKv(kv)
          ? await Array.fromAsync(kv.list(selector, { limit, batchSize: limit }), versionedOf)
          : [],
      TRANSFER,
    );
  }

  /**
   * Reads the entries of a range, and maybe others, when they are asked for. Those of one bucket are in the order of their keys.
   * `limit` is only the size of the first request, because entries may have expired.
   */
  async *range(prefix: string, options: KvListOptions = {}): AsyncGenerator<Versioned, void> {
    const bucket = bucketOf(prefix);
    const bounds = rangeOf(prefix);
    const isFull = await this.#connection.use((kv) => Promise.resolve(isFullDenoKv(kv)));
    if (bounds === undefined || !isFull) {
      yield* this.#all({ prefix: bucket === "" ? [this.#root] : [this.#root, bucket] }, options);
    } else if (bucket !== "") yield* this.#pages([this.#root, bucket], bounds, options);
    else {
      // A prefix without a slash may also be the beginning of a bucket's name.
      yield* this.#pages([this.#root, ""], bounds, options);
      yield* this.#all({ start: [this.#root, bounds.start], end: [this.#root, bounds.end] }, options);
    }
  }

  /** Whether a running list needs a key in the snapshot before that key is written. */
  isListing(key: string): boolean {
    return this.#lists.all().some((list) => list.needs(key));
  }

  /**
   * Reads the head and the versions of some keys. All requests leave at once: with a second round trip between the head
   * and the commit, a process that writes without a pause would always commit first.
   */
  async snapshot(keys: readonly string[]): Promise<Snapshot> {
    const lists = this.#lists.all();
    const requests: Promise<DenoKvEntry[]>[] = [];
    for (let at = 0; at === 0 || at < keys.length; at += KEYS_BESIDE_HEAD) {
      requests.push(this.#readWithHead(keys.slice(at, at + KEYS_BESIDE_HEAD)));
    }
    const responses = await Promise.all(requests);
    // If a commit came between two requests, the check of the older head fails.
    const oldest = responses.map(([head]) => head!)
      .reduce((one, other) => versionedOf(one).version < versionedOf(other).version ? one : other);
    const entries = responses.flatMap((response) => response.slice(1)).map(versionedOf);
    for (const list of lists) list.keep(entries);
    return {
      head: decodeHead(versionedOf(oldest)),
      versionstamp: oldest.versionstamp,
      versions: new Map(keys.map((key, at) => [key, entries[at]!.version])),
    };
  }

  /**
   * Writes a head and entries, and deletes the entries without data. Returns `false` if another process came first.
   * Only one commit may run at a time.
   *
   * If a response is lost, the client repeats the commit unseen, and the repeat fails its check. Other processes may
   * have replaced the head and the entries by then, so only the receipt tells that from a conflict.
   */
  commit({ versionstamp }: Snapshot, head: LoggedHead, entries: Iterable<Versioned>): Promise<boolean> {
    return this.#connection.use(async (kv) => {
      const { clock } = this.#system;
      const [id, began] = [this.#newId(), clock.wall()];
      const atomic: ExpiringDenoKvAtomic = kv.atomic!().check({ key: this.#head, versionstamp });
      atomic.set(this.#receipt, id, { expireIn: RECEIPT.kept });
      atomic.set(this.#head, valueOf(head.version, encodeHead(head)));
      if (head.page !== undefined) {
        atomic.set(this.#pageKey(head.version), valueOf(head.version, head.page), { expireIn: LOG_TTL });
      }
      for (const { key, data, version } of entries) {
        if (data === undefined) atomic.delete(this.#keyOf(key));
        else atomic.set(this.#keyOf(key), valueOf(version, data), expiring(expiryOf(data) - began));
      }
      try {
        if ((await atomic.commit()).ok) return true;
      } catch (error) {
        if (!isLocked(error)) throw error;
      }
      const { value } = await kv.get(this.#receipt);
      if (value instanceof Uint8Array && toHex(value) === toHex(id)) return true;
      if (clock.wall() - began < RECEIPT.trusted) return false;
      throw new Error("a commit has taken so long that its outcome is unknown");
    });
  }

  /** Returns the bytes of a key in Deno KV, which puts a byte before and after each part, and escapes zero bytes. */
  sizeOfKey(key: string): number {
    return this.#keyOf(key).reduce((size, part) => size + utf8(part.replaceAll("\0", "\0\0")).length + 2, 0);
  }

  #newId(): Uint8Array {
    return this.#system.entropy.fill(new Uint8Array(8));
  }

  #pageKey(version: number): DenoKvKey {
    return [this.#log, String(version).padStart(16, "0")];
  }

  #keyOf(key: string): readonly string[] {
    return [this.#root, bucketOf(key), key];
  }

  /** Returns the head, and then entries that are at least as new. */
  #readWithHead(keys: readonly string[]): Promise<DenoKvEntry[]> {
    const stored = keys.map((key) => this.#keyOf(key));
    return this.#connection.use(async (kv) =>
      isFullDenoKv(kv)
        ? await kv.getMany([this.#head, ...stored])
        : [await kv.get(this.#head), ...await Promise.all(stored.map((key) => kv.get(key)))]
    );
  }

  async *#all(selector: Selector, { progressed }: KvListOptions): AsyncGenerator<Versioned, void> {
    let entries: AsyncIterator<DenoKvEntry> | undefined;
    for (;;) {
      const next = await this.#connection.use(
        (kv) => (entries ??= (kv as FullDenoKv).list(selector)[Symbol.asyncIterator]()).next(),
        TRANSFER,
      );
      if (next.done) return;
      progressed?.();
      yield versionedOf(next.value);
    }
  }

  async *#pages(
    parent: DenoKvKey,
    bounds: Bounds,
    { after = "", before = "", limit = Infinity, progressed }: KvListOptions,
  ): AsyncGenerator<Versioned, void> {
    let start = [bounds.start, rangeOf(after)?.start ?? ""].sort(byUtf8)[1]!;
    const end = [bounds.end, rangeOf(before)?.end ?? bounds.end].sort(byUtf8)[0]!;
    using stack = new DisposableStack();
    let rest: OpenList | undefined;
    for (let size = Math.min(PAGE.first, limit + 1); byUtf8(start, end) < 0;) {
      const selector = { start: [...parent, start], end: [...parent, end] };
      const page = await this.#connection.use(
        (kv) =>
          Array.fromAsync((kv as FullDenoKv).list(selector, { limit: size, batchSize: size }), versionedOf),
        TRANSFER,
      );
      progressed?.();
      const last = page[size - 1]?.key;
      const entries = rest?.restore(page, last) ?? page;
      if (last === undefined) return yield* entries;
      if (rest === undefined) stack.use(this.#lists.add(rest = new OpenList(last, end)));
      yield* entries;
      // A range includes its start. The key after a longest key would be too long.
      start = last;
      const bytes = page.reduce((sum, { data }) => sum + data!.length, 1);
      size = Math.min(PAGE.most, Math.ceil(PAGE_BYTES * page.length / bytes));
    }
  }
}

type Selector = Parameters<FullDenoKv["list"]>[0];
type Bounds = Readonly<Record<"start" | "end", string>>;

/** Returns the options of a write whose entry has some ms left. */
function expiring(ttl: number): { readonly expireIn: number } | undefined {
  return ttl === Infinity ? undefined : { expireIn: Math.ceil(Math.max(0, ttl)) + EXPIRY_MARGIN };
}

/** Returns a range that has all strings with a prefix; `undefined`: the range has no bounds. */
function rangeOf(prefix: string): Bounds | undefined {
  // The bounds must be short enough for keys, and their last character must have a successor in UTF-8.
  const start = /^[^\ud7ff\p{Surrogate}\u{10ffff}]{1,400}/u.exec(prefix)?.[0];
  if (start === undefined) return undefined;
  return { start, end: start.replace(/.$/su, (last) => String.fromCodePoint(last.codePointAt(0)! + 1)) };
}

function valueOf(version: number, data: Uint8Array): Uint8Array {
  const stamp = new Uint8Array(VERSION);
  new DataView(stamp.buffer).setFloat64(0, version);
  return concat([stamp, data]);
}

function versionedOf({ key, value }: DenoKvEntry): Versioned {
  const bytes = (value ?? undefined) as Uint8Array | undefined;
  const version = bytes === undefined ? 0 : new DataView(bytes.buffer, bytes.byteOffset).getFloat64(0);
  return { key: String(key.at(-1)), data: bytes?.subarray(VERSION), version };
}
