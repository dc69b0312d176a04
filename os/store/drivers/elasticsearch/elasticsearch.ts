/**
 * The store `elasticsearch`, also for OpenSearch: one index for each table, behind an alias.
 *
 * @module
 */

import { checkFormat } from "../../../../runtime/model/stored_format.ts";
import { definePlugin } from "../../../../runtime/plugin/plugin.ts";
import type { Timer } from "../../../../runtime/system/clock.ts";
import type { Logger } from "../../../../runtime/system/log.ts";
import { nameIn } from "../../../../runtime/system/namespace.ts";
import type { System } from "../../../../runtime/system/platform.ts";
import { untilAborted } from "../../../../runtime/util/async.ts";
import { refused } from "../../abilities.ts";
import {
  byUtf8,
  type KvDumped,
  type KvEntry,
  type KvListOptions,
  type KvOptions,
  type KvStep,
} from "../../kv.ts";
import { positionOf } from "../../query.ts";
import { bytesIn, PAGE, PageSizes } from "../../ranges.ts";
import { checkQuery } from "../../query_abilities.ts";
import type { Db, DbAbilities, DbFilter, DbQuery } from "../../db.ts";
import { ElasticClient, parseElasticAddress, type Version } from "./client.ts";
import {
  aliasOf,
  type Document,
  documentOf,
  expired,
  fieldMapping,
  mappingOf,
  revisionOf,
  searchOf,
  unindexed,
  valueOf,
  versionOf,
} from "./format.ts";
import { Declared, onlyStep, type Place, placeOf, prefixOf, SharedWork, tablesWith } from "../rows.ts";

/** Most documents that are indexed at a time, and about the most bytes of their values in one request. */
const BULK = { documents: 2_048, bytes: 2 ** 22 } as const;
/** How long a query waits for that before it says so, in ms: less than a table waits for the store. */
const INDEXING = 3_500;
/** How long queries rely on a check of their table, in ms. */
const CHECKED = 1_000;
/** Time between two deletions of a table's expired rows, in ms. */
const SWEEP = 60_000;
const SEARCH = "_search?allow_partial_search_results=false";

interface Hit extends Version {
  readonly _id: string;
  readonly _source: Document;
}

interface Mapping {
  readonly _meta?: { readonly muon?: { readonly format: number; readonly table: string } };
  readonly properties?: Readonly<Record<string, Mapping | undefined>>;
}

/** A write of one document. */
interface Write extends Place {
  /** `null` deletes it. */
  readonly document: Document | null;
  /** The version that it must have; `null`: it must not exist. */
  readonly version: Version | null | undefined;
}

interface Options {
  /** What the names of all aliases begin with. */
  readonly prefix: string;
  /** Whether a search first makes all writes visible. */
  readonly refreshes: boolean;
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
  readonly #options: Options;
  readonly #creating = new SharedWork<unknown>();
  readonly #checking = new SharedWork<readonly string[] | undefined>();
  /** By table: the fields whose index was complete, and when. */
  readonly #checked = new Map<string, { readonly fields: readonly string[]; readonly at: number }>();
  readonly #pageSizes = new PageSizes();
  readonly #declared = new Declared();
  /** The tables whose check has found documents to write again. */
  readonly #behind = new Set<string>();
  readonly #sweeps = new Map<string, Timer>();
  readonly #closing = new AbortController();

  constructor(client: ElasticClient, options: Options) {
    this.#client = client;
    this.#options = options;
  }

