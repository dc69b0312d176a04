/**
 * The store `cassandra`: one table for each table, and a lightweight transaction for each write.
 *
 * @module
 */

import { bufferOf } from "../../../runtime/engine_support/node_streams.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import { sleep } from "../../../runtime/system/clock.ts";
import type { System } from "../../../runtime/system/platform.ts";
import { untilAborted } from "../../../runtime/util/async.ts";
import { plainBytes, utf8 } from "../../../runtime/util/bytes.ts";
import { refused } from "../../../os/store/abilities.ts";
import {
  bucketOf,
  byUtf8,
  isUnavailable,
  type KvDumped,
  type KvEntry,
  type KvListOptions,
  type KvOptions,
  type KvStep,
  nextRevision,
  throwIfAborted,
} from "../../../os/store/kv.ts";
import { PAGE, PageSizes, upToBytes } from "../../../os/store/ranges.ts";
import { checkQuery } from "../../../os/store/query_abilities.ts";
import type { Db, DbAbilities, DbFilter, DbQuery } from "../../../os/store/db.ts";
import { comparable, matches, rowOf } from "../../../os/store/memory_search.ts";
import { CassandraClient, isOutdated, parseCassandraAddress, type Statement } from "./client.ts";
import { columnsOf, indexCells, type Restriction, searchesOf, selection } from "./format.ts";
import { CassandraSchema, hasIndex, type Layout, SPREADING } from "./schema.ts";
import {
  Declared,
  FreshWork,
  inGroups,
  onlyStep,
  type Place,
  placeOf,
  prefixOf,
  SharedWork,
  tablesWith,
} from "../../../os/store/drivers/rows.ts";

/** The package does not tell that a response is arriving. So pages are small, and each counts as progress. */
const PAGES = { first: 4, bytes: 2 ** 20 } as const;
/** Maximum number of keys whose unconfirmed write is remembered. */
const DOUBTS = 10_000;
/** How often a new index is asked whether it is built, and the pause in ms. */
const BUILDING = { tries: 100, pause: 50 } as const;

/** The driver's 64-bit integer. */
interface Long {
  toNumber(): number;
}

interface Row {
  readonly key: string;
  readonly value: Uint8Array | null;
  /** `null` if only the cells of an index are left. */
  readonly revision: Long | null;
  /** In seconds. */
  readonly ttl: number | null;
}

/** The result of a transaction. If it was not applied, it has the revision that the row has. */
interface Outcome {
  readonly "[applied]": boolean;
  readonly revision?: Long | null;
}

/** A write of a value. */
interface Update {
  readonly value: Uint8Array;
  readonly revision: number;
  readonly ttl: number | undefined;
  /** What the row's revision must be; `null`: there is no row. */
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
  readonly #indexing = new SharedWork<void>();
  readonly #pageSizes = new PageSizes(PAGES);
  readonly #declared = new Declared();
  readonly #probing = new FreshWork<boolean>();
  /** The keys with a write that may have been accepted. Only a serial read settles that. */
  readonly #doubts = new Set<string>();
  #revision = 0;

  constructor(client: CassandraClient, namespace: string, system: System) {
    this.#client = client;
    this.#schema = new CassandraSchema(client, namespace, system.clock);
    this.#system = system;
  }

  async get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    const place = placeOf(key);
    const serial = this.#doubts.has(key);
    const entry = await untilAborted(this.#read(place, serial), options?.signal);
    if (serial) this.#doubts.delete(key);
    return entry;
  }

  async commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    const step = onlyStep(this.name, steps);
    if (step === undefined) return 0;
    throwIfAborted(options);
    const committing = this.#commit(placeOf(step.key), step, options);
    try {
      return await untilAborted(committing, options?.signal);
    } catch (error) {
      if (this.#doubts.add(step.key).size > DOUBTS) this.#doubts.delete(this.#doubts.values().next().value!);
      throw error;
    }
  }

