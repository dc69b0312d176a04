/**
 * Reads and searches the documents of tables.
 *
 * @module
 */

import type { KvEntry, KvOptions } from "../../../os/store/kv.ts";
import type { DocumentVersion, ElasticClient } from "./client.ts";
import { aliasOf, type Document, revisionOf, valueOf } from "./format.ts";
import { type RowLocation, tablePrefixOf } from "../../../os/store/driver.ts";

/** The path of the search API, with the option that makes a search fail if a shard does not respond. */
export const SEARCH_ACTION = "_search?allow_partial_search_results=false";

/** A document that was read. */
export interface DocumentHit extends DocumentVersion {
  /** The document's key within its table. */
  readonly _id: string;
  /** The document's content. */
  readonly _source: Document;
}

/** A write of one document. */
export interface DocumentWrite extends RowLocation {
  /** The new content, or `null` to delete the document. */
  readonly document: Document | null;
  /**
   * The version that the stored document must have. `null` requires that it does not exist, and `undefined` sets no
   * condition.
   */
  readonly version: DocumentVersion | null | undefined;
}

/** Reads and searches the documents of all tables of a store. */
export class Documents {
  readonly #client: ElasticClient;
  readonly #prefix: string;

  /** @param prefix The prefix of the names of all aliases. */
  constructor(client: ElasticClient, prefix: string) {
    this.#client = client;
    this.#prefix = prefix;
  }

  /** Returns the URL path of an API, such as `_mget`, for the index of a table. */
  path(table: string, action: string): string {
    return `/${aliasOf(this.#prefix, table)}/${action}`;
  }

  /** Returns the entry that a document holds. */
  entryOf(table: string, hit: DocumentHit): KvEntry {
    const { revision, expires } = hit._source.muon ?? {};
    const key = tablePrefixOf(table) + hit._id;
    return { key, value: valueOf(hit._source), revision: revision ?? this.revisionOf(hit, expires) };
  }

  /** Returns the revision of a document with this version. */
  revisionOf(version: DocumentVersion, expires: number | undefined): number {
    const revision = revisionOf(version, expires);
    if (revision !== undefined) return revision;
    throw this.#client.error(
      "refused",
      "a shard has used up its revisions. Reindex the table, and move its alias",
    );
  }

  /** Reads one document. Unlike a search, this sees all confirmed writes. */
  async read(
    { table, id }: RowLocation,
    { signal, progressed }: KvOptions = {},
  ): Promise<DocumentHit | undefined> {
    const request = {
      method: "POST",
      path: this.path(table, "_mget"),
      body: { ids: [id] },
      signal,
      progressed,
    };
    const response = await this.#client.ask<{ docs?: (DocumentHit & { found: boolean })[] }>(request);
    const hit = response?.docs?.[0];
    if (response !== undefined && hit === undefined) throw this.#client.unexpectedResponseError();
    return hit?.found ? hit : undefined;
  }

  /** Returns the lines of a bulk request for a write. */
  linesOf({ table, id, document, version }: DocumentWrite): object[] {
    const versionCondition = version &&
      { if_seq_no: version._seq_no, if_primary_term: version._primary_term };
    const bulkActionTarget = { _index: aliasOf(this.#prefix, table), _id: id, ...versionCondition };
    return document
      ? [{ [version === null ? "create" : "index"]: bulkActionTarget }, document]
      : [{ delete: bulkActionTarget }];
  }

  /** Returns the documents that a search finds. */
  async search(
    table: string,
    search: object,
    { signal, progressed }: KvOptions,
  ): Promise<readonly DocumentHit[]> {
    const body = { ...search, seq_no_primary_term: true, track_total_hits: false };
    const request = { method: "POST", path: this.path(table, SEARCH_ACTION), body, signal, progressed };
    return (await this.#client.ask<{ hits: { hits: DocumentHit[] } }>(request))?.hits.hits ?? [];
  }

  /** Makes all writes to a table visible to searches. */
  refresh(table: string, signal: AbortSignal | undefined): Promise<unknown> {
    return this.#client.ask({ method: "POST", path: this.path(table, "_refresh"), signal });
  }
}
