/**
 * The store `mysql`: the table `muon_kv` in MySQL or MariaDB. It can search, too.
 *
 * @module
 */

import { loadMysql, type Mysql, MysqlLink, type Query } from "../../../../runtime/engine/mysql.ts";
import { type MysqlAddress, readMysqlAddress } from "../../../../runtime/engine/mysql_address.ts";
import { literal } from "../../../../runtime/engine/mysql_literal.ts";
import { definePlugin } from "../../../../runtime/plugin/plugin.ts";
import type { Clock } from "../../../../runtime/system/clock.ts";
import type { Logger } from "../../../../runtime/system/log.ts";
import type { Db, DbFilter, DbQuery } from "../../db.ts";
import {
  type KvAbilities,
  type KvChange,
  type KvDumped,
  type KvEntry,
  type KvListOptions,
  type KvOptions,
  type KvStep,
} from "../../kv.ts";
import { READ_ORIGIN, type WithOrigin } from "../../origin.ts";
import { Watches } from "../../watches.ts";
import { MysqlSearch } from "./search.ts";
import {
  ALIVE,
  COLUMNS,
  entryOf,
  KEY,
  type Limits,
  prepareTable,
  readOrigin,
  type Row,
  tableOf,
} from "./table.ts";
import { MysqlWatches } from "./watch.ts";
import { becomeWriter, MysqlWriter } from "./writer.ts";
import { endOfRange, PAGE } from "../../ranges.ts";

/** Options of {@link MysqlKv}. */
export interface MysqlKvOptions {
  /** The package. */
  readonly mysql: Mysql;
  /** The server. */
  readonly address: MysqlAddress;
  /** Name of the table. It is created if it is missing. */
  readonly table: string;
  /** Clock. */
  readonly clock: Clock;
  /** Told once of each weakness of the set-up. */
  readonly log: Logger;
}

/** A store in MySQL or MariaDB. */
export class MysqlKv implements Db, WithOrigin {
  readonly name = "mysql";
  readonly #options: MysqlKvOptions;
  /** Reads, writes, polls and builds of indexes have their own, so that no renewal of a lock waits behind a search. */
  readonly #links = new Set<MysqlLink<unknown>>();
  readonly #reader: MysqlLink<Limits>;
  readonly #writer: MysqlWriter;
  readonly #search: MysqlSearch;
  readonly #watches: Watches;
  readonly #changes: MysqlWatches;
  readonly #indexing = new Map<string, Promise<void>>();
  readonly #warned = new Set<string>();
  #packet = 0;

  /** Connects, because the server limits the size of values. */
  static async open(options: MysqlKvOptions): Promise<MysqlKv> {
    const kv = new MysqlKv(options);
    try {
      kv.#packet = await kv.#reader.run((_, { packet }) => Promise.resolve(packet));
      return kv;
    } catch (error) {
      await kv[Symbol.asyncDispose]();
      throw error;
    }
  }

  constructor(options: MysqlKvOptions) {
    const { table, clock, address: { max } } = options;
    this.#options = options;
    const reader = this.#reader = this.#link(max);
    this.#writer = new MysqlWriter(table, this.#link(max, (query) => becomeWriter(query, table)), clock);
    this.#search = new MysqlSearch(table, { reader, builder: this.#link(1) });
    this.#watches = new Watches(clock, { keepsAlive: true });
    this.#changes = new MysqlWatches(table, { reader, poller: this.#link(1), clock });
  }

  /** A request has a value as Base64, and its fields once more. */
  get can(): KvAbilities {
    const maxValue = Math.min(64 * 2 ** 20, Math.floor(this.#packet / 4));
    return { steps: 1_000, durable: true, minTtl: 1, maxValue, keepTtl: true, ranges: true };
  }

  async get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    const sql = `SELECT ${KEY}, value, revision FROM ${this.#options.table} WHERE ${KEY} = ? AND ${ALIVE}`;
    const [row] = await this.#reader.run((query) => query<Row[]>(sql, [key]), options);
    return row && entryOf(row);
  }

  async commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    const revision = await this.#writer.commit(steps, options);
    this.#changes.wake();
    return revision;
  }

