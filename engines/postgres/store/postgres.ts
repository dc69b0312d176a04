/**
 * The `postgres` store, which uses the table `muon_kv` in PostgreSQL. It also supports searches.
 *
 * @module
 */

import { DataLossCheck, type DataLossOptions } from "../../shared/data_loss.ts";
import {
  countAmongCandidates,
  findAmongCandidates,
  type FindCandidates,
  type RecentWrites,
  type RecentWritesQuery,
  SingleFlight,
  WatchRunner,
  type WithOrigin,
} from "../../../os/store/driver.ts";
import {
  loadPostgres,
  type Postgres,
  PostgresClient,
  type PostgresOptions,
  type PostgresSession,
} from "../client/postgres.ts";
import { type PostgresAddress, readPostgresAddress } from "../client/address.ts";
import { PostgresClientGroup } from "../client/client_group.ts";
import { schemaChoiceSql } from "../client/default_schema.ts";
import { schemaOf } from "../client/tables_location.ts";
import type { Condition } from "../client/polls.ts";
import { poolSizeOf } from "../client/pool_share.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import {
  compoundFieldsOf,
  endOfRange,
  type IndexPlan,
  indexPlansFor,
  isExactPlan,
  PAGE_BYTES,
  readInPages,
} from "../../../os/store/search.ts";
import type { Db, DbField, DbFilter, DbQuery, OnRowsRead } from "../../../os/store/db.ts";
import { SqlStore, SqlUniqueFields } from "../../../os/store/sql.ts";
import {
  type KvChange,
  type KvDumped,
  type KvEntry,
  type KvListOptions,
  type KvMigrateOptions,
  type KvMigration,
  type KvOptions,
  type KvStep,
  type KvWatchOptions,
  markExpiring,
} from "../../../os/store/kv.ts";
import { isFullyIndexed, isInOrder, readPage } from "./compound_index.ts";
import { PostgresConstraints } from "./constraints.ts";
import { dumpEntries } from "./dump.ts";
import {
  explainLongKey,
  findMissingIndex,
  indexField,
  migrate,
  type PostgresStoreClient,
  prepareTables,
  readOrigin,
  type StoreTables,
} from "./schema.ts";
import { RunningSearches } from "./running_searches.ts";
import { countRows, findRows, isServedByOneIndex, selectRows } from "./search.ts";
import { SharedGets } from "./shared_gets.ts";
import { CANDIDATES_DIALECT, IS_ALIVE_SQL, STORE_FORMAT_VERSION, withinBytes } from "./sql.ts";
import { entryOf, PostgresWatches, type Row } from "./watch.ts";
import { type CommitOptions, PostgresWriter } from "./writer.ts";
import { writtenSince } from "./written_since.ts";

const SELECT_ALIVE_SQL = `SELECT key, value, revision FROM muon_kv WHERE ${IS_ALIVE_SQL}`;
/**
 * Lists a range of keys. The limit is hidden from the planner in a subquery, which makes it prefer an index scan. A
 * bitmap scan would visit removed rows again and again.
 */
const LIST_SQL = withinBytes(
  `${SELECT_ALIVE_SQL} AND key > $1 AND key >= $2 AND key < $3 ORDER BY key LIMIT (SELECT $4::int)`,
  PAGE_BYTES,
);
const GET_SQL =
  `SELECT key, value, revision, expires IS NOT NULL AS expiring FROM muon_kv WHERE ${IS_ALIVE_SQL} AND key = $1`;
const HAS_KEY_SQL = `EXISTS (${SELECT_ALIVE_SQL} AND key = $1)`;
/**
 * Tests whether a range has any entry. It avoids `EXISTS`, with which the planner might scan the table instead of the
 * index.
 */
const HAS_RANGE_SQL =
  `(SELECT key FROM muon_kv WHERE ${IS_ALIVE_SQL} AND key > $1 AND key >= $2 AND key < $3 ORDER BY key LIMIT 1) IS NOT NULL`;
