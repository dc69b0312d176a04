/**
 * The store `postgres`: the table `muon_kv` in PostgreSQL. It can search, too.
 *
 * @module
 */

import { SharedWork } from "../../../os/store/drivers/rows.ts";
import {
  loadPostgres,
  type Postgres,
  PostgresLink,
  type PostgresOptions,
  type PostgresSession,
} from "../client/postgres.ts";
import { type PostgresAddress, readPostgresAddress } from "../client/address.ts";
import { LinkGroup } from "../client/link_group.ts";
import { schemaOf } from "../client/place.ts";
import type { Condition } from "../client/polls.ts";
import { poolSizeOf } from "../client/pool_share.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import type { System } from "../../../runtime/system/platform.ts";
import { FOLLOW_ANNOUNCEMENTS, type WithAnnouncements } from "../../../os/store/announcements.ts";
import {
  COMPOUND_INDEXES,
  compoundOf,
  type IndexPlan,
  isExact,
  plansFor,
} from "../../../os/store/compound_index.ts";
import type { Db, DbField, DbFilter, DbQuery } from "../../../os/store/db.ts";
import { countAmong, findAmong, type FindCandidates } from "../../../os/store/list_scan.ts";
import { rowsReadFor, withRowsRead } from "../../../os/store/rows_read.ts";
import { SqlUnique } from "../../../os/store/sql_unique.ts";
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
} from "../../../os/store/kv.ts";
import { READ_ORIGIN, type WithOrigin } from "../../../os/store/origin.ts";
import { Watches } from "../../../os/store/watches.ts";
import { isInOrder, isWhole, readPage } from "./compound_index.ts";
import { PostgresConstraints } from "./constraints.ts";
import { dumpEntries } from "./dump.ts";
import {
  explainLongKey,
  indexField,
  type Link,
  migrate,
  missingIndex,
  prepareTables,
  readOrigin,
  type Tables,
} from "./schema.ts";
import { RunningSearches } from "./running_searches.ts";
import { countRows, findRows, isInOneIndex, selectRows } from "./search.ts";
import { SharedGets } from "./shared_gets.ts";
import { ALIVE, CANDIDATES, withinBytes } from "./sql.ts";
import { entryOf, PostgresWatches, type Row } from "./watch.ts";
import { type CommitOptions, PostgresWriter } from "./writer.ts";
import { endOfRange, inPages, PAGE_BYTES } from "../../../os/store/ranges.ts";
import { type Writes, type WritesQuery, WRITTEN_SINCE } from "../../../os/store/written_since.ts";
import { writtenSince } from "./written_since.ts";

const SELECT = `SELECT key, value, revision FROM muon_kv WHERE ${ALIVE}`;
/** A limit that the planner cannot read makes it prefer an index scan. A bitmap scan would visit removed rows again and again. */
const LIST = withinBytes(
  `${SELECT} AND key > $1 AND key >= $2 AND key < $3 ORDER BY key LIMIT (SELECT $4::int)`,
  PAGE_BYTES,
);
const HAS_KEY = `EXISTS (${SELECT} AND key = $1)`;
/** With EXISTS, the planner might read the table instead of the index. */
const HAS_RANGE =
  `(SELECT key FROM muon_kv WHERE ${ALIVE} AND key > $1 AND key >= $2 AND key < $3 ORDER BY key LIMIT 1) IS NOT NULL`;
const HAS_OTHER_ORIGIN = "SELECT revision <> $1::text::bigint FROM muon_kv WHERE key = ''";
/** A query along one index counts as a read if it needs no more than this many rows. */
const FEW_ROWS = 1_000;

/** Options of {@link PostgresKv}. */
export interface PostgresKvOptions {
  /** The package. */
  readonly postgres: Postgres;
  /** The servers. */
  readonly address: PostgresAddress;
  /** The schema of a namespace. It is created if it is missing. @default {the first of the search path} */
  readonly schema?: string | undefined;
  /** Clock, random numbers and the turns of the event loop. */
  readonly system: Pick<System, "clock" | "random" | "entropy" | "platform">;
  /** Told once of each weakness of the set-up. */
  readonly log: Logger;
}