  async *list(prefix: string, { signal, ...range }: KvListOptions = {}): AsyncGenerator<KvEntry, void> {
    const pages = this.#pages(prefix, range, (sql) => this.#reader.run((query) => query(sql), { signal }));
    for await (const rows of pages) yield* rows.map(entryOf);
  }

  watch(prefix: string, options?: KvOptions): AsyncIterable<KvChange> {
    return this.#watches.run((session) => this.#changes.follow(prefix, session), options);
  }

  async *dump(options?: KvOptions): AsyncGenerator<KvDumped, void> {
    let snapshots = 0;
    const link: MysqlLink<unknown> = this.#link(1, async (query) => {
      if (snapshots++ > 0) throw link.error("unreachable", "the connection of a dump was lost");
      await query(
        "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; START TRANSACTION WITH CONSISTENT SNAPSHOT",
      );
      return {};
    });
    try {
      for await (const rows of this.#pages("", {}, (sql) => link.run((query) => query(sql), options))) {
        for (const row of rows) {
          yield { ...entryOf(row), ttl: row.remaining === null ? undefined : row.remaining / 1_000 };
        }
      }
    } finally {
      this.#links.delete(link);
      await link[Symbol.asyncDispose]();
    }
  }

  [READ_ORIGIN]({ create }: { readonly create: boolean }): Promise<number | undefined> {
    return this.#reader.run((query) => readOrigin(query, this.#options.table, create));
  }

  async find(query: DbQuery, options?: KvOptions): Promise<KvEntry[]> {
    return (await this.#search.select<Row>(COLUMNS, query, options)).map(entryOf);
  }

  async count({ table, where }: DbFilter, options?: KvOptions): Promise<number> {
    const [row] = await this.#search.select<{ count: number }>(
      "COUNT(*) AS count",
      { table, where },
      options,
    );
    return row!.count;
  }

  index(table: string, field: string): Promise<void> {
    const id = `${table}/${field}`;
    const indexing = this.#indexing.get(id) ??
      this.#search.index(table, field).finally(() => this.#indexing.delete(id));
    this.#indexing.set(id, indexing);
    return indexing;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#watches.close();
    await Promise.all([...this.#links].map((link) => link[Symbol.asyncDispose]()));
  }

  async *#pages(
    prefix: string,
    { after = "", before, limit = Infinity }: KvListOptions,
    read: (sql: string) => Promise<Row[]>,
  ): AsyncGenerator<Row[], void> {
    const end = endOfRange(prefix, before);
    const range = `${KEY} >= ${literal(prefix)} AND ${KEY} < ${literal(end)} AND ${ALIVE}`;
    let from = literal(after);
    for (let left = limit; left > 0; left -= PAGE) {
      const rows = await read(
        `SELECT ${COLUMNS} FROM ${this.#options.table} FORCE INDEX (PRIMARY)
        WHERE ${KEY} > ${from} AND ${range} ORDER BY ${KEY} LIMIT ${Math.min(PAGE, left)}`,
      );
      yield rows;
      if (rows.length < PAGE) return;
      from = literal(rows.at(-1)!.key);
    }
  }

  #link<More extends object>(
    connections: number,
    more?: (query: Query) => Promise<More>,
  ): MysqlLink<Limits & More> {
    const { mysql, address, table, clock, log } = this.#options;
    const prepare = async (query: Query) => {
      const limits = await prepareTable(query, table, address.text);
      for (const warning of limits.warnings.filter((warning) => !this.#warned.has(warning))) {
        this.#warned.add(warning);
        log.warn(warning, { store: "mysql", server: address.text });
      }
      return { ...limits, ...await more?.(query) } as Limits & More;
    };
    const link = new MysqlLink({ mysql, address, connections, clock, prepare });
    this.#links.add(link as MysqlLink<unknown>);
    return link;
  }
}

export default definePlugin({
  kind: "kv",
  name: "mysql",
  namespaces: true,
  async create({ address = "", namespace, tls, system: { platform, clock }, log }) {
    const [mysql, read] = [await loadMysql(), await readMysqlAddress(address, { platform, tls })];
    return await MysqlKv.open({ mysql, address: read, table: tableOf(namespace), clock, log });
  },
});
