/**
 * The `mysql` store, which uses the table `muon_kv` in MySQL or MariaDB. It also supports searches.
 *
 * @module
 */

import { DataLossCheck, type DataLossOptions } from "../../shared/data_loss.ts";
import {
  countAmongCandidates,
  findAmongCandidates,
  type RecentWrites,
  type RecentWritesQuery,
  SingleFlight,
  WatchRunner,
  type WithOrigin,
} from "../../../os/store/driver.ts";
import { loadMysql, MysqlClient } from "../client/mysql.ts";
import { type MysqlAddress, readMysqlAddress } from "../client/address.ts";
import { Connector, type MysqlDriver, type Query } from "../client/connection.ts";
import { literal } from "../client/literal.ts";
import { MysqlPool, type Workload } from "../client/pool.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { Db, DbFilter, DbQuery } from "../../../os/store/db.ts";
import {
  type KvAbilities,
  type KvChange,
  type KvDumped,
  type KvEntry,
  type KvListOptions,
  type KvOptions,
  type KvStep,
  markExpiring,
} from "../../../os/store/kv.ts";
import { listFieldOf } from "../../../os/store/names.ts";
import { SqlStore, SqlUniqueFields } from "../../../os/store/sql.ts";
import { Alterations } from "./alterations.ts";
import { MysqlConstraints } from "./constraints.ts";
import { type ExpiringEntry, readEntries, readPage, type SelectRows } from "./pages.ts";
import { MysqlSearch } from "./search.ts";
import {
  entryOf,
  IS_ALIVE_SQL,
  KEY_COLUMN,
  prepareTable,
  readOrigin,
  type Row,
  ROW_COLUMNS,
  type ServerSettings,
  tableOf,
} from "./table.ts";
import { MysqlWatches } from "./watch.ts";
import { acquireWriterNumber, MysqlWriter } from "./writer.ts";
import { endOfRange } from "../../../os/store/search.ts";
import { writtenSince } from "./written_since.ts";

/**
 * The SQL that begins the snapshot for a dump. It lifts the idle timeouts, because the session is idle while the reader
 * of the dump is busy.
 */
const BEGIN_SNAPSHOT_SQL =
  `SET wait_timeout = 86400 /*M! , idle_transaction_timeout = 0, idle_readonly_transaction_timeout = 0 */;
SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; START TRANSACTION WITH CONSISTENT SNAPSHOT`;

/** Options of {@link MysqlKv}. */
export interface MysqlKvOptions extends DataLossOptions {
  /** The loaded package `mysql2`. */
  readonly mysql: MysqlDriver;
  /** The address of the server. */
  readonly address: MysqlAddress;
  /** Name of the table. It is created if it is missing. */
  readonly table: string;
  /** The clock for timeouts and polling. */
  readonly clock: Clock;
  /** Receives one warning for each weakness in the server's configuration. */
  readonly log: Logger;
}

/** A store in MySQL or MariaDB. */
export class MysqlKv extends SqlStore implements Db, WithOrigin {
  readonly name = "mysql";
  readonly #options: MysqlKvOptions;
  readonly #pool: MysqlPool;
  readonly #closeController = new AbortController();
  readonly #reader: MysqlClient<ServerSettings>;
  readonly #writer: MysqlWriter;
  readonly #search: MysqlSearch;
  readonly #constraints: MysqlConstraints;
  protected readonly uniqueFields: SqlUniqueFields;
  readonly #watchRunner: WatchRunner;
  readonly #mysqlWatches: MysqlWatches;
  readonly #indexCreations = new SingleFlight<void>();
  readonly #loggedWarnings = new Set<string>();
  readonly #dataLoss: DataLossCheck;
  #maxPacketBytes = 0;

