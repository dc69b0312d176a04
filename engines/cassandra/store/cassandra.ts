/**
 * The `cassandra` store. Each table of muon is a table in Cassandra, and each write is a lightweight transaction.
 *
 * @module
 */

import { bufferOf } from "../../shared/node_streams.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import { plainBytes, utf8 } from "../../../runtime/base/util/bytes.ts";
import { unsupportedIterable } from "../../../os/store/abilities.ts";
import {
  bucketOf,
  byUtf8,
  isUnavailable,
  type KvDumped,
  type KvEntry,
  type KvListOptions,
  type KvOptions,
  type KvStep,
  markExpiring,
  nextRevision,
  throwIfAborted,
} from "../../../os/store/kv.ts";
import {
  checkStoreSupportsQuery,
  LIST_PAGE_ENTRIES,
  matchesCondition,
  PageSizeEstimator,
  parseRow,
  takeUpToBytes,
  toDbValue,
} from "../../../os/store/search.ts";
import type { Db, DbAbilities, DbFilter, DbQuery } from "../../../os/store/db.ts";
import { CassandraClient, isOutdatedSchemaError, parseCassandraAddress, type Statement } from "./client.ts";
import { indexAssignments, indexColumnsOf, type Restriction, searchesOf, selectStatement } from "./format.ts";
import { CassandraSchema, hasIndex, SCHEMA_PROPAGATION_RETRY, type TableLayout } from "./schema.ts";
import {
  DeclaredIndexFields,
  forEachInGroups,
  FreshSingleFlight,
  onlyStep,
  type RowLocation,
  rowLocationOf,
  SingleFlight,
  tablePrefixOf,
  tablesForPrefix,
} from "../../../os/store/driver.ts";

/**
 * The number of rows in the first page of a scan, and the target size of a page in bytes. Pages are small and each page
 * counts as progress, because `cassandra-driver` does not report that a response is still arriving.
 */
const PAGE_SIZES = { first: 4, bytes: 2 ** 20 } as const;
/** Maximum number of keys whose unconfirmed write is remembered. */
const MAX_UNCONFIRMED_KEYS = 10_000;
/** How many times to check whether a new index has been built, and the pause between two checks, in ms. */
const INDEX_BUILD_POLLING = { tries: 100, pause: 50 } as const;

/** The driver's 64-bit integer. */
interface Long {
  toNumber(): number;
}

interface Row {
  readonly key: string;
  readonly value: Uint8Array | null;
  /** The revision of the row, or `null` if the row has expired and only its index cells are left. */
  readonly revision: Long | null;
  /** The remaining time to live, in seconds. */
  readonly ttl: number | null;
}

/**
 * The result of a lightweight transaction. If the transaction was not applied, `revision` is the row's current
 * revision.
 */
interface TransactionResult {
  readonly "[applied]": boolean;
  readonly revision?: Long | null;
}

/** A conditional write of a value. */
interface ConditionalWrite {
  readonly value: Uint8Array;
  readonly revision: number;
  readonly ttl: number | undefined;
  /** The condition on the row's current revision. The operand `null` requires that the row does not exist. */
  readonly condition: readonly ["=" | "<", number | null];
}

class CassandraDb implements Db {
  readonly name = "cassandra";
  readonly can: DbAbilities = {
    ...{ steps: 1, durable: true, minTtl: 1_000, maxValue: 2 ** 20, watch: false, revisions: "key" },
    ...{ keyOrder: false, order: false, textRanges: false, unindexed: false },
  };
  readonly #client: CassandraClient;
  readonly #schema: CassandraSchema;
  readonly #system: System;
  readonly #indexCreations = new SingleFlight<void>();
  readonly #pageSizes = new PageSizeEstimator(PAGE_SIZES);
  readonly #declaredIndexes = new DeclaredIndexFields();
  readonly #existenceChecks = new FreshSingleFlight<boolean>();
  /**
   * The keys with a failed write that Cassandra may still have accepted. Only a serial read decides whether such a
   * write takes effect.
   */
  readonly #unconfirmedKeys = new Set<string>();
  #lastRevision = 0;