  async *list(
    prefix: string,
    { after, signal, progressed }: KvListOptions = {},
  ): AsyncGenerator<KvEntry, void> {
    const first = bucketOf(after ?? "");
    for (const table of (await tablesWith(prefix, () => this.#schema.tables())).sort()) {
      if (table < first) continue;
      for await (
        const row of this.#scan(table, [], { after: table === first ? after : undefined, signal, progressed })
      ) {
        const entry = entryOf(table, row);
        if (entry.key.startsWith(prefix)) yield entry;
      }
    }
  }

  async *dump({ signal, progressed }: KvOptions = {}): AsyncGenerator<KvDumped, void> {
    for (const table of await this.#schema.tables()) {
      for await (const row of this.#scan(table, [], { signal, progressed })) {
        yield {
          ...entryOf(table, row),
          ttl: row.ttl === null ? undefined : Math.max(1, (row.ttl - 1) * 1_000),
        };
      }
    }
  }

  watch(): AsyncIterable<never> {
    return refused(this.name, "watch");
  }

  async find(query: DbQuery, { signal, progressed }: KvOptions = {}): Promise<KvEntry[]> {
    const { table, after, limit, bytes = Infinity } = query;
    let found: Row[] = [];
    await this.#search(query, async (restrictions) => {
      const rows: Row[] = [];
      let size = 0;
      const options = { after: after?.key, signal, progressed, fetchSize: Math.min(limit + 1, 4 * PAGE) };
      for await (const row of this.#scan(table, restrictions, options)) {
        if (!fits(row, query)) continue;
        size += row.value?.length ?? 0;
        if (rows.push(row) >= limit || size >= bytes) break;
      }
      const merged = found.length === 0 ? rows : rows.length === 0 ? found : this.#merge(found, rows);
      found = upToBytes(merged.slice(0, limit), bytes);
    });
    return found.map((row) => entryOf(table, row));
  }

