/**
 * Creates the index of each table, and indexes the documents that a query would miss.
 *
 * @module
 */

import { checkFormat } from "../../../runtime/model/stored_format.ts";
import type { System } from "../../../runtime/system/platform.ts";
import { untilAborted } from "../../../runtime/util/async.ts";
import { PAGE } from "../../../os/store/ranges.ts";
import { checkQuery } from "../../../os/store/query_abilities.ts";
import type { Db, DbFilter, DbQuery } from "../../../os/store/db.ts";
import type { ElasticClient } from "./client.ts";
import { aliasOf, documentOf, fieldMapping, mappingOf, unindexed } from "./format.ts";
import { Declared, SharedWork } from "../../../os/store/drivers/rows.ts";
import type { Documents, Hit } from "./documents.ts";

/** Most documents that are indexed at a time, and about the most bytes of their values in one request. */
const BULK = { documents: 2_048, bytes: 2 ** 22 } as const;
/** How long a query waits for that before it says so, in ms: less than a table waits for the store. */
const INDEXING = 3_500;
/** How long queries rely on a check of their table, in ms. */
const CHECKED = 1_000;

interface Mapping {
  readonly _meta?: { readonly muon?: { readonly format: number; readonly table: string } };
  readonly properties?: Readonly<Record<string, Mapping | undefined>>;
}

/** Options of {@link Indexes}. */
export interface IndexesOptions {
  /** The store, for errors about queries. */
  readonly db: Db;
  /** What the names of all aliases begin with. */
  readonly prefix: string;
  /** Whether a search first makes all writes visible. */
  readonly refreshes: boolean;
  /** Times the checks of tables. */
  readonly system: Pick<System, "clock">;
  /** Aborted when the store closes. */
  readonly closing: AbortSignal;
}

/** Gets tables ready for writes and queries. */
export class Indexes {
  readonly #client: ElasticClient;
  readonly #documents: Documents;
  readonly #options: IndexesOptions;
  readonly #creating = new SharedWork<unknown>();
  readonly #checking = new SharedWork<readonly string[] | undefined>();
  /** By table: the fields whose index was complete, and when. */
  readonly #checked = new Map<string, { readonly fields: readonly string[]; readonly at: number }>();
  readonly #declared = new Declared();
  /** The tables whose check has found documents to write again. */
  readonly #behind = new Set<string>();

  constructor(client: ElasticClient, documents: Documents, options: IndexesOptions) {
    this.#client = client;
    this.#documents = documents;
    this.#options = options;
  }