  constructor(client: CassandraClient, namespace: string, system: System) {
    this.#client = client;
    this.#schema = new CassandraSchema(client, namespace, system.clock);
    this.#system = system;
  }

  async get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    const location = rowLocationOf(key);
    const needsSerialRead = this.#unconfirmedKeys.has(key);
    const entry = await untilAborted(this.#readEntry(location, needsSerialRead, options), options?.signal);
    if (needsSerialRead) this.#unconfirmedKeys.delete(key);
    return entry;
  }

  async commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    const step = onlyStep(this.name, steps);
    if (step === undefined) return 0;
    throwIfAborted(options);
    const pendingCommit = this.#commitStep(rowLocationOf(step.key), step, options);
    try {
      return await untilAborted(pendingCommit, options?.signal);
    } catch (error) {
      if (this.#unconfirmedKeys.add(step.key).size > MAX_UNCONFIRMED_KEYS) {
        this.#unconfirmedKeys.delete(this.#unconfirmedKeys.values().next().value!);
      }
      throw error;
    }
  }

  async *list(
    prefix: string,
    { after, signal, progressed }: KvListOptions = {},
  ): AsyncGenerator<KvEntry, void> {
    const firstTable = bucketOf(after ?? "");
    for (const table of (await tablesForPrefix(prefix, () => this.#schema.tables())).sort()) {
      if (table < firstTable) continue;
      for await (
        const row of this.#scanPages(table, [], {
          after: table === firstTable ? after : undefined,
          signal,
          progressed,
        })
      ) {
        const entry = entryOf(table, row);
        if (entry.key.startsWith(prefix)) yield entry;
      }
    }
  }

  async *dump({ signal, progressed }: KvOptions = {}): AsyncGenerator<KvDumped, void> {
    for (const table of await this.#schema.tables()) {
      for await (const row of this.#scanPages(table, [], { signal, progressed })) {
        yield {
          ...entryOf(table, row),
          ttl: row.ttl === null ? undefined : Math.max(1, (row.ttl - 1) * 1_000),
        };
      }
    }
  }

  watch(): AsyncIterable<never> {
    return unsupportedIterable(this.name, "watch");
  }

  async find(query: DbQuery, { signal, progressed }: KvOptions = {}): Promise<KvEntry[]> {
    const { table, after, limit, bytes = Infinity } = query;
    let foundRows: Row[] = [];
    await this.#runSearches(query, async (restrictions) => {
      const rows: Row[] = [];
      let size = 0;
      const options = {
        after: after?.key,
        signal,
        progressed,
        fetchSize: Math.min(limit + 1, 4 * LIST_PAGE_ENTRIES),
      };
      for await (const row of this.#scanPages(table, restrictions, options)) {
        if (!matchesFilter(row, query)) continue;
        size += row.value?.length ?? 0;
        if (rows.push(row) >= limit || size >= bytes) break;
      }
      const mergedRows = foundRows.length === 0
        ? rows
        : rows.length === 0
        ? foundRows
        : this.#mergeRows(foundRows, rows);
      foundRows = takeUpToBytes(mergedRows.slice(0, limit), bytes);
    });
    return foundRows.map((row) => entryOf(table, row));
  }

  async count(filter: DbFilter, { signal, progressed }: KvOptions = {}): Promise<number> {
    // Count distinct keys, because two searches may find the same row.
    const keys = new Set<string>();
    await this.#runSearches(filter, async (restrictions) => {
      for await (
        const row of this.#scanPages(filter.table, restrictions, {
          signal,
          progressed,
          fetchSize: 4 * LIST_PAGE_ENTRIES,
        })
      ) {
        if (matchesFilter(row, filter)) keys.add(row.key);
      }
    });
    return keys.size;
  }

  index(table: string, field: string): Promise<void> {
    return this.#indexCreations.run(`${table}/${field}`, async () => {
      const { fields } = await this.#schema.addField(table, field);
      await this.#waitForIndex(table, field);
      await this.#repairIndexCells(table, fields).catch((error) => {
        // Ignore a missing permission, so that a read-only account works. Queries are correct without the repair.
        if (error?.failure !== "denied") throw error;
      });
      this.#declaredIndexes.add(table, field);
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#client[Symbol.asyncDispose]();
  }

  async #readEntry(
    { table, id }: RowLocation,
    isSerialRead: boolean,
    options?: KvOptions,
  ): Promise<KvEntry | undefined> {
    const statement = selectStatement(this.#schema.nameOf(table), [["key = ?", id]]);
    const [row] = (await this.#client.read<Row>(statement, { serial: isSerialRead })).rows;
    return row !== undefined && rowExists(row)
      ? markExpiring(entryOf(table, row), options?.withExpiry && row.ttl !== null)
      : undefined;
  }

  async #commitStep(
    location: RowLocation,
    { value, revision, ttl }: KvStep,
    options?: KvOptions,
  ): Promise<number | undefined> {
    if (value === null && revision !== 0) {
      const deleteCqlPrefix = `DELETE FROM ${this.#schema.nameOf(location.table)} WHERE key = ? IF`;
      const outcome = await this.#client.write<TransactionResult>(
        revision === undefined
          ? [`${deleteCqlPrefix} EXISTS`, [location.id]]
          : [`${deleteCqlPrefix} revision = ?`, [location.id, revision]],
      );
      return revision === undefined || outcome?.["[applied]"] ? 0 : undefined;
    }
    if (value) {
      // A step without a condition may overwrite any lower revision. If the row has a higher revision or does not
      // exist, the result of the transaction shows that, and the loop tries again.
      for (let currentRevision = revision;;) {
        const nextRevision = this.#nextRevision(currentRevision ?? 0);
        const acceptsAnyLower = revision === undefined && currentRevision !== 0;
        const condition: ConditionalWrite["condition"] = acceptsAnyLower
          ? ["<", nextRevision]
          : ["=", currentRevision || null];
        const outcome = await this.#writeConditionally(location, {
          value,
          revision: nextRevision,
          ttl,
          condition,
        }, options);
        if (outcome["[applied]"]) return nextRevision;
        if (revision !== undefined) return undefined;
        currentRevision = outcome.revision?.toNumber() ?? 0;
      }
    }
    for (;;) {
      const storedEntry = await this.#readEntry(location, true);
      if (revision !== undefined && revision !== (storedEntry?.revision ?? 0)) return undefined;
      if (storedEntry === undefined || ttl === undefined) return 0;
      // Read the current schema, so that the update also rewrites the cells of the newest index. To change the TTL, all
      // cells must be written again, because each cell has its own expiry.
      await this.#schema.read(location.table);
      const outcome = await this.#writeConditionally(location, {
        ...storedEntry,
        ttl,
        condition: ["=", storedEntry.revision],
      }, options);
      if (outcome["[applied]"]) return storedEntry.revision;
    }
  }

  /**
   * Returns a new revision that is greater than `lowerRevision`. Revisions follow the wall clock, because a deleted row leaves
   * no revision to count from. Random microseconds keep the revisions of two processes apart.
   */
  #nextRevision(lowerRevision: number): number {
    const { clock, random } = this.#system;
    this.#lastRevision = nextRevision(this.#lastRevision, clock.wall() + random.next());
    return Math.max(this.#lastRevision, lowerRevision + 1);
  }

  async #writeConditionally(
    { table, id }: RowLocation,
    update: ConditionalWrite,
    options: KvOptions | undefined,
  ): Promise<TransactionResult> {
    const { value, revision, ttl, condition: [operator, operand] } = update;
    // Add a second, because Cassandra counts a TTL from the start of the current second.
    const ttlSeconds = ttl === undefined ? 0 : Math.ceil(ttl / 1_000) + 1;
    const bytes = bufferOf(value);
    for (let attemptCount = 0; attemptCount < SCHEMA_PROPAGATION_RETRY.tries; attemptCount++) {
      if (attemptCount > 1) await sleep(this.#system.clock, SCHEMA_PROPAGATION_RETRY.pause);
      const cachedLayout = attemptCount === 0 ? this.#schema.cachedLayoutOf(table) : undefined;
      const [cells, values] = indexAssignments(
        value,
        (cachedLayout ?? await this.#schema.prepare(table)).fields,
      );
      throwIfAborted(options);
      const outcome = await this.#client.write<TransactionResult>([
        `UPDATE ${this.#schema.nameOf(table)} USING TTL ? SET value = ?, revision = ?, ${cells} ` +
        `WHERE key = ? IF revision ${operator} ?`,
        [ttlSeconds, bytes, revision, ...values, id, operand],
      ]);
      if (outcome !== undefined) return outcome;
    }
    throw this.#client.error(
      "unreachable",
      `a node does not know the table ${this.#schema.nameOf(table)} yet`,
    );
  }

  /** Runs the searches that together find all rows of a query. */
  async #runSearches(
    query: DbFilter,
    run: (restrictions: readonly Restriction[]) => Promise<void>,
  ): Promise<void> {
    const { table, where } = query;
    checkStoreSupportsQuery(this, query);
    if (where.length === 0) return await run([]);
    const trySearch = async (cachedLayout: TableLayout | undefined) => {
      const layout = where.every(({ field }) => hasIndex(cachedLayout, field))
        ? cachedLayout
        : await this.#layoutOf(table);
      const declaredIndexes = this.#declaredIndexes.of(table);
      checkStoreSupportsQuery(
        this,
        query,
        (field) => layout ? hasIndex(layout, field) : declaredIndexes.includes(field),
      );
      if (layout === undefined) return;
      // Search the rows with outdated index cells first. In the other order, both searches would miss a row that is
      // repaired between them.
      const hasOutdatedCells: Restriction = ["indexed < ?", layout.fields.length];
      if (await this.#hasMatchingRow(table, hasOutdatedCells)) await run([hasOutdatedCells]);
      await forEachInGroups(searchesOf(where), run);
    };
    // If the cached layout is outdated, retry with a fresh layout: the table may have been dropped and created again.
    await trySearch(this.#schema.cachedLayoutOf(table)).catch((error) =>
      isOutdatedSchemaError(error) ? trySearch(undefined) : Promise.reject(error)
    );
  }

  /** Reads the layout of a table, and recreates any declared index that the table has lost. */
  async #layoutOf(table: string): Promise<TableLayout | undefined> {
    const layout = await this.#schema.read(table);
    const lostIndexes = this.#declaredIndexes.of(table).filter((field) => layout && !hasIndex(layout, field));
    for (const field of lostIndexes) await this.index(table, field);
    return lostIndexes.length === 0 ? layout : await this.#schema.read(table);
  }

  /** Whether any row matches the restriction. Concurrent queries share a single request for this check. */
  #hasMatchingRow(table: string, restriction: Restriction): Promise<boolean> {
    return this.#existenceChecks.run(`${table}/${restriction}`, async () => {
      const statement = selectStatement(this.#schema.nameOf(table), [restriction]);
      const { rows, pageState } = await this.#client.read(statement, { fetchSize: 1 });
      return rows.length > 0 || Boolean(pageState);
    });
  }

  async *#scanPages(
    table: string,
    restrictions: readonly Restriction[],
    { after, signal, progressed, fetchSize = LIST_PAGE_ENTRIES }: KvListOptions & {
      readonly fetchSize?: number;
    },
  ): AsyncGenerator<Row, void> {
    let lastKey = after?.slice(tablePrefixOf(table).length) || undefined;
    // Use `>=`, because two keys may have the same token. The loop below skips the rows up to `lastKey`.
    const startRestrictions: Restriction[] = lastKey === undefined
      ? []
      : [["token(key) >= token(?)", lastKey]];
    const statement = selectStatement(this.#schema.nameOf(table), [...restrictions, ...startRestrictions]);
    const pagingOptions = { fetchSize: () => this.#pageSizes.next(table, fetchSize), signal };
    try {
      for await (const page of this.#client.pages<Row>(statement, pagingOptions)) {
        this.#pageSizes.recordPage(table, page);
        progressed?.();
        for (const row of page) {
          if (
            lastKey !== undefined &&
            comparePositions(this.#positionOf(row.key), this.#positionOf(lastKey)) <= 0
          ) continue;
          lastKey = undefined;
          if (rowExists(row)) yield row;
        }
      }
    } catch (error) {
      // Start again with a small page size, because the page may have been too large to arrive in time.
      this.#pageSizes.forget(table);
      throw error;
    }
  }

  #mergeRows(firstRows: readonly Row[], secondRows: readonly Row[]): Row[] {
    const rowsByKey = new Map([...firstRows, ...secondRows].map((row) => [row.key, row]));
    return [...rowsByKey.keys()].map((key) => this.#positionOf(key)).sort(comparePositions).map(({ key }) =>
      rowsByKey.get(key)!
    );
  }

  #positionOf(key: string): TokenPosition {
    return { key, token: this.#client.tokenOf(bufferOf(utf8(key))) };
  }

  /** Waits until the indexes of a field accept queries. Cassandra's nodes build indexes in the background. */
  async #waitForIndex(table: string, field: string): Promise<void> {
    const [textColumn, numberColumn] = indexColumnsOf(field);
    const probeStatement = selectStatement(this.#schema.nameOf(table), [[
      `indexed = -1 AND "${textColumn}" = '-' AND "${numberColumn}" = 0`,
    ]]);
    for (let attemptCount = 1;; attemptCount++) {
      try {
        return void await this.#client.read(probeStatement);
      } catch (error) {
        if (
          !isUnavailable(error) && !isOutdatedSchemaError(error) || attemptCount === INDEX_BUILD_POLLING.tries
        ) {
          throw error;
        }
        await sleep(this.#system.clock, INDEX_BUILD_POLLING.pause);
      }
    }
  }

  /** Fills in the index cells of the rows whose writers did not know all indexed fields. */
  async #repairIndexCells(table: string, fields: readonly string[]): Promise<void> {
    const statementOf = ({ key, value, revision, ttl }: Row): Statement => {
      const [cells, values] = indexAssignments(value!, fields);
      return [
        `UPDATE ${
          this.#schema.nameOf(table)
        } USING TTL ? SET ${cells} WHERE key = ? IF revision = ? AND indexed < ?`,
        [ttl === null ? 0 : ttl + 1, ...values, key, revision, fields.length],
      ];
    };
    const rows: Row[] = [];
    const writePendingRows = () =>
      forEachInGroups(rows.splice(0), (row) => this.#client.write(statementOf(row)));
    for await (const row of this.#scanPages(table, [["indexed < ?", fields.length]], {})) {
      if (rows.push(row) === LIST_PAGE_ENTRIES) await writePendingRows();
    }
    await writePendingRows();
  }
}

interface TokenPosition {
  readonly key: string;
  readonly token: ReturnType<CassandraClient["tokenOf"]>;
}

function comparePositions(a: TokenPosition, b: TokenPosition): number {
  return a.token.compare(b.token) || byUtf8(a.key, b.key);
}

function rowExists({ revision }: Row): boolean {
  return revision !== null;
}

function matchesFilter({ value }: Row, { where }: DbFilter): boolean {
  const row = where.length === 0 || value === null ? undefined : parseRow(value);
  return where.every((condition) => matchesCondition(toDbValue(row?.[condition.field]), condition));
}

function entryOf(table: string, { key, value, revision }: Row): KvEntry {
  return {
    key: tablePrefixOf(table) + key,
    value: plainBytes(value ?? new Uint8Array()),
    revision: revision!.toNumber(),
  };
}

export default definePlugin({
  kind: "db",
  name: "cassandra",
  namespaces: true,
  async create({ address, namespace = "", system, tls }) {
    const parsedAddress = parseCassandraAddress(address ?? "");
    return new CassandraDb(
      await CassandraClient.open(parsedAddress, { platform: system.platform, tls }),
      namespace,
      system,
    );
  },
});