  async count(filter: DbFilter, { signal, progressed }: KvOptions = {}): Promise<number> {
    // Two searches may find the same row.
    const keys = new Set<string>();
    await this.#search(filter, async (restrictions) => {
      for await (
        const row of this.#scan(filter.table, restrictions, { signal, progressed, fetchSize: 4 * PAGE })
      ) {
        if (fits(row, filter)) keys.add(row.key);
      }
    });
    return keys.size;
  }

  index(table: string, field: string): Promise<void> {
    return this.#indexing.run(`${table}/${field}`, async () => {
      const { fields } = await this.#schema.extend(table, field);
      await this.#built(table, field);
      await this.#repair(table, fields).catch((error) => {
        // Queries are right without it, so an account may be limited to reading.
        if (error?.failure !== "denied") throw error;
      });
      this.#declared.add(table, field);
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#client[Symbol.asyncDispose]();
  }

  async #read({ table, id }: Place, serial: boolean): Promise<KvEntry | undefined> {
    const statement = selection(this.#schema.nameOf(table), [["key = ?", id]]);
    const [row] = (await this.#client.read<Row>(statement, { serial })).rows;
    return row !== undefined && exists(row) ? entryOf(table, row) : undefined;
  }

  async #commit(
    place: Place,
    { value, revision, ttl }: KvStep,
    options?: KvOptions,
  ): Promise<number | undefined> {
    if (value === null && revision !== 0) {
      const cql = `DELETE FROM ${this.#schema.nameOf(place.table)} WHERE key = ? IF`;
      const outcome = await this.#client.write<Outcome>(
        revision === undefined
          ? [`${cql} EXISTS`, [place.id]]
          : [`${cql} revision = ?`, [place.id, revision]],
      );
      return revision === undefined || outcome?.["[applied]"] ? 0 : undefined;
    }
    if (value) {
      // Without a condition, any lower revision will do. The row tells if it has a higher one, or none.
      for (let current = revision;;) {
        const next = this.#nextRevision(current ?? 0);
        const isLower = revision === undefined && current !== 0;
        const condition: Update["condition"] = isLower ? ["<", next] : ["=", current || null];
        const outcome = await this.#update(place, { value, revision: next, ttl, condition }, options);
        if (outcome["[applied]"]) return next;
        if (revision !== undefined) return undefined;
        current = outcome.revision?.toNumber() ?? 0;
      }
    }
    for (;;) {
      const old = await this.#read(place, true);
      if (revision !== undefined && revision !== (old?.revision ?? 0)) return undefined;
      if (old === undefined || ttl === undefined) return 0;
      // Each cell has its own expiry, so all are written again, also those of the newest index.
      await this.#schema.read(place.table);
      const outcome = await this.#update(place, { ...old, ttl, condition: ["=", old.revision] }, options);
      if (outcome["[applied]"]) return old.revision;
    }
  }

  /** A deleted row leaves no trace, so revisions follow the clock. Random µs keep those of two processes apart. */
  #nextRevision(above: number): number {
    const { clock, random } = this.#system;
    this.#revision = nextRevision(this.#revision, clock.wall() + random.next());
    return Math.max(this.#revision, above + 1);
  }

  async #update({ table, id }: Place, update: Update, options: KvOptions | undefined): Promise<Outcome> {
    const { value, revision, ttl, condition: [operator, operand] } = update;
    // Cassandra counts from the start of the current second.
    const seconds = ttl === undefined ? 0 : Math.ceil(ttl / 1_000) + 1;
    const bytes = bufferOf(value);
    for (let tries = 0; tries < SPREADING.tries; tries++) {
      if (tries > 1) await sleep(this.#system.clock, SPREADING.pause);
      const known = tries === 0 ? this.#schema.recent(table) : undefined;
      const [cells, values] = indexCells(value, (known ?? await this.#schema.prepare(table)).fields);
      throwIfAborted(options);
      const outcome = await this.#client.write<Outcome>([
        `UPDATE ${this.#schema.nameOf(table)} USING TTL ? SET value = ?, revision = ?, ${cells} ` +
        `WHERE key = ? IF revision ${operator} ?`,
        [seconds, bytes, revision, ...values, id, operand],
      ]);
      if (outcome !== undefined) return outcome;
    }
    throw this.#client.error(
      "unreachable",
      `a node does not know the table ${this.#schema.nameOf(table)} yet`,
    );
  }

  /** Runs the searches that together find all rows of a query. */
  async #search(
    query: DbFilter,
    run: (restrictions: readonly Restriction[]) => Promise<void>,
  ): Promise<void> {
    const { table, where } = query;
    checkQuery(this, query);
    if (where.length === 0) return await run([]);
    const attempt = async (known: Layout | undefined) => {
      const layout = where.every(({ field }) => hasIndex(known, field)) ? known : await this.#layoutOf(table);
      const declared = this.#declared.of(table);
      checkQuery(this, query, (field) => layout ? hasIndex(layout, field) : declared.includes(field));
      if (layout === undefined) return;
      // First, or a row that is repaired in between would be missed by both.
      const behind: Restriction = ["indexed < ?", layout.fields.length];
      if (await this.#hasAny(table, behind)) await run([behind]);
      await inGroups(searchesOf(where), run);
    };
    // The table may have been dropped and created again.
    await attempt(this.#schema.recent(table)).catch((error) =>
      isOutdated(error) ? attempt(undefined) : Promise.reject(error)
    );
  }

  /** Reads the layout of a table, and creates the indexes again that it has lost. */
  async #layoutOf(table: string): Promise<Layout | undefined> {
    const layout = await this.#schema.read(table);
    const lost = this.#declared.of(table).filter((field) => layout && !hasIndex(layout, field));
    for (const field of lost) await this.index(table, field);
    return lost.length === 0 ? layout : await this.#schema.read(table);
  }

  /** Whether a search finds anything. Queries that run at the same time share it. */
  #hasAny(table: string, restriction: Restriction): Promise<boolean> {
    return this.#probing.run(`${table}/${restriction}`, async () => {
      const statement = selection(this.#schema.nameOf(table), [restriction]);
      const { rows, pageState } = await this.#client.read(statement, { fetchSize: 1 });
      return rows.length > 0 || Boolean(pageState);
    });
  }

  async *#scan(
    table: string,
    restrictions: readonly Restriction[],
    { after, signal, progressed, fetchSize = PAGE }: KvListOptions & { readonly fetchSize?: number },
  ): AsyncGenerator<Row, void> {
    let last = after?.slice(prefixOf(table).length) || undefined;
    // Two keys may have the same token.
    const from: Restriction[] = last === undefined ? [] : [["token(key) >= token(?)", last]];
    const statement = selection(this.#schema.nameOf(table), [...restrictions, ...from]);
    const paging = { fetchSize: () => this.#pageSizes.next(table, fetchSize), signal };
    try {
      for await (const page of this.#client.pages<Row>(statement, paging)) {
        this.#pageSizes.note(table, page);
        progressed?.();
        for (const row of page) {
          if (last !== undefined && inOrder(this.#positionOf(row.key), this.#positionOf(last)) <= 0) continue;
          last = undefined;
          if (exists(row)) yield row;
        }
      }
    } catch (error) {
      // The page may have been too large to arrive in time.
      this.#pageSizes.forget(table);
      throw error;
    }
  }

  #merge(some: readonly Row[], others: readonly Row[]): Row[] {
    const rows = new Map([...some, ...others].map((row) => [row.key, row]));
    return [...rows.keys()].map((key) => this.#positionOf(key)).sort(inOrder).map(({ key }) =>
      rows.get(key)!
    );
  }

  #positionOf(key: string): Position {
    return { key, token: this.#client.tokenOf(bufferOf(utf8(key))) };
  }

  /** Waits until the indexes of a field take queries. Nodes build them in the background. */
  async #built(table: string, field: string): Promise<void> {
    const [text, number] = columnsOf(field);
    const probe = selection(this.#schema.nameOf(table), [[
      `indexed = -1 AND "${text}" = '-' AND "${number}" = 0`,
    ]]);
    for (let tries = 1;; tries++) {
      try {
        return void await this.#client.read(probe);
      } catch (error) {
        if (!isUnavailable(error) && !isOutdated(error) || tries === BUILDING.tries) throw error;
        await sleep(this.#system.clock, BUILDING.pause);
      }
    }
  }

  /** Fills the indexes for the rows whose writers did not know all fields. */
  async #repair(table: string, fields: readonly string[]): Promise<void> {
    const statementOf = ({ key, value, revision, ttl }: Row): Statement => {
      const [cells, values] = indexCells(value!, fields);
      return [
        `UPDATE ${
          this.#schema.nameOf(table)
        } USING TTL ? SET ${cells} WHERE key = ? IF revision = ? AND indexed < ?`,
        [ttl === null ? 0 : ttl + 1, ...values, key, revision, fields.length],
      ];
    };
    const rows: Row[] = [];
    const flush = () => inGroups(rows.splice(0), (row) => this.#client.write(statementOf(row)));
    for await (const row of this.#scan(table, [["indexed < ?", fields.length]], {})) {
      if (rows.push(row) === PAGE) await flush();
    }
    await flush();
  }
}

interface Position {
  readonly key: string;
  readonly token: ReturnType<CassandraClient["tokenOf"]>;
}

function inOrder(a: Position, b: Position): number {
  return a.token.compare(b.token) || byUtf8(a.key, b.key);
}

function exists({ revision }: Row): boolean {
  return revision !== null;
}

function fits({ value }: Row, { where }: DbFilter): boolean {
  const row = where.length === 0 || value === null ? undefined : rowOf(value);
  return where.every((condition) => matches(comparable(row?.[condition.field]), condition));
}

function entryOf(table: string, { key, value, revision }: Row): KvEntry {
  return {
    key: prefixOf(table) + key,
    value: plainBytes(value ?? new Uint8Array()),
    revision: revision!.toNumber(),
  };
}

export default definePlugin({
  kind: "db",
  name: "cassandra",
  namespaces: true,
  async create({ address, namespace = "", system, tls }) {
    const parsed = parseCassandraAddress(address ?? "");
    return new CassandraDb(
      await CassandraClient.open(parsed, { platform: system.platform, tls }),
      namespace,
      system,
    );
  },
});
