/**
 * The store `cloudflare`: the entries of one Durable Object. Its URL is `cloudflare:BINDING/OBJECT`; both are optional.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { definePlugin, type PluginContext, type PluginDefinition } from "../../../runtime/plugin/plugin.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { nameIn } from "../../../runtime/base/system/namespace.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import {
  type ChangeQuery,
  type ChangeReport,
  WatchRunner,
  type WatchSession,
} from "../../../os/store/driver.ts";
import type { Db, DbAbilities, DbField, DbFilter, DbQuery, OnRowsRead } from "../../../os/store/db.ts";
import type { KvChange, KvEntry, KvListOptions, KvOptions, KvStep } from "../../../os/store/kv.ts";
import { durableObjectsOf, OBJECTS_BINDING } from "./bindings.ts";
import { type DurableObjectClient, durableObjectClient } from "./object_client.ts";

/** The maximum size of a key, in bytes. A key and its value must together fit in a row of 2 MB. */
export const MAX_KEY_BYTES = 8_000;
/** The longest pause before a failed watch starts again, in ms. */
const MAX_WATCH_RETRY_DELAY = 30_000;

/** A store in a Durable Object. */
export class ObjectStore implements Db {
  readonly name = "cloudflare";
  readonly can: DbAbilities = {
    steps: 1_000,
    durable: true,
    minTtl: 1,
    maxValue: 1_990_000,
    keepTtl: true,
    ranges: true,
    relays: true,
  };
  readonly queryOptions = ["has", "offset"] as const;
  readonly hasCompoundIndexes = true;
  readonly #client: DurableObjectClient;
  readonly #watches: WatchRunner;

  constructor(client: DurableObjectClient, clock: Clock) {
    this.#client = client;
    this.#watches = new WatchRunner(clock, { longestPause: MAX_WATCH_RETRY_DELAY });
  }

  get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    return this.#client("get", key, options?.signal);
  }

  async commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    if (steps.some(({ key }) => utf8(key).length > MAX_KEY_BYTES)) {
      throw sizeLimitError(`A key in a Durable Object may have at most ${MAX_KEY_BYTES} bytes`);
    }
    if (steps.some(({ value }) => (value?.length ?? 0) > this.can.maxValue)) {
      throw sizeLimitError(`A value in a Durable Object may have at most ${this.can.maxValue} bytes`);
    }
    return await this.#client("commit", steps, options?.signal);
  }

  async *list(
    prefix: string,
    { after, before, limit, signal }: KvListOptions = {},
  ): AsyncGenerator<KvEntry, void> {
    // Begin with a small page, because Cloudflare bills each row that is read, and many callers need only the first
    // entry.
    let pageSize = limit ?? 16;
    for (let remainingCount = limit ?? Infinity; remainingCount > 0; pageSize *= 4) {
      const pageQuery = { prefix, after, before, limit: Math.min(pageSize, remainingCount, 1_024) };
      const { entries, more } = await this.#client("list", pageQuery, signal);
      yield* entries;
      if (!more) return;
      remainingCount -= entries.length;
      after = entries.at(-1)!.key;
    }
  }

  watch(prefix: string, options?: KvOptions): AsyncIterable<KvChange> {
    return this.#watches.run((session) => this.#pollChanges(prefix, session), options);
  }

  readChanges(queries: readonly ChangeQuery[], options?: KvOptions): Promise<ChangeReport> {
    return this.#client("report", queries, options?.signal);
  }

  async find(query: DbQuery, options?: KvOptions, onRowsRead?: OnRowsRead): Promise<readonly KvEntry[]> {
    const page = await this.#client(
      "find",
      query.where.length === 0 && !query.has?.length ? query : { ...query, withRowsRead: true },
      options?.signal,
    );
    if (!("rowsRead" in page)) return page;
    onRowsRead?.(page.rowsRead);
    return page.entries;
  }

  async count(filter: DbFilter, options?: KvOptions): Promise<number> {
    return await this.#client("count", filter, options?.signal);
  }

  async index(table: string, field: string): Promise<void> {
    while (!await this.#client("index", { table, field }));
  }

  async addUnique(unique: DbField): Promise<void> {
    // Build the index first, in several requests, because for a large table that takes more time than one request has.
    await this.index(unique.table, unique.field);
    await this.#client("addUnique", unique);
  }

  listUnique(): Promise<readonly DbField[]> {
    return this.#client("listUnique", undefined);
  }

  dropUnique(unique: DbField): Promise<boolean> {
    return this.#client("dropUnique", unique);
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#watches.close();
    return Promise.resolve();
  }

  async *#pollChanges(prefix: string, { signal }: WatchSession): AsyncGenerator<KvChange, void> {
    for (let sinceRevision = -1;;) {
      const { changes, revision } = await this.#client("changes", { prefix, since: sinceRevision }, signal);
      sinceRevision = revision;
      // If the changes are unknown, list all entries instead. The next request reports what changes during the listing.
      yield* changes ?? [{ type: "sync", entries: await Array.fromAsync(this.list(prefix, { signal })) }];
    }
  }
}

function sizeLimitError(message: string): MuonError {
  return new MuonError("invalid_argument", message, { id: "muon.cloudflare", notProcessed: true });
}

function createStore(
  { address = "", namespace, system, log }: Pick<PluginContext, "address" | "namespace" | "system" | "log">,
): Db {
  const { binding, name } = parseObjectAddress(address, namespace);
  const objectNamespace = durableObjectsOf(system.platform.bindings ?? {}, "The store", binding);
  return new ObjectStore(durableObjectClient(objectNamespace, name, log), system.clock);
}

/**
 * Returns the binding and the name of a store's object.
 *
 * @throws {TypeError} If the address is invalid.
 */
export function parseObjectAddress(
  address: string,
  namespace: string | undefined,
): { binding: string; name: string } {
  const [, binding, objectName = "main"] = /^(\w*)(?:\/([\w.-]+))?$/.exec(address) ?? [];
  if (binding === undefined) {
    throw new TypeError(
      `The URL must be like cloudflare:BINDING/OBJECT: current value is cloudflare:${address}`,
    );
  }
  return { binding: binding || OBJECTS_BINDING, name: nameIn(namespace, `store/${objectName}`) };
}

/** The store plugins `cloudflare`, for `MUON_KV` and `MUON_DB`. */
export const OBJECT_STORE_PLUGINS: readonly PluginDefinition[] = (["kv", "db"] as const).map((kind) =>
  definePlugin({ kind, name: "cloudflare", namespaces: true, create: createStore })
);