  async get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    const place = placeOf(key);
    const hit = this.#alive(await this.#read(place, options));
    return hit && this.#entryOf(place.table, hit);
  }

  async commit(
    steps: readonly KvStep[],
    { signal, progressed }: KvOptions = {},
  ): Promise<number | undefined> {
    const step = onlyStep(this.name, steps);
    if (step === undefined) return 0;
    const { value, revision, ttl, keepTtl } = step;
    const place = placeOf(step.key);
    const { clock, random } = this.#options.system;
    const until = ttl === undefined ? undefined : Math.ceil(clock.wall() + ttl);
    if (ttl !== undefined) this.#sweepLater(place.table);
    const write = Math.floor(random.next() * Number.MAX_SAFE_INTEGER);
    const change = async (version: Write["version"], expires: number | undefined) => {
      const document = value ? documentOf(value, { key: place.id, expires, write }) : null;
      const written = await this.#write({ ...place, document, version }, { signal, progressed });
      return written && (value ? this.#revisionOf(written, expires) : 0);
    };

    // Most writes need no read.
    const expected = revision === 0 && value ? null : revision ? versionOf(revision) : undefined;
    if (value !== undefined && !keepTtl && (revision === undefined || expected !== undefined)) {
      const result = await change(expected, until);
      if (result !== undefined) return result;
    }
    for (;;) {
      const found = await this.#read(place, { signal, progressed });
      const notes = found?._source.muon;
      // After a failover, the cluster repeats a write, which then conflicts with itself.
      if (notes?.write === write) return this.#entryOf(place.table, found!).revision;
      const old = this.#alive(found);
      const current = old === undefined ? 0 : this.#entryOf(place.table, old).revision;
      if (revision !== undefined && revision !== current) return undefined;
      if (!value && old === undefined || value === undefined && ttl === undefined) return current;
      const result = value === undefined
        ? await this.#rewrite(place.table, old!, { expires: until, signal })
        : await change(found ?? null, keepTtl && old ? notes?.expires : until);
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
    return refused(this.name, "watch");
  }

  async find(query: DbQuery, options: KvOptions = {}): Promise<KvEntry[]> {
    return await this.#query(query, () => this.#find(query, options), options.signal) ?? [];
  }

  async count(filter: DbFilter, { signal }: KvOptions = {}): Promise<number> {
    const count = () => {
      const body = { ...searchOf({ where: filter.where }, this.#now()), size: 0, track_total_hits: true };
      const request = { method: "POST", path: this.#path(filter.table, SEARCH), body, signal };
      return this.#client.ask<{ hits: { total: { value: number } } }>(request);
    };
    return (await this.#query(filter, count, signal))?.hits.total.value ?? 0;
  }

  async index(table: string, field: string): Promise<void> {
    if (this.#recentFields(table)?.includes(field)) return this.#declared.add(table, field);
    const fields = await this.#fieldsOf(table);
    if (fields === undefined) await this.#create(table);
    if (!fields?.includes(field)) await this.#map(table, [field]);
    this.#declared.add(table, field);
    // A check that is under way may have read the mapping before the change.
    if (!(await this.#checkSoon(table))?.includes(field)) await this.#checkSoon(table);
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#closing.abort(this.#client.error("unreachable", "the store is closed"));
    for (const timer of this.#sweeps.values()) timer.cancel();
    return Promise.resolve();
  }

  #now(): number {
    return this.#options.system.clock.wall();
  }

  #path(table: string, action: string): string {
    return `/${aliasOf(this.#options.prefix, table)}/${action}`;
  }

  #alive(hit: Hit | undefined): Hit | undefined {
    return (hit?._source.muon?.expires ?? Infinity) > this.#now() ? hit : undefined;
  }

  #entryOf(table: string, hit: Hit): KvEntry {
    const { revision, expires } = hit._source.muon ?? {};
    const key = prefixOf(table) + hit._id;
    return { key, value: valueOf(hit._source), revision: revision ?? this.#revisionOf(hit, expires) };
  }

  #revisionOf(version: Version, expires: number | undefined): number {
    const revision = revisionOf(version, expires);
    if (revision !== undefined) return revision;
    throw this.#client.error(
      "refused",
      "a shard has used up its revisions. Reindex the table, and move its alias",
    );
  }

  /** Unlike a search, it sees all confirmed writes. */
  async #read({ table, id }: Place, { signal, progressed }: KvOptions = {}): Promise<Hit | undefined> {
    const request = {
      method: "POST",
      path: this.#path(table, "_mget"),
      body: { ids: [id] },
      signal,
      progressed,
    };
    const response = await this.#client.ask<{ docs?: (Hit & { found: boolean })[] }>(request);
    const hit = response?.docs?.[0];
    if (response !== undefined && hit === undefined) throw this.#client.stranger();
    return hit?.found ? hit : undefined;
  }

  /** Returns `undefined` if the document has another version. */
  async #write(write: Write, options: KvOptions): Promise<Version | undefined> {
    const { table, document, version } = write;
    const alias = aliasOf(this.#options.prefix, table);
    const lines = this.#linesOf(write);
    let [result] = await this.#client.write(lines, options);
    if (result === "no index") {
      if (document === null || version) return undefined;
      await untilAborted(this.#create(table), options.signal);
      [result] = await this.#client.write(lines, options);
    }
    if (result === "no index") {
      throw this.#client.error("refused", `the index ${alias}@1 lacks its alias ${alias}`);
    }
    return result === "conflict" ? undefined : result;
  }

  #linesOf({ table, id, document, version }: Write): object[] {
    const condition = version && { if_seq_no: version._seq_no, if_primary_term: version._primary_term };
    const target = { _index: aliasOf(this.#options.prefix, table), _id: id, ...condition };
    return document ? [{ [version === null ? "create" : "index"]: target }, document] : [{ delete: target }];
  }

  /** Writes the documents again that have not changed, and keeps their revisions. Returns the bytes of their values. */
  async #rewriteAll(table: string, hits: readonly Hit[]): Promise<number> {
    const lines: object[] = [];
    let [bytes, sent] = [0, 0];
    for (const hit of hits) {
      const { value, revision } = this.#entryOf(table, hit);
      const document = documentOf(value, { key: hit._id, expires: hit._source.muon?.expires, revision });
      lines.push(...this.#linesOf({ table, id: hit._id, document, version: hit }));
      if ((bytes += value.length) - sent < BULK.bytes && hit !== hits.at(-1)) continue;
      await this.#client.write(lines.splice(0));
      sent = bytes;
    }
    return bytes;
  }

  /** Writes a document again, and keeps its revision. Returns that, or `undefined` if the document has changed. */
  async #rewrite(
    table: string,
    hit: Hit,
    { expires, signal }: KvOptions & { readonly expires: number | undefined },
  ): Promise<number | undefined> {
    const { value, revision } = this.#entryOf(table, hit);
    const document = documentOf(value, { key: hit._id, expires, revision });
    return await this.#write({ table, id: hit._id, document, version: hit }, { signal }) && revision;
  }

  #create(table: string): Promise<unknown> {
    const alias = aliasOf(this.#options.prefix, table);
    const body = { aliases: { [alias]: {} }, mappings: mappingOf(table, this.#declared.of(table)) };
    return this.#creating.run(table, () => this.#client.ask({ method: "PUT", path: `/${alias}@1`, body }));
  }

  #map(table: string, fields: readonly string[]): Promise<unknown> {
    return this.#client.ask({
      method: "PUT",
      path: this.#path(table, "_mapping"),
      body: fieldMapping(fields),
    });
  }

  /** Runs the search for a query. Returns `undefined` if its table does not exist. */
  async #query<T>(query: DbFilter, search: () => Promise<T>, signal?: AbortSignal): Promise<T | undefined> {
    const attempt = async () => await this.#prepare(query, signal) ? await search() : undefined;
    return await attempt().catch((error) => {
      // The index was deleted since its check, and created again by a writer that knows fewer fields.
      if (!/No mapping found/.test(error?.message)) throw error;
      this.#checked.delete(query.table);
      return attempt();
    });
  }

  async #find(query: DbQuery, options: KvOptions): Promise<KvEntry[]> {
    const { table, limit, bytes = Infinity } = query;
    const found: KvEntry[] = [];
    for (let { after } = query;;) {
      const position = after && { ...after, key: after.key.slice(prefixOf(table).length) };
      const size = this.#pageSizes.next(table, limit - found.length);
      const search = { ...searchOf({ ...query, after: position }, this.#now()), size };
      const page = (await this.#search(table, search, options)).map((hit) => this.#entryOf(table, hit));
      this.#pageSizes.note(table, page);
      found.push(...page);
      if (page.length < size || found.length >= limit || bytesIn(found) >= bytes) return found;
      options.progressed?.();
      after = positionOf(page.at(-1)!, query);
    }
  }

  async #search(table: string, search: object, { signal, progressed }: KvOptions): Promise<readonly Hit[]> {
    const body = { ...search, seq_no_primary_term: true, track_total_hits: false };
    const request = { method: "POST", path: this.#path(table, SEARCH), body, signal, progressed };
    return (await this.#client.ask<{ hits: { hits: Hit[] } }>(request))?.hits.hits ?? [];
  }

  #refresh(table: string, signal: AbortSignal | undefined): Promise<unknown> {
    return this.#client.ask({ method: "POST", path: this.#path(table, "_refresh"), signal });
  }

  /** Gets a table ready for a query. Returns whether it exists. */
  async #prepare(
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
    checkQuery(this, query, (field) => (fields ?? this.#declared.of(table)).includes(field));
    if (fields !== undefined && this.#options.refreshes) await this.#refresh(table, signal);
    return fields !== undefined;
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
        const signal = AbortSignal.any([this.#closing.signal]);
        const fields = await this.#fieldsOf(table);
        if (fields === undefined) return undefined;
        const lost = this.#declared.of(table).filter((field) => !fields.includes(field));
        if (lost.length > 0) await this.#map(table, lost);
        fields.push(...lost);
        if (this.#behind.has(table) || this.#options.refreshes) await this.#refresh(table, signal);
        const hits = await this.#search(table, { query: unindexed(fields), size }, { signal });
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

  async #fieldsOf(table: string): Promise<string[] | undefined> {
    const mappings = await this.#mappings(this.#path(table, "_mapping"));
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

  async #mappings(path: string): Promise<Mapping[] | undefined> {
    const indexes = await this.#client.ask<Record<string, { mappings: Mapping }>>({ path });
    return indexes && Object.values(indexes).map((one) => one?.mappings);
  }

  async *#entries(prefix: string, options: KvListOptions = {}): AsyncGenerator<KvDumped, void> {
    const tables = await tablesWith(prefix, async () => {
      // With closed indexes: reading one fails, and a backup must not leave it out.
      const mappings = await this.#mappings(
        `/${this.#options.prefix}.*/_mapping?expand_wildcards=open,closed`,
      );
      return [...new Set(mappings?.flatMap(({ _meta }) => _meta?.muon?.table ?? []))];
    });
    // The few keys without a table belong between the tables.
    const loose = tables.includes("") ? await Array.fromAsync(this.#rows("", prefix, options)) : [];
    for (const start of tables.filter((table) => table !== "").map(prefixOf).sort(byUtf8)) {
      while (loose.length > 0 && byUtf8(loose[0]!.key, start) < 0) yield loose.shift()!;
      yield* this.#rows(start.slice(0, -1), prefix, options);
    }
    yield* loose;
  }

  async *#rows(
    table: string,
    whole: string,
    { after = "", signal, progressed }: KvListOptions,
  ): AsyncGenerator<KvDumped, void> {
    const start = prefixOf(table);
    if (!after.startsWith(start) && byUtf8(after, start) > 0) return;
    if (!await this.#prepare({ table, where: [] }, signal)) return;
    const prefix = whole.slice(start.length);
    for (let key = after.startsWith(start) ? after.slice(start.length) : "";;) {
      const now = this.#now();
      const search = searchOf({ where: [], after: { key, value: null }, prefix }, now);
      const size = this.#pageSizes.next(table);
      const hits = await this.#search(table, { ...search, size }, { signal, progressed });
      const page = hits.map((hit) => ({ ...this.#entryOf(table, hit), expires: hit._source.muon?.expires }));
      this.#pageSizes.note(table, page);
      for (const { expires, ...entry } of page) {
        yield { ...entry, ttl: expires && Math.max(1, expires - this.#now()) };
      }
      if (hits.length < size) return;
      key = hits.at(-1)!._id;
    }
  }

  #sweepLater(table: string): void {
    if (this.#sweeps.has(table) || this.#closing.signal.aborted) return;
    const { system: { clock }, log } = this.#options;
    const sweep = () =>
      this.#sweep(table).catch((error) => log.debug("expired rows were not deleted", { table, error }))
        .finally(() => this.#sweeps.delete(table) && this.#sweepLater(table));
    this.#sweeps.set(table, clock.after(SWEEP, sweep));
  }

  async #sweep(table: string): Promise<void> {
    for (;;) {
      const signal = AbortSignal.any([this.#closing.signal]);
      const hits = await this.#search(
        table,
        { query: expired(this.#now()), size: PAGE, _source: false },
        { signal },
      );
      const lines = hits.flatMap((hit) =>
        this.#linesOf({ table, id: hit._id, document: null, version: hit })
      );
      if (lines.length > 0) await this.#client.write(lines, { signal });
      if (hits.length < PAGE) return;
      await this.#refresh(table, signal);
    }
  }
}

export default definePlugin({
  kind: "db",
  name: "elasticsearch",
  namespaces: true,
  async create({ address, namespace, system, tls, log }) {
    const parsed = parseElasticAddress(address ?? "");
    return new ElasticDb(await ElasticClient.open(parsed, { system, tls }), {
      prefix: nameIn(namespace, parsed.path || "muon"),
      refreshes: parsed.options.get("refresh") !== "false",
      system,
      log,
    });
  },
});