  /**
   * Creates the store, and connects at once to read the server's limit for the size of values. The table is created
   * only by the first operation.
   */
  static async open(options: MysqlKvOptions): Promise<MysqlKv> {
    const kv = new MysqlKv(options);
    try {
      const [row] = await kv.#reader.unprepared().run((query) =>
        query<{ packet: number }[]>("SELECT @@max_allowed_packet AS packet")
      );
      kv.#maxPacketBytes = row!.packet;
      // If the table exists, check it here, so that a table in a newer format is refused at once.
      if (await kv.isCreated()) await kv.#reader.run(() => Promise.resolve());
      return kv;
    } catch (error) {
      await kv[Symbol.asyncDispose]();
      throw error;
    }
  }

  constructor(options: MysqlKvOptions) {
    super();
    const { mysql, table, clock, address } = options;
    const maxConnections = address.max;
    this.#options = options;
    this.#dataLoss = new DataLossCheck("mysql-store", options);
    this.#pool = new MysqlPool(new Connector(mysql, address), clock);
    const reader = this.#reader = this.#createClient({ connections: maxConnections });
    const writer = this.#createClient(
      { connections: maxConnections },
      (query) => acquireWriterNumber(query, table),
    );
    const poller = this.#createClient({ connections: 1, session: "same" });
    const warn = (warning: string): void => this.#warnOnce(warning);
    const alterations = new Alterations({
      createClient: (workload) => this.#createClient(workload),
      clock,
      signal: this.#closeController.signal,
      warn,
    });
    this.#writer = new MysqlWriter(table, writer, { clock, warn });
    this.#search = new MysqlSearch(table, reader, alterations);
    this.#constraints = new MysqlConstraints(table, { reader, search: this.#search, alterations });
    this.uniqueFields = new SqlUniqueFields(this.#constraints, {
      get: (key) => this.get(key),
      find: (query) => this.find(query),
      commit: (steps, options) => this.#writer.commit(steps, options),
    });
    this.#watchRunner = new WatchRunner(clock, { keepsAlive: true });
    this.#mysqlWatches = new MysqlWatches(table, { reader, poller, clock });
  }

  /**
   * The store's abilities. A value may take only a quarter of the server's packet size, because a request contains the
   * value in Base64, and its fields a second time.
   */
  get can(): KvAbilities {
    const maxValueBytes = Math.min(64 * 2 ** 20, Math.floor(this.#maxPacketBytes / 4));
    return {
      steps: 1_000,
      durable: true,
      minTtl: 1,
      maxValue: maxValueBytes,
      keepTtl: true,
      ranges: true,
      snapshots: true,
    };
  }

  async get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    const sql =
      `SELECT ${KEY_COLUMN}, value, revision, expires FROM ${this.#options.table} WHERE ${KEY_COLUMN} = ? AND ${IS_ALIVE_SQL}`;
    const [row] = await this.#reader.run(
      (query) => query<(Row & { readonly expires: unknown })[]>(sql, [key]),
      options,
    );
    return row && markExpiring(entryOf(row), options?.withExpiry && row.expires !== null);
  }

  async commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    const revision = await this.uniqueFields.commit(steps, options);
    this.#mysqlWatches.wake();
    return revision;
  }

  async *list(prefix: string, options?: KvListOptions): AsyncGenerator<KvEntry, void> {
    for await (const { key, value, revision } of this.#entries(this.#reader, prefix, options)) {
      yield { key, value, revision };
    }
  }

  async isCreated(options?: KvOptions): Promise<boolean> {
    const sql =
      `SELECT 1 FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = '${this.#options.table}'`;
    return (await this.#reader.unprepared().run((query) => query<object[]>(sql), options)).length > 0;
  }

  watch(prefix: string, options?: KvOptions): AsyncIterable<KvChange> {
    return this.#watchRunner.run((session) => this.#mysqlWatches.follow(prefix, session), options);
  }

  async *dump(options?: KvOptions): AsyncGenerator<KvDumped, void> {
    let snapshotCount = 0;
    await using client: MysqlClient<unknown> = this.#createClient(
      { connections: 1, session: "exclusive" },
      async (query) => {
        if (snapshotCount++ > 0) throw client.error("unreachable", "the connection of a dump was lost");
        await query(BEGIN_SNAPSHOT_SQL);
        return {};
      },
    );
    yield* this.#entries(client, "", options);
  }

  writtenSince(request: RecentWritesQuery, options?: KvOptions): Promise<RecentWrites> {
    return this.#reader.run((query) => writtenSince(query, this.#options.table, request), options);
  }

  readOrigin({ create }: { readonly create: boolean }): Promise<number | undefined> {
    return this.#reader.run((query) => readOrigin(query, this.#options.table, create));
  }

  find(query: DbQuery, options?: KvOptions): Promise<KvEntry[]> {
    return query.has?.length
      ? findAmongCandidates((page) => this.#findEntries(page, options), query)
      : this.#findEntries(query, options);
  }

  async #findEntries(query: DbQuery, options?: KvOptions): Promise<KvEntry[]> {
    const { limit, bytes } = query;
    const selectRows: SelectRows = (columns, limit) =>
      this.#search.select(columns, { ...query, limit }, options);
    const rows =
      await (bytes === undefined ? selectRows<Row>(ROW_COLUMNS, limit) : readPage(selectRows, limit, bytes));
    return rows.map(entryOf);
  }

  async count({ table, where, has }: DbFilter, options?: KvOptions): Promise<number> {
    if (has?.length) {
      return await countAmongCandidates((page) => this.#findEntries(page, options), { table, where, has });
    }
    const [countRow] = await this.#search.select<{ count: number }>(
      "COUNT(*) AS count",
      { table, where },
      options,
    );
    return countRow!.count;
  }

  index(table: string, field: string): Promise<void> {
    // Create no index for a list field. MariaDB has no such index, and MySQL's index refuses rows with long items or
    // with items of another type.
    if (listFieldOf(field) !== undefined) return Promise.resolve();
    return this.#indexCreations.run(`${table}/${field}`, () => this.#search.index(table, field));
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#watchRunner.close();
    this.#closeController.abort(new MuonError("canceled", "The store is closed", { id: "muon.mysql" }));
    this.#pool[Symbol.dispose]();
    return Promise.resolve();
  }

  #entries(
    client: MysqlClient<unknown>,
    prefix: string,
    options: KvListOptions = {},
  ): AsyncGenerator<ExpiringEntry, void> {
    const { after, before, limit } = options;
    const { table } = this.#options;
    const whereClause = `${KEY_COLUMN} >= ${literal(prefix)} AND ${KEY_COLUMN} < ${
      literal(endOfRange(prefix, before))
    }`;
    return readEntries((sql) => client.run((query) => query(sql), options), {
      table,
      where: whereClause,
      after,
      limit,
    });
  }

  #createClient<ExtraState extends object>(
    workload: Workload,
    prepareExtra?: (query: Query) => Promise<ExtraState>,
  ): MysqlClient<ServerSettings & ExtraState> {
    const { address, table, clock } = this.#options;
    const prepareStoreTable = async (query: Query) => {
      const tableSettings = await prepareTable(query, table, {
        server: address.text,
        dataLoss: this.#dataLoss,
      });
      for (const warning of tableSettings.warnings) this.#warnOnce(warning);
      return { ...tableSettings, ...await prepareExtra?.(query) } as ServerSettings & ExtraState;
    };
    return new MysqlClient({ ...workload, pool: this.#pool, address, clock, prepare: prepareStoreTable });
  }

  #warnOnce(warning: string): void {
    if (this.#loggedWarnings.has(warning)) return;
    this.#loggedWarnings.add(warning);
    this.#options.log.warn(warning, { store: "mysql", server: this.#options.address.text });
  }
}

export default definePlugin({
  kind: "kv",
  name: "mysql",
  namespaces: true,
  async create({ address = "", namespace, acceptDataLoss, tls, system: { platform, clock }, log }) {
    const [driver, parsedAddress] = [await loadMysql(), await readMysqlAddress(address, { platform, tls })];
    return await MysqlKv.open({
      mysql: driver,
      address: parsedAddress,
      table: tableOf(namespace),
      clock,
      log,
      acceptDataLoss,
    });
  },
});
