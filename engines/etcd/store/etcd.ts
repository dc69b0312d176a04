/**
 * The `etcd` store. It uses etcd's JSON gateway, so that it needs no package. Source:
 * {@link https://etcd.io/docs/v3.5/dev-guide/api_grpc_gateway/ | etcd's gRPC gateway}.
 *
 * @module
 */

import { failureOf } from "../../../runtime/base/system/server_errors.ts";
import {
  decodePair,
  encodeRange,
  ETCD_FLAGS,
  EtcdClient,
  type EtcdOptions,
  type RawPair,
  type RawRange,
} from "../client/etcd.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { fetchOf } from "../../../runtime/base/http/fetch.ts";
import { type Logger, SILENT } from "../../../runtime/base/log/log.ts";
import { toBase64 } from "../../../runtime/base/util/bytes.ts";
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
  markExpiring,
} from "../../../os/store/kv.ts";
import {
  momentOfPosition,
  type RecentWrites,
  type RecentWritesQuery,
  SharedChangeFeeds,
  WatchRunner,
  type WatchSession,
  writePositionOf,
} from "../../../os/store/driver.ts";
import { endOfRange, PageSizeEstimator } from "../../../os/store/search.ts";

/**
 * How long a watch may go without a change before it checks whether it has missed any, in ms. To limit the load, the
 * time grows with the number of watched keys and with the number of watches.
 */
const IDLE_CHECK_DELAY = { least: 3_000, perKey: 1, perWatch: 20 } as const;
/** How long a watch waits for a change that its check has found, before it treats the change as missed, in ms. */
const LATE_CHANGE_GRACE = 1_000;

/** Options of {@link EtcdKv}. */
export interface EtcdKvOptions extends EtcdOptions {
  /** The prefix of each key, which separates muon's entries from other data. @default {"muon/"} */
  readonly prefix?: string;
  /** Receives a warning when a watch has missed changes. @default {SILENT} */
  readonly log?: Logger;
}

interface TransactionResponse {
  readonly succeeded?: boolean;
  readonly header: { readonly revision: string };
  readonly responses?: readonly { readonly response_range?: RawRange }[];
}

/** An entry after a change. A deleted entry has the revision of the deletion. */
interface ChangedEntry extends KvEntry {
  readonly deleted: boolean;
}

