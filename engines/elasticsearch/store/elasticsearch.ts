/**
 * The `elasticsearch` store, which also works with OpenSearch. Each table is one index, accessed through an alias.
 *
 * @module
 */

import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { nameIn } from "../../../runtime/base/system/namespace.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import { unsupportedIterable } from "../../../os/store/abilities.ts";
import {
  byUtf8,
  type KvDumped,
  type KvEntry,
  type KvListOptions,
  type KvOptions,
  type KvStep,
  markExpiring,
} from "../../../os/store/kv.ts";
import { cursorPositionOf, PageSizeEstimator, valueBytesOf } from "../../../os/store/search.ts";
import type { Db, DbAbilities, DbFilter, DbQuery } from "../../../os/store/db.ts";
import { type DocumentVersion, ElasticClient, parseElasticAddress } from "./client.ts";
import { aliasOf, documentOf, searchOf, versionOf } from "./format.ts";
import { onlyStep, rowLocationOf, tablePrefixOf, tablesForPrefix } from "../../../os/store/driver.ts";
import { type DocumentHit, Documents, type DocumentWrite, SEARCH_ACTION } from "./documents.ts";
import { Indexes, type IndexesOptions } from "./indexes.ts";
import { Sweeper } from "./sweeper.ts";

interface ElasticDbOptions extends Pick<IndexesOptions, "prefix" | "refreshesBeforeSearch"> {
  readonly system: System;
  readonly log: Logger;
}

class ElasticDb implements Db {
  readonly name = "elasticsearch";
  readonly can: DbAbilities = {
    ...{ steps: 1, durable: true, minTtl: 1, maxValue: 2 ** 20, keepTtl: true },
    ...{ watch: false, revisions: "key", unindexed: false },
  };
  readonly #client: ElasticClient;
  readonly #options: ElasticDbOptions;
  readonly #documents: Documents;
  readonly #indexes: Indexes;
  readonly #sweeper: Sweeper;
  readonly #pageSizes = new PageSizeEstimator();
  readonly #closeController = new AbortController();

  constructor(client: ElasticClient, options: ElasticDbOptions) {
    this.#client = client;
    this.#options = options;
    const closeSignal = this.#closeController.signal;
    this.#documents = new Documents(client, options.prefix);
    this.#indexes = new Indexes(client, this.#documents, { ...options, closing: closeSignal, db: this });
    this.#sweeper = new Sweeper(client, this.#documents, { ...options, closing: closeSignal });
  }

  async get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    const location = rowLocationOf(key);
    const hit = this.#unlessExpired(await this.#documents.read(location, options));
    const expires = options?.withExpiry && typeof hit?._source.muon?.expires === "number";
    return hit && markExpiring(this.#documents.entryOf(location.table, hit), expires);
  }

  async commit(
    steps: readonly KvStep[],
    { signal, progressed }: KvOptions = {},
  ): Promise<number | undefined> {
    const step = onlyStep(this.name, steps);
    if (step === undefined) return 0;
    const { value, revision, ttl, keepTtl } = step;
    const location = rowLocationOf(step.key);
    const { clock, random } = this.#options.system;
    const expiresAt = ttl === undefined ? undefined : Math.ceil(clock.wall() + ttl);
    if (ttl !== undefined) this.#sweeper.sweepLater(location.table);
    const writeId = Math.floor(random.next() * Number.MAX_SAFE_INTEGER);
    const tryWrite = async (version: DocumentWrite["version"], expires: number | undefined) => {
      const document = value ? documentOf(value, { key: location.id, expires, write: writeId }) : null;
      const writtenVersion = await this.#writeDocument({ ...location, document, version }, {
        signal,
        progressed,
      });
      return writtenVersion && (value ? this.#documents.revisionOf(writtenVersion, expires) : 0);
    };

