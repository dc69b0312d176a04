/**
 * The store `etcd`, by its JSON gateway, so that no package is needed.
 * Source: {@link https://etcd.io/docs/v3.5/dev-guide/api_grpc_gateway/ | etcd's gRPC gateway}.
 *
 * @module
 */

import { failureOf } from "../../../runtime/engine_support/errors.ts";
import {
  decodePair,
  encodeRange,
  ETCD_FLAGS,
  EtcdClient,
  type EtcdOptions,
  type RawPair,
  type RawRange,
} from "../client/etcd.ts";
import { MuonError } from "../../../runtime/model/errors.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import { fetchOf } from "../../../runtime/system/fetch.ts";
import { type Logger, SILENT } from "../../../runtime/system/log.ts";
import { toBase64 } from "../../../runtime/util/bytes.ts";
import {
  bucketOf,
  byUtf8,
  type Kv,
  type KvChange,
  type KvDumped,
  type KvEntry,
  type KvListOptions,
  type KvOptions,
  type KvStep,
} from "../../../os/store/kv.ts";
import { Watches, type WatchSession } from "../../../os/store/watches.ts";
import { Feeds } from "../../../os/store/drivers/feeds.ts";
import { endOfRange, PageSizes } from "../../../os/store/ranges.ts";
import {
  momentOf,
  positionOf,
  type Writes,
  type WritesQuery,
  WRITTEN_SINCE,
} from "../../../os/store/written_since.ts";

/**
 * After so long without a change, a watch checks that it has missed none, in ms. The time grows with its number of keys
 * and with the number of watches, which limits the load.
 */
const QUIET = { least: 3_000, perKey: 1, perWatch: 20 } as const;
/** How long a change that the check has found may still be on its way, in ms. */
const GRACE = 1_000;

/** Options of {@link EtcdKv}. */
export interface EtcdKvOptions extends EtcdOptions {
  /** Before each key, so that muon's entries are apart from others. @default {"muon/"} */
  readonly prefix?: string;
  /** Logs when a watch has missed changes. @default {SILENT} */
  readonly log?: Logger;
}

interface Transaction {
  readonly succeeded?: boolean;
  readonly header: { readonly revision: string };
  readonly responses?: readonly { readonly response_range?: RawRange }[];
}

/** The entry after a change. A deleted one has the revision of the delete. */
interface Changed extends KvEntry {
  readonly deleted: boolean;
}

/** A store in etcd. Each entry with a `ttl` has a lease of its own. */
export class EtcdKv implements Kv {
  readonly name = "etcd";
  // etcd's own limits, unless it is configured otherwise: 128 operations, and 1.5 MiB for all of them.
  readonly can = {
    steps: 128,
    durable: true,
    minTtl: 1_000,
    maxValue: 1_000_000,
    keepTtl: true,
    ranges: true,
  };
  readonly #client: EtcdClient;
  readonly #prefix: string;
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #watches: Watches;
  readonly #pageSizes = new PageSizes();
  readonly #feeds = new Feeds((prefix, signal) => this.#changes(prefix, signal));

  constructor(options: EtcdKvOptions) {
    this.#client = new EtcdClient(options);
    this.#prefix = options.prefix ?? "muon/";
    this.#clock = options.clock;
    this.#log = options.log ?? SILENT;
    this.#watches = new Watches(options.clock, { keepsAlive: true });
  }

