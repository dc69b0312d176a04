/**
 * The tables and indexes of a namespace in Cassandra.
 *
 * @module
 */

import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import { type CassandraClient, isOutdated } from "./client.ts";
import { columnsOf, creation, fieldsIn, nameOf, ownerOf } from "./format.ts";
import { SharedWork } from "../../../os/store/drivers/rows.ts";

/** How long the layout of a table is remembered, in ms. An old one costs time, but gives no wrong result. */
const REMEMBERED = 5_000;

/** How often a node is asked again that does not know a change of the schema yet, and the pause in ms. */
export const SPREADING = { tries: 40, pause: 100 } as const;

/** What a table has. */
export interface Layout {
  /** The fields with columns. */
  readonly fields: readonly string[];
  /** The columns with an index. */
  readonly indexes: readonly string[];
}

/** Whether a field can be searched. */
export function hasIndex(layout: Layout | undefined, field: string): boolean {
  return ["indexed", ...columnsOf(field)].every((column) => layout?.indexes.includes(column));
}

/** Reads and extends the schema. It sends no statement for what exists, so that an account needs no right to create. */
export class CassandraSchema {
  readonly #client: CassandraClient;
  readonly #namespace: string;
  readonly #clock: Clock;
  readonly #known = new Map<
    string,
    { readonly name: string; readonly layout: Layout; readonly at: number }
  >();
  readonly #preparing = new SharedWork<Layout>();

  constructor(client: CassandraClient, namespace: string, clock: Clock) {
    this.#client = client;
    this.#namespace = namespace;
    this.#clock = clock;
  }

  /** Returns the name of a table for statements. */
  nameOf(table: string): string {
    return this.#known.get(table)?.name ??
      `"${this.#client.keyspace}".${nameOf({ namespace: this.#namespace, table })}`;
  }

  /** Returns the tables that exist. */
  async tables(): Promise<string[]> {
    const rows = await this.#select<{ table_name: string; comment: string }>("table_name, comment", "tables");
    return rows.flatMap(({ table_name: name, comment }): string[] => {
      const owner = ownerOf(name, comment);
      if (owner !== "unknown") return owner?.namespace === this.#namespace ? [owner.table] : [];
      throw this.#client.error("refused", `the comment of the table ${name} must be 'muon NAMESPACE/TABLE'`);
    });
  }

  /** Returns the layout of a table, if it was read a short time ago. */
  recent(table: string): Layout | undefined {
    const known = this.#known.get(table);
    return known !== undefined && this.#clock.now() - known.at < REMEMBERED ? known.layout : undefined;
  }

  /** Reads the layout of a table. Returns `undefined` if it does not exist. */
  async read(table: string): Promise<Layout | undefined> {
    // The indexes come first: their columns are older.
    const indexes = await this.#select<{ options: Record<string, string> }>("options", "indexes", table);
    const columns = await this.#select<{ column_name: string }>("column_name", "columns", table);
    if (columns.length === 0) return void this.#known.delete(table);
    const layout = {
      fields: fieldsIn(columns.map(({ column_name }) => column_name)),
      indexes: indexes.map(({ options }) => options.target?.replaceAll('"', "") ?? ""),
    };
    this.#known.set(table, { name: this.nameOf(table), layout, at: this.#clock.now() });
    return layout;
  }

  /** Reads the layout of a table, and creates the table if it is missing. */
  prepare(table: string): Promise<Layout> {
    return this.#preparing.run(table, async () => {
      const layout = await this.read(table);
      if (layout !== undefined) return layout;
      await this.#client.define(creation(this.#client.keyspace, { namespace: this.#namespace, table }));
      return await this.read(table) ?? { fields: [], indexes: [] };
    });
  }

  /** Adds the columns and the indexes of a field, unless they exist. */
  async extend(table: string, field: string): Promise<Layout> {
    const layout = await this.prepare(table);
    if (hasIndex(layout, field)) return layout;
    const [name, [text, number]] = [this.nameOf(table), columnsOf(field)];
    if (!layout.fields.includes(field)) {
      await this.#alter(`ALTER TABLE ${name} ADD IF NOT EXISTS ("${text}" text, "${number}" double)`);
    }
    for (const column of ["indexed", text, number].filter((one) => !layout.indexes.includes(one))) {
      await this.#alter(`CREATE INDEX IF NOT EXISTS ON ${name} ("${column}") USING 'sai'`);
    }
    return await this.read(table) ?? layout;
  }

  /** A node lists a table or a column that another client creates before it can use it. */
  async #alter(cql: string): Promise<void> {
    for (let tries = 1;; tries++) {
      try {
        return await this.#client.define(cql);
      } catch (error) {
        if (!isOutdated(error) || tries === SPREADING.tries) throw error;
        await sleep(this.#clock, SPREADING.pause);
      }
    }
  }

  async #select<Row>(columns: string, from: string, table?: string): Promise<Row[]> {
    const names = table === undefined ? [] : [nameOf({ namespace: this.#namespace, table })];
    const cql = `SELECT ${columns} FROM system_schema.${from} WHERE keyspace_name = ?`;
    const pages = await Array.fromAsync(this.#client.pages<Row>(
      [table === undefined ? cql : `${cql} AND table_name = ?`, [this.#client.keyspace, ...names]],
      { fetchSize: () => 1_000 },
    ));
    return pages.flat();
  }
}