    // First try to write without reading the document, which is enough for most writes.
    const expectedVersion = revision === 0 && value ? null : revision ? versionOf(revision) : undefined;
    if (value !== undefined && !keepTtl && (revision === undefined || expectedVersion !== undefined)) {
      const result = await tryWrite(expectedVersion, expiresAt);
      if (result !== undefined) return result;
    }
    for (;;) {
      const storedHit = await this.#documents.read(location, { signal, progressed });
      const metadata = storedHit?._source.muon;
      // If the document has this write's id, the write has succeeded. After a failover, the cluster repeats a write,
      // which then conflicts with itself.
      if (metadata?.write === writeId) return this.#documents.entryOf(location.table, storedHit!).revision;
      const liveHit = this.#unlessExpired(storedHit);
      const currentRevision = liveHit === undefined
        ? 0
        : this.#documents.entryOf(location.table, liveHit).revision;
      if (revision !== undefined && revision !== currentRevision) return undefined;
      if (!value && liveHit === undefined || value === undefined && ttl === undefined) return currentRevision;
      const result = value === undefined
        ? await this.#changeExpiry(location.table, liveHit!, { expires: expiresAt, signal })
        : await tryWrite(storedHit ?? null, keepTtl && liveHit ? metadata?.expires : expiresAt);
      if (result !== undefined) return result;
    }
  }

  async *list(prefix: string, options?: KvListOptions): AsyncGenerator<KvEntry, void> {
    for await (const { ttl: _, ...entry } of this.#entries(prefix, options)) yield entry;
  }

  dump(options?: KvOptions): AsyncIterable<KvDumped> {
    return this.#entries("", options);
  }

  watch(): AsyncIterable<never> {
    return unsupportedIterable(this.name, "watch");
  }

  async find(query: DbQuery, options: KvOptions = {}): Promise<KvEntry[]> {
    return await this.#indexes.query(query, () => this.#findEntries(query, options), options.signal) ?? [];
  }

  async count(filter: DbFilter, { signal }: KvOptions = {}): Promise<number> {
    const countDocuments = () => {
      const body = { ...searchOf({ where: filter.where }, this.#now()), size: 0, track_total_hits: true };
      const request = {
        method: "POST",
        path: this.#documents.path(filter.table, SEARCH_ACTION),
        body,
        signal,
      };
      return this.#client.ask<{ hits: { total: { value: number } } }>(request);
    };
    return (await this.#indexes.query(filter, countDocuments, signal))?.hits.total.value ?? 0;
  }

  index(table: string, field: string): Promise<void> {
    return this.#indexes.add(table, field);
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#closeController.abort(this.#client.error("unreachable", "the store is closed"));
    this.#sweeper.stop();
    return Promise.resolve();
  }

  #now(): number {
    return this.#options.system.clock.wall();
  }

  #unlessExpired(hit: DocumentHit | undefined): DocumentHit | undefined {
    return (hit?._source.muon?.expires ?? Infinity) > this.#now() ? hit : undefined;
  }

  /**
   * Writes a document, and creates its index if necessary. Returns the new version, or `undefined` if the document does
   * not have the expected version.
   */
  async #writeDocument(write: DocumentWrite, options: KvOptions): Promise<DocumentVersion | undefined> {
    const { table, document, version } = write;
    const indexAlias = aliasOf(this.#options.prefix, table);
    const bulkLines = this.#documents.linesOf(write);
    let [result] = await this.#client.write(bulkLines, options);
    if (result === "no index") {
      if (document === null || version) return undefined;
      await untilAborted(this.#indexes.create(table), options.signal);
      [result] = await this.#client.write(bulkLines, options);
    }
    if (result === "no index") {
      throw this.#client.error("refused", `the index ${indexAlias}@1 lacks its alias ${indexAlias}`);
    }
    return result === "conflict" ? undefined : result;
  }

  /**
   * Writes a document again with a new expiry, and keeps its revision. Returns the revision, or `undefined` if the
   * document has changed in the meantime.
   */
  async #changeExpiry(
    table: string,
    hit: DocumentHit,
    { expires, signal }: KvOptions & { readonly expires: number | undefined },
  ): Promise<number | undefined> {
    const { value, revision } = this.#documents.entryOf(table, hit);
    const document = documentOf(value, { key: hit._id, expires, revision });
    return await this.#writeDocument({ table, id: hit._id, document, version: hit }, { signal }) && revision;
  }

  async #findEntries(query: DbQuery, options: KvOptions): Promise<KvEntry[]> {
    const { table, limit, bytes = Infinity } = query;
    const foundEntries: KvEntry[] = [];
    for (let { after } = query;;) {
      const startPosition = after && { ...after, key: after.key.slice(tablePrefixOf(table).length) };
      const size = this.#pageSizes.next(table, limit - foundEntries.length);
      const searchBody = { ...searchOf({ ...query, after: startPosition }, this.#now()), size };
      const page = (await this.#documents.search(table, searchBody, options)).map((hit) =>
        this.#documents.entryOf(table, hit)
      );
      this.#pageSizes.recordPage(table, page);
      foundEntries.push(...page);
      if (page.length < size || foundEntries.length >= limit || valueBytesOf(foundEntries) >= bytes) {
        return foundEntries;
      }
      options.progressed?.();
      after = cursorPositionOf(page.at(-1)!, query);
    }
  }

  async *#entries(prefix: string, options: KvListOptions = {}): AsyncGenerator<KvDumped, void> {
    const tables = await tablesForPrefix(prefix, async () => {
      // Include closed indexes, so that reading one fails. Otherwise, a backup would silently omit its table.
      const mappings = await this.#indexes.mappings(
        `/${this.#options.prefix}.*/_mapping?expand_wildcards=open,closed`,
      );
      return [...new Set(mappings?.flatMap(({ _meta }): string | never[] => _meta?.muon?.table ?? []))];
    });
    // Load the few keys that have no table, and yield each at its sorted position between the tables.
    const tablelessEntries = tables.includes("")
      ? await Array.fromAsync(this.#rows("", prefix, options))
      : [];
    for (const tablePrefix of tables.filter((table) => table !== "").map(tablePrefixOf).sort(byUtf8)) {
      while (tablelessEntries.length > 0 && byUtf8(tablelessEntries[0]!.key, tablePrefix) < 0) {
        yield tablelessEntries.shift()!;
      }
      yield* this.#rows(tablePrefix.slice(0, -1), prefix, options);
    }
    yield* tablelessEntries;
  }

  async *#rows(
    table: string,
    fullPrefix: string,
    { after = "", signal, progressed }: KvListOptions,
  ): AsyncGenerator<KvDumped, void> {
    const tablePrefix = tablePrefixOf(table);
    if (!after.startsWith(tablePrefix) && byUtf8(after, tablePrefix) > 0) return;
    if (!await this.#indexes.prepare({ table, where: [] }, signal)) return;
    const prefix = fullPrefix.slice(tablePrefix.length);
    for (let key = after.startsWith(tablePrefix) ? after.slice(tablePrefix.length) : "";;) {
      const now = this.#now();
      const searchBody = searchOf({ where: [], after: { key, value: null }, prefix }, now);
      const size = this.#pageSizes.next(table);
      const hits = await this.#documents.search(table, { ...searchBody, size }, { signal, progressed });
      const page = hits.map((hit) => ({
        ...this.#documents.entryOf(table, hit),
        expires: hit._source.muon?.expires,
      }));
      this.#pageSizes.recordPage(table, page);
      for (const { expires, ...entry } of page) {
        yield { ...entry, ttl: expires && Math.max(1, expires - this.#now()) };
      }
      if (hits.length < size) return;
      key = hits.at(-1)!._id;
    }
  }
}

export default definePlugin({
  kind: "db",
  name: "elasticsearch",
  namespaces: true,
  async create({ address, namespace, system, tls, log }) {
    const parsedAddress = parseElasticAddress(address ?? "");
    return new ElasticDb(await ElasticClient.open(parsedAddress, { system, tls }), {
      prefix: nameIn(namespace, parsedAddress.path || "muon"),
      refreshesBeforeSearch: parsedAddress.options.get("refresh") !== "false",
      system,
      log,
    });
  },
});