/** A store in etcd. Each entry with a `ttl` has a lease of its own. */
export class EtcdKv implements Kv {
  readonly name = "etcd";
  // These follow from etcd's default limits for a transaction: 128 operations, and 1.5 MiB in total.
  readonly can = {
    steps: 128,
    durable: true,
    snapshots: true,
    minTtl: 1_000,
    maxValue: 1_000_000,
    keepTtl: true,
    ranges: true,
  };
  readonly #client: EtcdClient;
  readonly #prefix: string;
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #watchRunner: WatchRunner;
  readonly #pageSizes = new PageSizeEstimator();
  readonly #changeFeeds = new SharedChangeFeeds((prefix, signal) =>
    this.#watchChangedEntries(prefix, signal)
  );

  constructor(options: EtcdKvOptions) {
    this.#client = new EtcdClient(options);
    this.#prefix = options.prefix ?? "muon/";
    this.#clock = options.clock;
    this.#log = options.log ?? SILENT;
    this.#watchRunner = new WatchRunner(options.clock, { keepsAlive: true });
  }

  async get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    const { kvs: [pair] = [] } = await this.#client.call<RawRange>("kv/range", this.#encodeKey(key), options);
    return pair && markExpiring(this.#entryOf(pair), options?.withExpiry && pair.lease !== undefined);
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
      this.#revokeUnusedLeases(leases);
      return undefined;
    }
    const previousLeases = new Map(
      responses.flatMap(({ response_range }) => response_range?.kvs ?? []).map((
        { key, lease },
      ) => [key, lease]),
    );
    const leaseOf = ({ key }: KvStep) => previousLeases.get(this.#encodeKey(key).key);
    this.#revokeUnusedLeases(
      steps.flatMap((step, i): string | undefined | never[] =>
        step.keepTtl ? leases[i] : step.value === undefined ? [] : leaseOf(step)
      ),
    );
    const leasesToRenew = steps.filter(isExtension).flatMap((step): string | never[] => leaseOf(step) ?? []);
    const renewalResults = await Promise.all(
      leasesToRenew.map((lease) => this.#client.keepAlive(lease, signal)),
    );
    // Fail a commit that only extends entries if one of their leases has expired. etcd deletes such an entry only some
    // time later, and its holder must not believe that it was renewed.
    const isOnlyExtendingTtl = steps.every(({ value, revision }) =>
      value === undefined && revision !== undefined
    );
    return isOnlyExtendingTtl && renewalResults.includes(false) ? undefined : Number(header.revision);
  }

  async *list(prefix: string, options: KvListOptions = {}): AsyncGenerator<KvEntry, void> {
    for await (const page of this.#readPages(prefix, options)) yield* page.map((pair) => this.#entryOf(pair));
  }

  async *dump({ signal, progressed }: KvOptions = {}): AsyncGenerator<KvDumped, void> {
    const dumpPairWithTtl = async (pair: RawPair): Promise<KvDumped[]> => {
      if (pair.lease === undefined) return [this.#entryOf(pair)];
      const { TTL = 0 } = await this.#client.call<{ TTL?: string }>(
        "lease/timetolive",
        { ID: pair.lease },
        { signal },
      );
      // Add a second, because etcd rounds the remaining time down.
      if (Number(TTL) >= 0) return [{ ...this.#entryOf(pair), ttl: (Number(TTL) + 1) * 1_000 }];
      // Read the key again: since the page was read, its lease has expired, or was revoked after a later write.
      const { kvs = [] } = await this.#client.call<RawRange>("kv/range", { key: pair.key }, { signal });
      return kvs[0] === undefined || kvs[0].lease === pair.lease ? [] : await dumpPairWithTtl(kvs[0]);
    };
    for await (const page of this.#readPages("", { signal, progressed, atOnce: true })) {
      yield* (await Promise.all(page.map(dumpPairWithTtl))).flat();
    }
  }

  watch(prefix: string, options?: KvOptions): AsyncIterable<KvChange> {
    return this.#watchRunner.run((session) => this.#followChanges(prefix, session), options);
  }

  /**
   * Returns the entries that were written since a position. This works for any old position, because etcd keeps the
   * revision of each existing entry. But etcd reads all entries of the prefix to compare their revisions.
   */
  async writtenSince(
    { prefix, since, limit }: RecentWritesQuery,
    options?: KvOptions,
  ): Promise<RecentWrites> {
    const { header } = await this.#client.call<RawRange>("kv/range", this.#encodeKey(prefix), options);
    const storeIdentity = `etcd ${header.cluster_id} ${this.#prefix}`;
    const sinceRevision = Number(momentOfPosition(since, storeIdentity));
    const currentPosition = {
      position: writePositionOf(storeIdentity, header.revision),
      askAgainIn: Infinity,
    };
    if (!(sinceRevision <= Number(header.revision))) return { ...currentPosition, entries: undefined };
    const newerKeysRequest = {
      ...this.#encodePrefixRange(prefix),
      min_mod_revision: String(sinceRevision + 1),
      limit,
    };
    const { kvs = [], more } = await this.#client.call<RawRange>("kv/range", newerKeysRequest, options);
    return { ...currentPosition, entries: more ? undefined : kvs.map((pair) => this.#entryOf(pair)) };
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#watchRunner.close();
    return Promise.resolve();
  }

  /**
   * Yields the keys with a prefix, page by page. With `atOnce`, all pages are read at the revision of the first page,
   * as one snapshot.
   */
  async *#readPages(
    prefix: string,
    { after, before, limit = Infinity, signal, progressed, atOnce }: KvListOptions & {
      readonly atOnce?: boolean;
    },
  ): AsyncGenerator<readonly RawPair[], void> {
    // The smallest key after `after` is `after` followed by a zero byte.
    let startKey = after !== undefined && byUtf8(after, prefix) >= 0 ? `${after}\0` : prefix;
    const rangeEndField = before === undefined
      ? {}
      : { range_end: this.#encodeKey(endOfRange(prefix, before)).key };
    let revision: string | undefined;
    for (let remainingCount = limit; remainingCount > 0;) {
      const range = {
        ...this.#encodePrefixRange(prefix),
        ...this.#encodeKey(startKey),
        ...rangeEndField,
        limit: Math.min(this.#pageSizes.next(bucketOf(prefix)), remainingCount),
        revision,
      };
      const { kvs = [], more, header }: RawRange = await this.#client.call("kv/range", range, {
        signal,
        progressed,
      });
      this.#pageSizes.recordPage(bucketOf(prefix), kvs);
      remainingCount -= kvs.length;
      yield kvs;
      if (more !== true) return;
      if (atOnce) revision ??= header.revision;
      startKey = `${this.#entryOf(kvs.at(-1)!).key}\0`;
    }
  }

  /** Returns the operation of a step that writes. */
  #writeOperationOf({ key, value, keepTtl }: KvStep, lease: string | undefined): object {
    if (!value) return { request_delete_range: this.#encodeKey(key) };
    const pair = { ...this.#encodeKey(key), value: toBase64(value) };
    const putOperation = { request_put: { ...pair, lease } };
    if (!keepTtl) return putOperation;
    const doesNotExist = { ...this.#encodeKey(key), target: "MOD", result: "EQUAL", mod_revision: "0" };
    return {
      request_txn: {
        compare: [doesNotExist],
        success: [putOperation],
        failure: [{ request_put: { ...pair, ignore_lease: true } }],
      },
    };
  }

  /** Sends the steps as one transaction. The response includes the leases that the entries had before. */
  async #transact(
    steps: readonly KvStep[],
    { leases, signal, progressed }: KvOptions & { readonly leases: readonly (string | undefined)[] },
  ): Promise<TransactionResponse> {
    const comparisons = steps.filter(({ revision }) => revision !== undefined).map(({ key, revision }) => (
      { ...this.#encodeKey(key), target: "MOD", result: "EQUAL", mod_revision: String(revision) }
    ));
    const writeOperations = steps.flatMap((step, i) =>
      step.value === undefined ? [] : this.#writeOperationOf(step, leases[i])
    );
    const sendTransaction = (stepsToRead: readonly KvStep[]): Promise<TransactionResponse> => {
      const readOperations = stepsToRead.map(({ key }) => ({
        request_range: { ...this.#encodeKey(key), keys_only: true },
      }));
      const body = { compare: comparisons, success: [...readOperations, ...writeOperations] };
      return this.#client[writeOperations.length === 0 ? "call" : "write"]("kv/txn", body, {
        signal,
        progressed,
      });
    };
    const ttlOnlySteps = steps.filter(isExtension);
    const replacingSteps = steps.filter(({ value }) => value !== undefined);
    // Limit the reads to the capacity that is left in the transaction. Reserve one operation, because the operations
    // nested in a write with `keepTtl` also count toward etcd's limit.
    const spareOperationCount = Math.max(
      0,
      this.can.steps - 1 - ttlOnlySteps.length - writeOperations.length,
    );
    try {
      return await sendTransaction([...ttlOnlySteps, ...replacingSteps.slice(0, spareOperationCount)]);
    } catch (error) {
      // Retry without reading the replaced entries, because an account may be allowed to write but not to read.
      if (failureOf(error) === "denied") return await sendTransaction(ttlOnlySteps);
      if (failureOf(error) !== "full" || steps.length !== 1) throw error;
      return await this.#runWithoutTransaction(steps[0]!, signal) ?? Promise.reject(error);
    }
  }

  /**
   * Runs a single step without a transaction, because an etcd that is out of space refuses all transactions. Returns
   * `undefined` if the step needs a transaction.
   */
  async #runWithoutTransaction(
    { key, value, revision }: KvStep,
    signal: AbortSignal | undefined,
  ): Promise<TransactionResponse | undefined> {
    if (value === null && revision === undefined) {
      return {
        ...await this.#client.write<TransactionResponse>("kv/deleterange", this.#encodeKey(key), { signal }),
        succeeded: true,
      };
    }
    if (value !== undefined) return undefined;
    const rangeResponse = await this.#client.call<RawRange>(
      "kv/range",
      { ...this.#encodeKey(key), keys_only: true },
      { signal },
    );
    const hasSucceeded = revision === undefined ||
      revision === Number(rangeResponse.kvs?.[0]?.mod_revision ?? 0);
    return {
      succeeded: hasSucceeded,
      header: rangeResponse.header,
      responses: [{ response_range: rangeResponse }],
    };
  }

  /**
   * Revokes, in the background, each of the leases that has no keys. Otherwise, etcd would keep it in memory until it
   * expires.
   */
  #revokeUnusedLeases(leases: readonly (string | undefined)[]): void {
    for (const leaseId of leases) {
      if (leaseId === undefined) continue;
      // Check for keys first: if another program has written the entry, other keys may share its lease.
      this.#client.call<{ readonly keys?: unknown }>("lease/timetolive", { ID: leaseId, keys: true })
        .then(({ keys }) => keys === undefined ? this.#client.revoke(leaseId) : undefined)
        .catch(() => {}); // The lease expires by itself.
    }
  }

  async *#watchChangedEntries(prefix: string, signal: AbortSignal): AsyncGenerator<ChangedEntry[], void> {
    for await (const events of this.#client.watch(this.#prefix + prefix, signal)) {
      yield events.map(({ type, kv }) => ({ ...this.#entryOf(kv), deleted: type === "DELETE" }));
    }
  }

  async *#followChanges(prefix: string, session: WatchSession): AsyncGenerator<KvChange, void> {
    const subscription = await this.#changeFeeds.join(prefix, session);
    const { kvs = [], header } = await this.#client.call<RawRange>(
      "kv/range",
      this.#encodePrefixRange(prefix),
      { signal: session.signal },
    );
    const entries = kvs.map((pair) => this.#entryOf(pair));
    const keys = new Set(entries.map(({ key }) => key));
    const initialRevision = Number(header.revision);
    const computeNextCheckTime = () =>
      this.#clock.now() + IDLE_CHECK_DELAY.least + IDLE_CHECK_DELAY.perKey * keys.size +
      IDLE_CHECK_DELAY.perWatch * this.#changeFeeds.watches;
    yield { type: "sync", entries };
    for (let lastSeenRevision = initialRevision, isBehind = false, checkAt = computeNextCheckTime();;) {
      await session.wait(checkAt - this.#clock.now());
      const changes = subscription.take();
      if (changes === undefined) break;
      if (changes.length === 0 && this.#clock.now() < checkAt) continue;
      if (changes.length === 0 && isBehind) {
        this.#log.warn("a watch of etcd has missed changes, and starts again", {
          servers: this.#client.servers,
        });
        subscription.interrupt();
        break;
      }
      for (const { deleted, ...entry } of changes.filter(({ revision }) => revision > initialRevision)) {
        lastSeenRevision = entry.revision;
        if (!deleted) keys.add(entry.key);
        else if (!keys.delete(entry.key)) continue;
        yield deleted ? { type: "delete", key: entry.key } : { type: "set", entry };
      }
      isBehind = changes.length === 0 &&
        await this.#hasUnreportedChanges(prefix, { seen: lastSeenRevision, count: keys.size, session });
      checkAt = isBehind ? this.#clock.now() + LATE_CHANGE_GRACE : computeNextCheckTime();
    }
    throw new MuonError("unavailable", "The watch of etcd was interrupted", { id: "muon.kv" });
  }

  /**
   * Whether the stored entries differ from what a watch has reported. This is the only way to detect that the watch's
   * cluster member has stopped sending, because the gateway cannot request progress notifications.
   */
  async #hasUnreportedChanges(
    prefix: string,
    { seen: lastSeenRevision, count, session }: {
      readonly seen: number;
      readonly count: number;
      readonly session: WatchSession;
    },
  ): Promise<boolean> {
    const newerKeysRequest = {
      ...this.#encodePrefixRange(prefix),
      min_mod_revision: String(lastSeenRevision + 1),
      keys_only: true,
      limit: 1,
    };
    const rangeResponse = await this.#client.call<RawRange>("kv/range", newerKeysRequest, {
      signal: session.signal,
    });
    return rangeResponse.kvs !== undefined || Number(rangeResponse.count ?? 0) !== count;
  }

  #encodeKey(key: string): { readonly key: string } {
    return encodeRange({ key: this.#prefix + key });
  }

  #encodePrefixRange(prefix: string): object {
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