const HAS_OTHER_ORIGIN_SQL = "SELECT revision <> $1::text::bigint FROM muon_kv WHERE key = ''";
/**
 * A query that uses one index and needs at most this many rows runs on the connections for ordinary reads, instead of
 * those for searches.
 */
const MAX_ROWS_OF_SMALL_QUERY = 1_000;

/** Options of {@link PostgresKv}. */
export interface PostgresKvOptions extends DataLossOptions {
  /** The loaded package `postgres`. */
  readonly postgres: Postgres;
  /** The address of the servers. */
  readonly address: PostgresAddress;
  /** The schema of a namespace. The schema is created if it is missing. @default {`muon`, or the first of the search path} */
  readonly schema?: string | undefined;
  /** Provides the clock, random numbers, and a callback at the end of the current tick of the event loop. */
  readonly system: Pick<System, "clock" | "random" | "entropy" | "platform">;
  /** Receives one warning for each weakness in the server's configuration. */
  readonly log: Logger;
}

/** A store in PostgreSQL. */
export class PostgresKv extends SqlStore implements Db, WithOrigin {
  readonly name = "postgres";
  readonly can = {
    steps: 1_000,
    durable: true,
    snapshots: true,
    minTtl: 1,
    maxValue: 64 * 2 ** 20,
    keepTtl: true,
    ranges: true,
  };
  readonly #options: PostgresKvOptions;
  readonly #clients = new PostgresClientGroup<StoreTables>();
  readonly #reader: PostgresStoreClient;
  readonly #sharedGets: SharedGets;
  /** Runs the queries that may be slow. */
  readonly #searches: RunningSearches;
  readonly #writer: PostgresWriter;
  /** The client that builds indexes, which may take minutes. Its connection closes soon after a build. */
  readonly #indexBuilder: PostgresStoreClient;
  protected readonly uniqueFields: SqlUniqueFields;
  readonly #watchRunner: WatchRunner;
  readonly #postgresWatches: PostgresWatches;
  readonly #indexCreations = new SingleFlight<void>();
  readonly #migrations = new SingleFlight<KvMigration>();
  readonly #closing = new AbortController();
  /** The fields that are known to have an index, as `table/field`. */
  readonly #indexedFields = new Set<string>();
  /** The fields of each compound index, by table and then by the index's name, such as `customer,at`. */
  readonly #compoundIndexesByTable = new Map<string, Map<string, readonly string[]>>();
  readonly #loggedWarnings = new Set<string>();
  readonly #dataLoss: DataLossCheck;
  /** The store's origin, as it was last read. */
  #origin: number | undefined;

