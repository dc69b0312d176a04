/**
 * Creates the index of each table, and indexes the documents that a query would miss.
 *
 * @module
 */

import { checkFormat } from "../../../runtime/base/model/stored_format.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import { checkStoreSupportsQuery, LIST_PAGE_ENTRIES } from "../../../os/store/search.ts";
import type { Db, DbFilter, DbQuery } from "../../../os/store/db.ts";
import type { ElasticClient } from "./client.ts";
import { aliasOf, documentOf, fieldMapping, mappingOf, unindexedDocumentsQuery } from "./format.ts";
import { DeclaredIndexFields, SingleFlight } from "../../../os/store/driver.ts";
import type { DocumentHit, Documents } from "./documents.ts";

/**
 * The limits of reindexing: the maximum number of documents in one batch, and the approximate maximum size of their
 * values in one request, in bytes.
 */
const REINDEX_BATCH = { documents: 2_048, bytes: 2 ** 22 } as const;
/**
 * How long a query waits for reindexing before it fails with an error that explains the delay, in ms. This is shorter
 * than the time for which a table waits for the store.
 */
const REINDEX_WAIT = 3_500;
/** How long queries trust the last check that their table is fully indexed, in ms. */
const CHECK_TTL = 1_000;

interface IndexMapping {
  readonly _meta?: { readonly muon?: { readonly format: number; readonly table: string } };
  readonly properties?: Readonly<Record<string, IndexMapping | undefined>>;
}

/** Options of {@link Indexes}. */
export interface IndexesOptions {
  /** The store, which errors about invalid queries refer to. */
  readonly db: Db;
  /** The prefix of the names of all aliases. */
  readonly prefix: string;
  /** Whether each search first refreshes the index, so that it sees all writes. */
  readonly refreshesBeforeSearch: boolean;
  /** Provides the clock that times the checks of tables. */
  readonly system: Pick<System, "clock">;
  /** Aborted when the store closes. */
  readonly closing: AbortSignal;
}

/** Gets tables ready for writes and queries. */
export class Indexes {
  readonly #client: ElasticClient;
  readonly #documents: Documents;
  readonly #options: IndexesOptions;
  readonly #indexCreations = new SingleFlight<unknown>();
  readonly #runningChecks = new SingleFlight<readonly string[] | undefined>();
  /** The last completed check of each table: the fields that were fully indexed, and the time of the check. */
  readonly #lastChecks = new Map<string, { readonly fields: readonly string[]; readonly at: number }>();
  readonly #declaredIndexes = new DeclaredIndexFields();
  /** The tables whose latest check has found documents that must be reindexed. */
  readonly #tablesToReindex = new Set<string>();

  constructor(client: ElasticClient, documents: Documents, options: IndexesOptions) {
    this.#client = client;
    this.#documents = documents;
    this.#options = options;
  }