  /** Makes a field of a table searchable. */
  async add(table: string, field: string): Promise<void> {
    if (this.#recentFields(table)?.includes(field)) return this.#declared.add(table, field);
    const fields = await this.#fieldsOf(table);
    if (fields === undefined) await this.create(table);
    if (!fields?.includes(field)) await this.#map(table, [field]);
    this.#declared.add(table, field);
    // A check that is under way may have read the mapping before the change.
    if (!(await this.#checkSoon(table))?.includes(field)) await this.#checkSoon(table);
  }

  /** Creates the index of a table, and its alias. */
  create(table: string): Promise<unknown> {
    const alias = aliasOf(this.#options.prefix, table);
    const body = { aliases: { [alias]: {} }, mappings: mappingOf(table, this.#declared.of(table)) };
    return this.#creating.run(table, () => this.#client.ask({ method: "PUT", path: `/${alias}@1`, body }));
  }

  /** Runs the search for a query. Returns `undefined` if its table does not exist. */
  async query<T>(query: DbFilter, search: () => Promise<T>, signal?: AbortSignal): Promise<T | undefined> {
    const attempt = async () => await this.prepare(query, signal) ? await search() : undefined;
    return await attempt().catch((error) => {
      // The index was deleted since its check, and created again by a writer that knows fewer fields.
      if (!/No mapping found/.test(error?.message)) throw error;
      this.#checked.delete(query.table);
      return attempt();
    });
  }

  /** Gets a table ready for a query. Returns whether it exists. */
  async prepare(
    query: DbFilter & Pick<DbQuery, "order">,
    signal: AbortSignal | undefined,
  ): Promise<boolean> {
    const { table, where, order } = query;
    let fields = this.#recentFields(table);
    if (
      fields === undefined ||
      [...where, ...order ? [order] : []].some(({ field }) => !fields!.includes(field))
    ) {
      fields = await untilAborted(this.#checkSoon(table), signal);
    }
    checkQuery(this.#options.db, query, (field) => (fields ?? this.#declared.of(table)).includes(field));
    if (fields !== undefined && this.#options.refreshes) await this.#documents.refresh(table, signal);
    return fields !== undefined;
  }

  /** Returns the mappings at a path, or `undefined` if there is no such index. */
  async mappings(path: string): Promise<Mapping[] | undefined> {
    const indexes = await this.#client.ask<Record<string, { mappings: Mapping }>>({ path });
    return indexes && Object.values(indexes).map((one) => one?.mappings);
  }

  #map(table: string, fields: readonly string[]): Promise<unknown> {
    return this.#client.ask({
      method: "PUT",
      path: this.#documents.path(table, "_mapping"),
      body: fieldMapping(fields),
    });
  }

  #recentFields(table: string): readonly string[] | undefined {
    const { fields, at = -Infinity } = this.#checked.get(table) ?? {};
    return this.#options.system.clock.now() - at < CHECKED ? fields : undefined;
  }

  /** Waits for a check, but says why if that takes long. */
  #checkSoon(table: string): Promise<readonly string[] | undefined> {
    const late = new AbortController();
    const timer = this.#options.system.clock.after(INDEXING, () => {
      if (!this.#behind.has(table)) return;
      const rows = `rows of ${table} that another program has written, or that are older than an index`;
      late.abort(this.#client.error("unreachable", `muon still indexes ${rows}. Try again later`));
    });
    return untilAborted(this.#check(table), late.signal).finally(() => timer.cancel());
  }

  /**
   * Writes the documents again that a search would miss. It goes on if the caller stops waiting.
   *
   * @returns The fields with an index, or `undefined` if the table does not exist.
   */
  #check(table: string): Promise<readonly string[] | undefined> {
    return this.#checking.run(table, async () => {
      this.#behind.delete(table);
      for (let size = PAGE;;) {
        const signal = AbortSignal.any([this.#options.closing]);
        const fields = await this.#fieldsOf(table);
        if (fields === undefined) return undefined;
        const lost = this.#declared.of(table).filter((field) => !fields.includes(field));
        if (lost.length > 0) await this.#map(table, lost);
        fields.push(...lost);
        if (this.#behind.has(table) || this.#options.refreshes) await this.#documents.refresh(table, signal);
        const hits = await this.#documents.search(table, { query: unindexed(fields), size }, { signal });
        if (hits.length === 0) {
          this.#checked.set(table, { fields, at: this.#options.system.clock.now() });
          return fields;
        }
        this.#behind.add(table);
        const bytes = await this.#rewriteAll(table, hits);
        size = bytes / hits.length * BULK.documents < BULK.bytes ? BULK.documents : PAGE;
      }
    });
  }

  /** Writes the documents again that have not changed, and keeps their revisions. Returns the bytes of their values. */
  async #rewriteAll(table: string, hits: readonly Hit[]): Promise<number> {
    const lines: object[] = [];
    let [bytes, sent] = [0, 0];
    for (const hit of hits) {
      const { value, revision } = this.#documents.entryOf(table, hit);
      const document = documentOf(value, { key: hit._id, expires: hit._source.muon?.expires, revision });
      lines.push(...this.#documents.linesOf({ table, id: hit._id, document, version: hit }));
      if ((bytes += value.length) - sent < BULK.bytes && hit !== hits.at(-1)) continue;
      await this.#client.write(lines.splice(0));
      sent = bytes;
    }
    return bytes;
  }

  async #fieldsOf(table: string): Promise<string[] | undefined> {
    const mappings = await this.mappings(this.#documents.path(table, "_mapping"));
    if (mappings === undefined) return undefined;
    const [mapping] = mappings;
    if (mapping === undefined) throw this.#client.stranger();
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