  constructor(options: PostgresKvOptions) {
    super();
    const { clock } = options.system;
    this.#options = options;
    this.#dataLoss = new DataLossCheck("postgres-store", options);
    const sharedPoolSize = poolSizeOf(options.address, 1);
    this.#reader = this.#clients.add({
      ...this.#clientOptions(options.address.max),
      shared: sharedPoolSize,
      dropped: () => this.#postgresWatches.wake(),
    });
    this.#sharedGets = new SharedGets(
      this.#reader,
      options.system.platform,
      (key, options) => this.#getWithoutBatching(key, options),
    );
    this.#searches = new RunningSearches({
      ...options,
      link: this.#clients.add({
        ...this.#clientOptions(options.address.max),
        shared: sharedPoolSize,
        isSlow: true,
      }),
      reader: this.#reader,
    });
    this.#writer = new PostgresWriter(
      this.#clients.add({ ...this.#clientOptions(1), shared: sharedPoolSize }),
      clock,
    );
    this.#indexBuilder = this.#clients.add({ ...this.#clientOptions(1), settings: { idle_timeout: 1 } });
    const constraints = new PostgresConstraints(this.#reader, {
      client: this.#indexBuilder,
      system: options.system,
    });
    this.uniqueFields = new SqlUniqueFields(constraints, {
      get: (key) => this.get(key),
      find: (query) => this.find(query),
      commit: (steps, options) => this.#writer.commit(steps, options),
    });
    this.#watchRunner = new WatchRunner(clock, { keepsAlive: true });
    this.#postgresWatches = new PostgresWatches(this, this.#reader, clock);
  }

  get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    return options?.poll ? this.#getWithoutBatching(key, options) : this.#sharedGets.get(key, options);
  }

  async #getWithoutBatching(key: string, options: KvOptions | undefined): Promise<KvEntry | undefined> {
    const [row] = await this.#readRows(GET_SQL, [key], {
      options,
      ifFound: [HAS_KEY_SQL, [key]],
    });
    return row && markExpiring(entryOf(row), options?.withExpiry && row.expiring);
  }

  commit(steps: readonly KvStep[], options?: CommitOptions): Promise<number | undefined> {
    return this.uniqueFields.commit(steps, options).catch((error) => {
      throw explainLongKey(error, steps);
    });
  }

  list(prefix: string, options: KvListOptions = {}): AsyncGenerator<KvEntry, void> {
    const { before } = options;
    return readInPages(options, async (after, size) => {
      // Cut the cursor at its first U+0000, which PostgreSQL's texts cannot contain. The same keys follow the shortened
      // cursor.
      const rangeParameters = [after.split("\0", 1)[0], prefix, endOfRange(prefix, before)];
      const rows = await this.#readRows(LIST_SQL, [...rangeParameters, size], {
        options,
        ifFound: [HAS_RANGE_SQL, rangeParameters],
      });
      return rows.map(entryOf);
    });
  }

  watch(prefix: string, options?: KvWatchOptions): AsyncIterable<KvChange> {
    return this.#watchRunner.run(
      (session) => this.#postgresWatches.shared.follow(prefix, session, options),
      options,
    );
  }

  writtenSince(query: RecentWritesQuery, options?: KvOptions): Promise<RecentWrites> {
    return this.#reader.run((session) => writtenSince(session, query), options);
  }

  followAnnouncements(bucket: string, announced: () => void, signal: AbortSignal): Promise<boolean> {
    return this.#postgresWatches.followAnnouncements(bucket, announced, signal);
  }

  async isCreated(options?: KvOptions): Promise<boolean> {
    const { postgres, address, schema, system: { clock } } = this.#options;
    await using client = new PostgresClient({
      postgres,
      address,
      connections: 1,
      clock,
      prepare: () => Promise.resolve({}),
    });
    const sql = `SELECT 1 FROM pg_tables WHERE tablename = 'muon_kv' AND (schemaname = $1 OR $1 = '' AND
      (schemaname = ANY(current_schemas(false)) OR ${
      schemaChoiceSql("store", { isPathMuons: true })
    } = 'in muon'))`;
    return (await client.run((session) => session.query(sql, [schema ?? ""]), options)).length > 0;
  }

  async *dump(options?: KvOptions): AsyncGenerator<KvDumped, void> {
    await using client = new PostgresClient({
      ...this.#clientOptions(1),
      settings: { idle_timeout: 0, max_lifetime: null },
    });
    yield* dumpEntries(client, options);
  }

  readOrigin({ create }: { readonly create: boolean }): Promise<number | undefined> {
    return this.#reader.run(async (session) => {
      const knownOrigin = this.#origin;
      if (knownOrigin !== undefined && !await session.mayHold(HAS_OTHER_ORIGIN_SQL, [String(knownOrigin)])) {
        return knownOrigin;
      }
      return this.#origin = await readOrigin(session, create);
    });
  }

  async migrate(options: KvMigrateOptions = {}): Promise<KvMigration> {
    await using client = new PostgresClient({
      ...this.#clientOptions(1),
      prepare: (session) => this.#prepareTables(session),
    });
    return await migrate({ client, system: this.#options.system }, options);
  }

  async find(query: DbQuery, options?: KvOptions, onRowsRead?: OnRowsRead): Promise<readonly KvEntry[]> {
    if (this.#needsListScan(query)) {
      return await findAmongCandidates(this.#createCandidateFinder(options), query);
    }
    const indexPlans = this.#indexPlansOf(query);
    const page = await this.#findEntries({ ...query, plans: indexPlans }, options, onRowsRead);
    if (!indexPlans[0]?.isOrdered || isInOrder(page, query)) return page;
    const unorderedPlans = this.#indexPlansOf(query, { mayOrder: false });
    return await this.#findEntries({ ...query, plans: unorderedPlans }, options, onRowsRead);
  }

  async #findEntries(
    query: DbQuery & { readonly plans: readonly IndexPlan[] },
    options?: KvOptions,
    onRowsRead?: OnRowsRead,
  ): Promise<readonly KvEntry[]> {
    const { plans: [best], offset = 0, limit } = query;
    if (isExactPlan(best, query)) {
      const isSmallQuery = best.ranges.length * (offset + limit) <= MAX_ROWS_OF_SMALL_QUERY;
      const run = (sql: string, parameters: readonly unknown[]): Promise<Row[]> =>
        isSmallQuery
          ? this.#reader.run((session) => session.prepared<Row>(sql, parameters), options)
          : this.#searches.query<Row>(sql, parameters, options);
      return (await readPage(run, best, query)).map(entryOf);
    }
    const hasIndex = this.#hasIndex(query.table);
    // Run small indexed queries as ordinary reads. Readiness checks and writes with unique fields make such queries,
    // and must not wait behind searches.
    const isSmallQuery = isServedByOneIndex(query, hasIndex) && offset + limit <= MAX_ROWS_OF_SMALL_QUERY;
    const rows = await findRows(
      this.#createSearchSession(options, isSmallQuery),
      query,
      hasIndex,
      onRowsRead,
    );
    return rows.map(entryOf);
  }

  async count({ table, where, has }: DbFilter, options?: KvOptions): Promise<number> {
    const filter = { table, where, has };
    if (this.#needsListScan(filter)) {
      return await countAmongCandidates(this.#createCandidateFinder(options), filter);
    }
    return await countRows(
      this.#createSearchSession(options),
      { ...filter, plans: this.#indexPlansOf(filter) },
      this.#hasIndex(table),
    );
  }

  override addUnique(unique: DbField): Promise<void> {
    this.#writer.uniqueTables.add(unique.table);
    return super.addUnique(unique);
  }

  index(table: string, field: string): Promise<void> {
    return this.#indexCreations.run(`${table}/${field}`, () => this.#ensureIndex(table, field));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closing.abort();
    this.#watchRunner.close();
    this.#clients.close();
    // Dispose of the searches before the reader, because the reader is needed to cancel them.
    for (const part of [this.#writer, this.#searches, this.#reader, this.#indexBuilder]) {
      await part[Symbol.asyncDispose]();
    }
  }

  /** Reads rows. A poll first tests the condition `ifFound`, and skips the read if that is false. */
  #readRows(
    statement: string,
    parameters: readonly unknown[],
    { options, ifFound }: { readonly options: KvOptions | undefined; readonly ifFound: Condition },
  ): Promise<Row[]> {
    return this.#reader.run((session) => {
      const runStatement = () => session.prepared<Row>(statement, parameters);
      return options?.poll
        ? session.mayHold(...ifFound).then((mayHold): Promise<Row[]> | Row[] => mayHold ? runStatement() : [])
        : runStatement();
    }, options);
  }

  /** Whether a query has `has` conditions, and none of their list fields is known to have an index. */
  #needsListScan({ table, has = [] }: DbFilter): boolean {
    return has.length > 0 && !has.some(({ field }) => this.#indexedFields.has(`${table}/${field}[]`));
  }

  #createCandidateFinder(options?: KvOptions): FindCandidates {
    return async (query) =>
      this.#indexPlansOf(query).length > 0
        ? await this.find({ ...query, has: undefined }, options)
        : (await selectRows(this.#createSearchSession(options), query, CANDIDATES_DIALECT)).map(entryOf);
  }

  #indexPlansOf(
    search: DbFilter & Partial<DbQuery>,
    { mayOrder = true }: { readonly mayOrder?: boolean } = {},
  ): IndexPlan[] {
    return indexPlansFor(this.#compoundIndexesByTable.get(search.table)?.values() ?? [], search, {
      isWhole: isFullyIndexed,
      mayOrder,
    });
  }

  /**
   * Returns an object that runs each statement of a search separately, so that no further statement runs after the
   * caller has canceled.
   */
  #createSearchSession(options?: KvOptions, isSmallQuery = false): Pick<PostgresSession, "query"> {
    return {
      query: <Result>(statement: string, parameters?: readonly unknown[]) =>
        isSmallQuery
          ? this.#reader.run((session) => session.query<Result>(statement, parameters), options)
          : this.#searches.query<Result>(statement, parameters, options),
    };
  }

  #hasIndex(table: string): (field: string) => boolean {
    return (field) => this.#indexedFields.has(`${table}/${field}`);
  }

  async #ensureIndex(table: string, field: string): Promise<void> {
    const missingIndexName = await findMissingIndex(this.#reader, table, field);
    if (missingIndexName !== undefined) {
      this.#indexedFields.delete(`${table}/${field}`);
      this.#compoundIndexesByTable.get(table)?.delete(field);
      await indexField({ client: this.#indexBuilder, system: this.#options.system }, {
        name: missingIndexName,
        table,
        field,
      });
    }
    const fields = compoundFieldsOf(field);
    if (fields === undefined) this.#indexedFields.add(`${table}/${field}`);
    else {this.#compoundIndexesByTable.set(
        table,
        new Map(this.#compoundIndexesByTable.get(table)).set(field, fields),
      );}
  }

  #clientOptions(connections: number): PostgresOptions<StoreTables> {
    const { postgres, address, system: { clock } } = this.#options;
    return {
      postgres,
      address,
      connections,
      clock,
      prepare: (session) => this.#prepareInNewestFormat(session),
    };
  }

  /** Prepares the tables, and first migrates them if they have format 1. The migration outlasts an operation's timeout. */
  async #prepareInNewestFormat(session: PostgresSession): Promise<StoreTables> {
    const tables = await this.#prepareTables(session);
    if (tables.version === STORE_FORMAT_VERSION) return tables;
    const progress = (step: string): void =>
      this.#options.log.info("migrating the store to format 2", { step });
    await this.#migrations.run("", () => this.migrate({ signal: this.#closing.signal, progress }));
    return await this.#prepareTables(session);
  }

  async #prepareTables(session: PostgresSession): Promise<StoreTables> {
    const { postgres, address, system: { clock }, schema, log } = this.#options;
    const tables = await prepareTables(session, {
      schema,
      servers: { postgres, address, clock },
      dataLoss: this.#dataLoss,
    });
    for (const warning of tables.warnings.filter((warning) => !this.#loggedWarnings.has(warning))) {
      this.#loggedWarnings.add(warning);
      log.warn(warning, { store: "postgres", server: session.server });
    }
    return tables;
  }
}

export default definePlugin({
  kind: "kv",
  name: "postgres",
  namespaces: true,
  async create({ address = "", namespace, acceptDataLoss, dataRisks, tls, system, log }) {
    const schema = schemaOf(namespace);
    const postgresPackage = await loadPostgres();
    const parsedAddress = await readPostgresAddress(address, {
      postgres: postgresPackage,
      platform: system.platform,
      tls,
      schema,
      acceptDataLoss,
    });
    return new PostgresKv({
      postgres: postgresPackage,
      address: parsedAddress,
      schema,
      system,
      log,
      acceptDataLoss,
      dataRisks,
    });
  },
});