  /** Makes a field of a table searchable. */
  async add(table: string, field: string): Promise<void> {
    if (this.#recentlyCheckedFields(table)?.includes(field)) return this.#declaredIndexes.add(table, field);
    const fields = await this.#fieldsOf(table);
    if (fields === undefined) await this.create(table);
    if (!fields?.includes(field)) await this.#addToMapping(table, [field]);
    this.#declaredIndexes.add(table, field);
    // Check a second time if the field is missing: a check that was already running may have read the mapping before
    // the change.
    if (!(await this.#checkWithTimeout(table))?.includes(field)) await this.#checkWithTimeout(table);
  }

  /** Creates the index of a table, and its alias. */
  create(table: string): Promise<unknown> {
    const alias = aliasOf(this.#options.prefix, table);
    const body = { aliases: { [alias]: {} }, mappings: mappingOf(table, this.#declaredIndexes.of(table)) };
    return this.#indexCreations.run(
      table,
      () => this.#client.ask({ method: "PUT", path: `/${alias}@1`, body }),
    );
  }

  /** Prepares the table, and then runs the search for a query. Returns `undefined` if the table does not exist. */
  async query<T>(query: DbFilter, search: () => Promise<T>, signal?: AbortSignal): Promise<T | undefined> {
    const trySearch = async () => await this.prepare(query, signal) ? await search() : undefined;
    return await trySearch().catch((error) => {
      // If a mapping is missing, check the table again and retry. The index was deleted since the last check, and
      // recreated by a writer that knows fewer fields.
      if (!/No mapping found/.test(error?.message)) throw error;
      this.#lastChecks.delete(query.table);
      return trySearch();
    });
  }

  /** Prepares a table for a query. Returns whether the table exists. */
  async prepare(
    query: DbFilter & Pick<DbQuery, "order">,
    signal: AbortSignal | undefined,
  ): Promise<boolean> {
    const { table, where, order } = query;
    let fields = this.#recentlyCheckedFields(table);
    if (
      fields === undefined ||
      [...where, ...order ? [order] : []].some(({ field }) => !fields!.includes(field))
    ) {
      fields = await untilAborted(this.#checkWithTimeout(table), signal);
    }
    checkStoreSupportsQuery(
      this.#options.db,
      query,
      (field) => (fields ?? this.#declaredIndexes.of(table)).includes(field),
    );
    if (fields !== undefined && this.#options.refreshesBeforeSearch) {
      await this.#documents.refresh(table, signal);
    }
    return fields !== undefined;
  }

  /** Returns the mappings at a path, or `undefined` if there is no such index. */
  async mappings(path: string): Promise<IndexMapping[] | undefined> {
    const mappingsByIndex = await this.#client.ask<Record<string, { mappings: IndexMapping }>>({ path });
    return mappingsByIndex && Object.values(mappingsByIndex).map((index) => index?.mappings);
  }

  #addToMapping(table: string, fields: readonly string[]): Promise<unknown> {
    return this.#client.ask({
      method: "PUT",
      path: this.#documents.path(table, "_mapping"),
      body: fieldMapping(fields),
    });
  }

  #recentlyCheckedFields(table: string): readonly string[] | undefined {
    const { fields, at = -Infinity } = this.#lastChecks.get(table) ?? {};
    return this.#options.system.clock.now() - at < CHECK_TTL ? fields : undefined;
  }

  /** Waits for a check of the table. If reindexing takes long, rejects with an error that explains the delay. */
  #checkWithTimeout(table: string): Promise<readonly string[] | undefined> {
    const timeout = new AbortController();
    const timer = this.#options.system.clock.after(REINDEX_WAIT, () => {
      if (!this.#tablesToReindex.has(table)) return;
      const rowsDescription =
        `rows of ${table} that another program has written, or that are older than an index`;
      timeout.abort(
        this.#client.error("unreachable", `muon still indexes ${rowsDescription}. Try again later`),
      );
    });
    return untilAborted(this.#checkAndReindex(table), timeout.signal).finally(() => timer.cancel());
  }

  /**
   * Reindexes the documents of a table that a search would miss, by writing them again. Continues even if the caller
   * stops waiting.
   *
   * @returns The fields with an index, or `undefined` if the table does not exist.
   */
  #checkAndReindex(table: string): Promise<readonly string[] | undefined> {
    return this.#runningChecks.run(table, async () => {
      this.#tablesToReindex.delete(table);
      for (let size = LIST_PAGE_ENTRIES;;) {
        const signal = AbortSignal.any([this.#options.closing]);
        const fields = await this.#fieldsOf(table);
        if (fields === undefined) return undefined;
        const unmappedFields = this.#declaredIndexes.of(table).filter((field) => !fields.includes(field));
        if (unmappedFields.length > 0) await this.#addToMapping(table, unmappedFields);
        fields.push(...unmappedFields);
        if (this.#tablesToReindex.has(table) || this.#options.refreshesBeforeSearch) {
          await this.#documents.refresh(table, signal);
        }
        const hits = await this.#documents.search(table, { query: unindexedDocumentsQuery(fields), size }, {
          signal,
        });
        if (hits.length === 0) {
          this.#lastChecks.set(table, { fields, at: this.#options.system.clock.now() });
          return fields;
        }
        this.#tablesToReindex.add(table);
        const bytes = await this.#rewriteDocuments(table, hits);
        size = bytes / hits.length * REINDEX_BATCH.documents < REINDEX_BATCH.bytes
          ? REINDEX_BATCH.documents
          : LIST_PAGE_ENTRIES;
      }
    });
  }

  /**
   * Writes the documents again with their current revisions, except those that have changed since they were read.
   * Returns the total size of their values, in bytes.
   */
  async #rewriteDocuments(table: string, hits: readonly DocumentHit[]): Promise<number> {
    const bulkLines: object[] = [];
    let [bytes, sentBytes] = [0, 0];
    for (const hit of hits) {
      const { value, revision } = this.#documents.entryOf(table, hit);
      const document = documentOf(value, { key: hit._id, expires: hit._source.muon?.expires, revision });
      bulkLines.push(...this.#documents.linesOf({ table, id: hit._id, document, version: hit }));
      if ((bytes += value.length) - sentBytes < REINDEX_BATCH.bytes && hit !== hits.at(-1)) continue;
      await this.#client.write(bulkLines.splice(0));
      sentBytes = bytes;
    }
    return bytes;
  }

  async #fieldsOf(table: string): Promise<string[] | undefined> {
    const mappings = await this.mappings(this.#documents.path(table, "_mapping"));
    if (mappings === undefined) return undefined;
    const [mapping] = mappings;
    if (mapping === undefined) throw this.#client.unexpectedResponseError();
    const alias = aliasOf(this.#options.prefix, table);
    if (mapping._meta?.muon === undefined) {
      throw this.#client.error(
        "refused",
        `the index ${alias} is not muon's. Choose another prefix in the address`,
      );
    }
    checkFormat(`the index ${alias}`, String(mapping._meta.muon.format));
    return Object.keys(mapping.properties?.muon?.properties?.text?.properties ?? {});
  }
}