/** A store in PostgreSQL. */
export class PostgresKv implements Db, WithOrigin, WithAnnouncements {
  readonly name = "postgres";
  readonly can = {
    steps: 1_000,
    durable: true,
    minTtl: 1,
    maxValue: 64 * 2 ** 20,
    keepTtl: true,
    ranges: true,
  };
  readonly queryOptions = ["has", "offset"] as const;
  readonly [COMPOUND_INDEXES] = true;
  readonly #options: PostgresKvOptions;
  readonly #links = new LinkGroup<Tables>();
  readonly #reader: Link;
  readonly #gets: SharedGets;
  /** For the queries that may be slow. */
  readonly #searches: RunningSearches;
  readonly #writer: PostgresWriter;
  /** Builds indexes, which may take minutes. Its connection closes soon afterwards. */
  readonly #builder: Link;
  readonly #unique: SqlUnique;
  readonly #watches: Watches;
  readonly #changes: PostgresWatches;
  readonly #indexing = new SharedWork<void>();
  /** The fields that are known to have an index, as `table/field`. */
  readonly #indexed = new Set<string>();
  /** By table and by `customer,at`, the fields of each index that has several. */
  readonly #compound = new Map<string, Map<string, readonly string[]>>();
  readonly #warned = new Set<string>();
  /** The origin that was last read. */
  #origin: number | undefined;