  async get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    const { kvs: [pair] = [] } = await this.#client.call<RawRange>("kv/range", this.#key(key), options);
    return pair && this.#entryOf(pair);
  }

  async commit(
    steps: readonly KvStep[],
    { signal, progressed }: KvOptions = {},
  ): Promise<number | undefined> {
    const leases = await Promise.all(
      steps.map(({ value, ttl }) => value && ttl !== undefined ? this.#client.grant(ttl, signal) : undefined),
    );
    const { succeeded, header, responses = [] } = await this.#transact(steps, { leases, signal, progressed });
    if (succeeded !== true) {
      this.#revoke(leases);
      return undefined;
    }
    const before = new Map(
      responses.flatMap(({ response_range }) => response_range?.kvs ?? []).map((
        { key, lease },
      ) => [key, lease]),
    );
    const leaseOf = ({ key }: KvStep) => before.get(this.#key(key).key);
    this.#revoke(
      steps.flatMap((step, i) => step.keepTtl ? leases[i] : step.value === undefined ? [] : leaseOf(step)),
    );
    const extended = steps.filter(isExtension).flatMap((step) => leaseOf(step) ?? []);
    const alive = await Promise.all(extended.map((lease) => this.#client.keepAlive(lease, signal)));
    // etcd deletes an entry some time after its lease has expired. A holder must not believe that it was renewed.
    const onlyExtends = steps.every(({ value, revision }) => value === undefined && revision !== undefined);
    return onlyExtends && alive.includes(false) ? undefined : Number(header.revision);
  }

  async *list(prefix: string, options: KvListOptions = {}): AsyncGenerator<KvEntry, void> {
    for await (const page of this.#pages(prefix, options)) yield* page.map((pair) => this.#entryOf(pair));
  }

  async *dump({ signal, progressed }: KvOptions = {}): AsyncGenerator<KvDumped, void> {
    const withTtl = async (pair: RawPair): Promise<KvDumped[]> => {
      if (pair.lease === undefined) return [this.#entryOf(pair)];
      const { TTL = 0 } = await this.#client.call<{ TTL?: string }>(
        "lease/timetolive",
        { ID: pair.lease },
        { signal },
      );
      // etcd rounds down.
      if (Number(TTL) >= 0) return [{ ...this.#entryOf(pair), ttl: (Number(TTL) + 1) * 1_000 }];
      // The lease has expired since, or has ended with a later write.
      const { kvs = [] } = await this.#client.call<RawRange>("kv/range", { key: pair.key }, { signal });
      return kvs[0] === undefined || kvs[0].lease === pair.lease ? [] : await withTtl(kvs[0]);
    };
    for await (const page of this.#pages("", { signal, progressed, atOnce: true })) {
      yield* (await Promise.all(page.map(withTtl))).flat();
    }
  }

  watch(prefix: string, options?: KvOptions): AsyncIterable<KvChange> {
    return this.#watches.run((session) => this.#follow(prefix, session), options);
  }

  /** etcd forgets no revision of an entry that exists, but reads all entries of the prefix to compare them. */
  async [WRITTEN_SINCE]({ prefix, since, limit }: WritesQuery, options?: KvOptions): Promise<Writes> {
    const { header } = await this.#client.call<RawRange>("kv/range", this.#key(prefix), options);
    const origin = `etcd ${header.cluster_id} ${this.#prefix}`;
    const from = Number(momentOf(since, origin));
    const now = { position: positionOf(origin, header.revision), askAgainIn: Infinity };
    if (!(from <= Number(header.revision))) return { ...now, entries: undefined };
    const newer = { ...this.#range(prefix), min_mod_revision: String(from + 1), limit };
    const { kvs = [], more } = await this.#client.call<RawRange>("kv/range", newer, options);
    return { ...now, entries: more ? undefined : kvs.map((pair) => this.#entryOf(pair)) };
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#watches.close();
    return Promise.resolve();
  }

  /** `atOnce`: all pages are of the revision of the first. */
  async *#pages(
    prefix: string,
    { after, before, limit = Infinity, signal, progressed, atOnce }: KvListOptions & {
      readonly atOnce?: boolean;
    },
  ): AsyncGenerator<readonly RawPair[], void> {
    // The next key after one is that key with a zero byte.
    let from = after !== undefined && byUtf8(after, prefix) >= 0 ? `${after}\0` : prefix;
    const end = before === undefined ? {} : { range_end: this.#key(endOfRange(prefix, before)).key };
    let revision: string | undefined;
    for (let left = limit; left > 0;) {
      const range = {
        ...this.#range(prefix),
        ...this.#key(from),
        ...end,
        limit: Math.min(this.#pageSizes.next(bucketOf(prefix)), left),
        revision,
      };
      const { kvs = [], more, header }: RawRange = await this.#client.call("kv/range", range, {
        signal,
        progressed,
      });
      this.#pageSizes.note(bucketOf(prefix), kvs);
      left -= kvs.length;
      yield kvs;
      if (more !== true) return;
      if (atOnce) revision ??= header.revision;
      from = `${this.#entryOf(kvs.at(-1)!).key}\0`;
    }
  }

  /** Returns the operation of a step that writes. */
  #operation({ key, value, keepTtl }: KvStep, lease: string | undefined): object {
    if (!value) return { request_delete_range: this.#key(key) };
    const pair = { ...this.#key(key), value: toBase64(value) };
    const put = { request_put: { ...pair, lease } };
    if (!keepTtl) return put;
    const isNew = { ...this.#key(key), target: "MOD", result: "EQUAL", mod_revision: "0" };
    return {
      request_txn: {
        compare: [isNew],
        success: [put],
        failure: [{ request_put: { ...pair, ignore_lease: true } }],
      },
    };
  }

  /** Sends the steps. The response has the leases that their entries had before. */
  async #transact(
    steps: readonly KvStep[],
    { leases, signal, progressed }: KvOptions & { readonly leases: readonly (string | undefined)[] },
  ): Promise<Transaction> {
    const compare = steps.filter(({ revision }) => revision !== undefined).map(({ key, revision }) => (
      { ...this.#key(key), target: "MOD", result: "EQUAL", mod_revision: String(revision) }
    ));
    const writes = steps.flatMap((step, i) =>
      step.value === undefined ? [] : this.#operation(step, leases[i])
    );
    const send = (read: readonly KvStep[]): Promise<Transaction> => {
      const reads = read.map(({ key }) => ({ request_range: { ...this.#key(key), keys_only: true } }));
      const body = { compare, success: [...reads, ...writes] };
      return this.#client[writes.length === 0 ? "call" : "write"]("kv/txn", body, { signal, progressed });
    };
    const extensions = steps.filter(isExtension);
    const replaced = steps.filter(({ value }) => value !== undefined);
    // The operations within one with `keepTtl` count, too.
    const room = Math.max(0, this.can.steps - 1 - extensions.length - writes.length);
    try {
      return await send([...extensions, ...replaced.slice(0, room)]);
    } catch (error) {
      // An account may have the right to write, but not to read.
      if (failureOf(error) === "denied") return await send(extensions);
      if (failureOf(error) !== "full" || steps.length !== 1) throw error;
      return await this.#whileFull(steps[0]!, signal) ?? Promise.reject(error);
    }
  }

  /** A full etcd refuses every transaction. Returns `undefined` if a step cannot do without one. */
  async #whileFull(
    { key, value, revision }: KvStep,
    signal: AbortSignal | undefined,
  ): Promise<Transaction | undefined> {
    if (value === null && revision === undefined) {
      return {
        ...await this.#client.write<Transaction>("kv/deleterange", this.#key(key), { signal }),
        succeeded: true,
      };
    }
    if (value !== undefined) return undefined;
    const found = await this.#client.call<RawRange>(
      "kv/range",
      { ...this.#key(key), keys_only: true },
      { signal },
    );
    const succeeded = revision === undefined || revision === Number(found.kvs?.[0]?.mod_revision ?? 0);
    return { succeeded, header: found.header, responses: [{ response_range: found }] };
  }

  /** Ends those leases that have no entry: etcd would keep each in memory until it expires. */
  #revoke(leases: readonly (string | undefined)[]): void {
    for (const ID of leases) {
      if (ID === undefined) continue;
      // If another program has written the entry, its lease may have more keys.
      this.#client.call<{ readonly keys?: unknown }>("lease/timetolive", { ID, keys: true })
        .then(({ keys }) => keys === undefined ? this.#client.revoke(ID) : undefined)
        .catch(() => {}); // It expires by itself.
    }
  }

  async *#changes(prefix: string, signal: AbortSignal): AsyncGenerator<Changed[], void> {
    for await (const events of this.#client.watch(this.#prefix + prefix, signal)) {
      yield events.map(({ type, kv }) => ({ ...this.#entryOf(kv), deleted: type === "DELETE" }));
    }
  }

  async *#follow(prefix: string, session: WatchSession): AsyncGenerator<KvChange, void> {
    const share = await this.#feeds.join(prefix, session);
    const { kvs = [], header } = await this.#client.call<RawRange>(
      "kv/range",
      this.#range(prefix),
      { signal: session.signal },
    );
    const entries = kvs.map((pair) => this.#entryOf(pair));
    const keys = new Set(entries.map(({ key }) => key));
    const first = Number(header.revision);
    const nextCheck = () =>
      this.#clock.now() + QUIET.least + QUIET.perKey * keys.size + QUIET.perWatch * this.#feeds.watches;
    yield { type: "sync", entries };
    for (let seen = first, behind = false, check = nextCheck();;) {
      await session.wait(check - this.#clock.now());
      const changes = share.take();
      if (changes === undefined) break;
      if (changes.length === 0 && this.#clock.now() < check) continue;
      if (changes.length === 0 && behind) {
        this.#log.warn("a watch of etcd has missed changes, and starts again", {
          servers: this.#client.servers,
        });
        share.interrupt();
        break;
      }
      for (const { deleted, ...entry } of changes.filter(({ revision }) => revision > first)) {
        seen = entry.revision;
        if (!deleted) keys.add(entry.key);
        else if (!keys.delete(entry.key)) continue;
        yield deleted ? { type: "delete", key: entry.key } : { type: "set", entry };
      }
      behind = changes.length === 0 && await this.#differs(prefix, { seen, count: keys.size, session });
      check = behind ? this.#clock.now() + GRACE : nextCheck();
    }
    throw new MuonError("unavailable", "The watch of etcd was interrupted", { id: "muon.kv" });
  }

  /**
   * Whether the entries differ from what a watch has reported. Nothing else shows that its member has gone silent, as
   * the gateway cannot ask for progress.
   */
  async #differs(
    prefix: string,
    { seen, count, session }: {
      readonly seen: number;
      readonly count: number;
      readonly session: WatchSession;
    },
  ): Promise<boolean> {
    const newer = { ...this.#range(prefix), min_mod_revision: String(seen + 1), keys_only: true, limit: 1 };
    const found = await this.#client.call<RawRange>("kv/range", newer, { signal: session.signal });
    return found.kvs !== undefined || Number(found.count ?? 0) !== count;
  }

  #key(key: string): { readonly key: string } {
    return encodeRange({ key: this.#prefix + key });
  }

  #range(prefix: string): object {
    return encodeRange({ prefix: this.#prefix + prefix });
  }

  #entryOf(pair: RawPair): KvEntry {
    const { key, value, revision } = decodePair(pair);
    return { key: key.slice(this.#prefix.length), value, revision: Number(revision) };
  }
}

function isExtension({ value, ttl }: KvStep): boolean {
  return value === undefined && ttl !== undefined;
}

export default definePlugin({
  kind: "kv",
  name: "etcd",
  namespaces: true,
  flags: ETCD_FLAGS,
  create: ({ address, namespace, options, system: { platform, clock }, tls, log }) =>
    new EtcdKv({
      address,
      ...namespace !== undefined && { prefix: `/muon/${namespace}/kv/` },
      username: options.etcd_username,
      password: options.etcd_password,
      fetch: fetchOf(platform, tls),
      clock,
      log,
    }),
});