  constructor(options: PostgresKvOptions) {
    const { clock } = options.system;
    this.#options = options;
    const shared = poolSizeOf(options.address, 1);
    this.#reader = this.#links.add({
      ...this.#linkOptions(options.address.max),
      shared,
      dropped: () => this.#changes.wake(),
    });
    this.#gets = new SharedGets(
      this.#reader,
      options.system.platform,
      (key, options) => this.#getAlone(key, options),
    );
    this.#searches = new RunningSearches({
      ...options,
      link: this.#links.add({ ...this.#linkOptions(options.address.max), shared, isSlow: true }),
      reader: this.#reader,
    });
    this.#writer = new PostgresWriter(this.#links.add({ ...this.#linkOptions(1), shared }), clock);
    this.#builder = this.#links.add({ ...this.#linkOptions(1), settings: { idle_timeout: 1 } });
    const constraints = new PostgresConstraints(this.#reader, {
      link: this.#builder,
      system: options.system,
    });
    this.#unique = new SqlUnique(constraints, {
      get: (key) => this.get(key),
      find: (query) => this.find(query),
      commit: (steps, options) => this.#writer.commit(steps, options),
    });
    this.#watches = new Watches(clock, { keepsAlive: true });
    this.#changes = new PostgresWatches(this, this.#reader, clock);
  }

  get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    return options?.poll ? this.#getAlone(key, options) : this.#gets.get(key, options);
  }

  async #getAlone(key: string, options: KvOptions | undefined): Promise<KvEntry | undefined> {
    const [row] = await this.#read(`${SELECT} AND key = $1`, [key], { options, ifFound: [HAS_KEY, [key]] });
    return row && entryOf(row);
  }

  commit(steps: readonly KvStep[], options?: CommitOptions): Promise<number | undefined> {
    return this.#unique.commit(steps, options).catch((error) => {
      throw explainLongKey(error, steps);
    });
  }

  list(prefix: string, options: KvListOptions = {}): AsyncGenerator<KvEntry, void> {
    const { before } = options;
    return inPages(options, async (after, size) => {
      // PostgreSQL's texts have no U+0000, so the same keys follow the text before it.
      const range = [after.split("\0", 1)[0], prefix, endOfRange(prefix, before)];
      const rows = await this.#read(LIST, [...range, size], { options, ifFound: [HAS_RANGE, range] });
      return rows.map(entryOf);
    });
  }

  watch(prefix: string, options?: KvWatchOptions): AsyncIterable<KvChange> {
    return this.#watches.run((session) => this.#changes.shared.follow(prefix, session, options), options);
  }

  [WRITTEN_SINCE](query: WritesQuery, options?: KvOptions): Promise<Writes> {
    return this.#reader.run((session, { version }) => writtenSince(session, version, query), options);
  }

  [FOLLOW_ANNOUNCEMENTS](bucket: string, announced: () => void, signal: AbortSignal): Promise<boolean> {
    return this.#changes.followAnnouncements(bucket, announced, signal);
  }

  async isCreated(options?: KvOptions): Promise<boolean> {
    const { postgres, address, schema, system: { clock } } = this.#options;
    await using link = new PostgresLink({
      postgres,
      address,
      connections: 1,
      clock,
      prepare: () => Promise.resolve({}),
    });
    const sql =
      "SELECT 1 FROM pg_tables WHERE tablename = 'muon_kv' AND (schemaname = $1 OR $1 = '' AND schemaname = ANY(current_schemas(false)))";
    return (await link.run((session) => session.query(sql, [schema ?? ""]), options)).length > 0;
  }

  async *dump(options?: KvOptions): AsyncGenerator<KvDumped, void> {
    await using link = new PostgresLink({
      ...this.#linkOptions(1),
      settings: { idle_timeout: 0, max_lifetime: null },
    });
    yield* dumpEntries(link, options);
  }

  [READ_ORIGIN]({ create }: { readonly create: boolean }): Promise<number | undefined> {
    return this.#reader.run(async (session) => {
      const known = this.#origin;
      if (known !== undefined && !await session.mayHold(HAS_OTHER_ORIGIN, [String(known)])) return known;
      return this.#origin = await readOrigin(session, create);
    });
  }

  async migrate(options: KvMigrateOptions = {}): Promise<KvMigration> {
    await using link = new PostgresLink(this.#linkOptions(1));
    return await migrate({ link, system: this.#options.system }, options);
  }

  async find(query: DbQuery, options?: KvOptions): Promise<KvEntry[]> {
    if (this.#scansLists(query)) return await findAmong(this.#candidates(options), query);
    const plans = this.#plans(query);
    const page = await this.#find({ ...query, plans }, options);
    if (!plans[0]?.isOrdered || isInOrder(page, query)) return page;
    return await this.#find({ ...query, plans: this.#plans(query, { mayOrder: false }) }, options);
  }

  async #find(
    query: DbQuery & { readonly plans: readonly IndexPlan[] },
    options?: KvOptions,
  ): Promise<KvEntry[]> {
    const { plans: [best], offset = 0, limit } = query;
    if (isExact(best, query)) {
      const isRead = best.ranges.length * (offset + limit) <= FEW_ROWS;
      const run = (sql: string, parameters: readonly unknown[]): Promise<Row[]> =>
        isRead
          ? this.#reader.run((session) => session.prepared<Row>(sql, parameters), options)
          : this.#searches.query<Row>(sql, parameters, options);
      return (await readPage(run, best, query)).map(entryOf);
    }
    const hasIndex = this.#hasIndex(query.table);
    // Readiness checks and writes with unique fields make such queries, and must not wait behind searches.
    const isRead = isInOneIndex(query, hasIndex) && offset + limit <= FEW_ROWS;
    const rows = await findRows(this.#searcher(options, isRead), query, hasIndex);
    return withRowsRead(rows.map(entryOf), rowsReadFor(rows));
  }

  async count({ table, where, has }: DbFilter, options?: KvOptions): Promise<number> {
    const filter = { table, where, has };
    if (this.#scansLists(filter)) return await countAmong(this.#candidates(options), filter);
    return await countRows(
      this.#searcher(options),
      { ...filter, plans: this.#plans(filter) },
      this.#hasIndex(table),
    );
  }

  addUnique(unique: DbField): Promise<void> {
    this.#writer.uniqueTables.add(unique.table);
    return this.#unique.add(unique);
  }

  listUnique(): Promise<DbField[]> {
    return this.#unique.list();
  }

  dropUnique(unique: DbField): Promise<boolean> {
    return this.#unique.drop(unique);
  }

  index(table: string, field: string): Promise<void> {
    return this.#indexing.run(`${table}/${field}`, () => this.#index(table, field));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#watches.close();
    this.#links.close();
    // The reader ends the searches.
    for (const part of [this.#writer, this.#searches, this.#reader, this.#builder]) {
      await part[Symbol.asyncDispose]();
    }
  }

  /** Reads rows. A poll first asks `ifFound`, which is false if there are none. */
  #read(
    statement: string,
    parameters: readonly unknown[],
    { options, ifFound }: { readonly options: KvOptions | undefined; readonly ifFound: Condition },
  ): Promise<Row[]> {
    return this.#reader.run((session) => {
      const read = () => session.prepared<Row>(statement, parameters);
      return options?.poll ? session.mayHold(...ifFound).then((mayHold) => mayHold ? read() : []) : read();
    }, options);
  }

  /** Whether a query searches lists, of which none is known to have an index. */
  #scansLists({ table, has = [] }: DbFilter): boolean {
    return has.length > 0 && !has.some(({ field }) => this.#indexed.has(`${table}/${field}[]`));
  }

  #candidates(options?: KvOptions): FindCandidates {
    return async (query) =>
      this.#plans(query).length > 0
        ? await this.find({ ...query, has: undefined }, options)
        : (await selectRows(this.#searcher(options), query, CANDIDATES)).map(entryOf);
  }

  #plans(
    search: DbFilter & Partial<DbQuery>,
    { mayOrder = true }: { readonly mayOrder?: boolean } = {},
  ): IndexPlan[] {
    return plansFor(this.#compound.get(search.table)?.values() ?? [], search, { isWhole, mayOrder });
  }

  /** Runs each statement of a search by itself, so that none runs after the caller has given up. */
  #searcher(options?: KvOptions, isRead = false): Pick<PostgresSession, "query"> {
    return {
      query: <Result>(statement: string, parameters?: readonly unknown[]) =>
        isRead
          ? this.#reader.run((session) => session.query<Result>(statement, parameters), options)
          : this.#searches.query<Result>(statement, parameters, options),
    };
  }

  #hasIndex(table: string): (field: string) => boolean {
    return (field) => this.#indexed.has(`${table}/${field}`);
  }

  async #index(table: string, field: string): Promise<void> {
    const name = await missingIndex(this.#reader, table, field);
    if (name !== undefined) {
      this.#indexed.delete(`${table}/${field}`);
      this.#compound.get(table)?.delete(field);
      await indexField({ link: this.#builder, system: this.#options.system }, { name, table, field });
    }
    const fields = compoundOf(field);
    if (fields === undefined) this.#indexed.add(`${table}/${field}`);
    else this.#compound.set(table, new Map(this.#compound.get(table)).set(field, fields));
  }

  #linkOptions(connections: number): PostgresOptions<Tables> {
    const { postgres, address, schema, system: { clock }, log } = this.#options;
    return {
      ...{ postgres, address, connections, clock },
      prepare: async (session) => {
        const tables = await prepareTables(session, { schema, servers: address.servers.length });
        for (const warning of tables.warnings.filter((warning) => !this.#warned.has(warning))) {
          this.#warned.add(warning);
          log.warn(warning, { store: "postgres", server: session.server });
        }
        return tables;
      },
    };
  }
}

export default definePlugin({
  kind: "kv",
  name: "postgres",
  namespaces: true,
  async create({ address = "", namespace, tls, system, log }) {
    const schema = schemaOf(namespace);
    const [postgres, read] = [
      await loadPostgres(),
      await readPostgresAddress(address, { platform: system.platform, tls, schema }),
    ];
    return new PostgresKv({ postgres, address: read, schema, system, log });
  },
});
