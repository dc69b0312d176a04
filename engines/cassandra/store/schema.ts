/**
 * The tables and indexes of a namespace in Cassandra.
 *
 * @module
 */

import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import { type CassandraClient, isOutdatedSchemaError } from "./client.ts";
import {
  cassandraTableNameOf,
  createTableStatement,
  indexColumnsOf,
  indexedFieldsIn,
  tableIdentityOf,
} from "./format.ts";
import { SingleFlight } from "../../../os/store/driver.ts";

/** How long the layout of a table is cached, in ms. An outdated layout costs time, but never gives a wrong result. */
const LAYOUT_CACHE_TTL = 5_000;

/** How many times to retry on a node that has not received a schema change yet, and the pause between two tries, in ms. */
export const SCHEMA_PROPAGATION_RETRY = { tries: 40, pause: 100 } as const;

/** The indexed fields and the indexes that a table has in Cassandra. */
export interface TableLayout {
  /** The fields that have index columns. */
  readonly fields: readonly string[];
  /** The columns with an index. */
  readonly indexes: readonly string[];
}

/** Whether all indexes exist that a search by the field needs. */
export function hasIndex(layout: TableLayout | undefined, field: string): boolean {
  return ["indexed", ...indexColumnsOf(field)].every((column) => layout?.indexes.includes(column));
}

/**
 * Reads and extends the schema. Sends no `CREATE` or `ALTER` for something that already exists, so that an account can
 * work without those permissions.
 */
export class CassandraSchema {
  readonly #client: CassandraClient;
  readonly #namespace: string;
  readonly #clock: Clock;
  readonly #cachedLayouts = new Map<
    string,
    { readonly name: string; readonly layout: TableLayout; readonly at: number }
  >();
  readonly #tableCreations = new SingleFlight<TableLayout>();

  constructor(client: CassandraClient, namespace: string, clock: Clock) {
    this.#client = client;
    this.#namespace = namespace;
    this.#clock = clock;
  }

  /** Returns the name of a table with its keyspace, for use in statements. */
  nameOf(table: string): string {
    return this.#cachedLayouts.get(table)?.name ??
      `"${this.#client.keyspace}".${cassandraTableNameOf({ namespace: this.#namespace, table })}`;
  }

  /** Returns the names of the existing tables of this namespace. */
  async tables(): Promise<string[]> {
    const rows = await this.#selectSchemaRows<{ table_name: string; comment: string }>(
      "table_name, comment",
      "tables",
    );
    return rows.flatMap(({ table_name: name, comment }): string[] => {
      const identity = tableIdentityOf(name, comment);
      if (identity !== "unknown") return identity?.namespace === this.#namespace ? [identity.table] : [];
      throw this.#client.error("refused", `the comment of the table ${name} must be 'muon NAMESPACE/TABLE'`);
    });
  }

  /** Returns the cached layout of a table, or `undefined` if it was not read recently. */
  cachedLayoutOf(table: string): TableLayout | undefined {
    const cachedLayout = this.#cachedLayouts.get(table);
    return cachedLayout !== undefined && this.#clock.now() - cachedLayout.at < LAYOUT_CACHE_TTL
      ? cachedLayout.layout
      : undefined;
  }

  /** Reads the layout of a table. Returns `undefined` if the table does not exist. */
  async read(table: string): Promise<TableLayout | undefined> {
    // Read the indexes before the columns. A column is created before its index, so the column of each index is then
    // found too.
    const indexRows = await this.#selectSchemaRows<{ options: Record<string, string> }>(
      "options",
      "indexes",
      table,
    );
    const columnRows = await this.#selectSchemaRows<{ column_name: string }>("column_name", "columns", table);
    if (columnRows.length === 0) return void this.#cachedLayouts.delete(table);
    const layout = {
      fields: indexedFieldsIn(columnRows.map(({ column_name }) => column_name)),
      indexes: indexRows.map(({ options }) => options.target?.replaceAll('"', "") ?? ""),
    };
    this.#cachedLayouts.set(table, { name: this.nameOf(table), layout, at: this.#clock.now() });
    return layout;
  }

  /** Reads the layout of a table, and creates the table if it is missing. */
  prepare(table: string): Promise<TableLayout> {
    return this.#tableCreations.run(table, async () => {
      const layout = await this.read(table);
      if (layout !== undefined) return layout;
      await this.#client.changeSchema(
        createTableStatement(this.#client.keyspace, { namespace: this.#namespace, table }),
      );
      return await this.read(table) ?? { fields: [], indexes: [] };
    });
  }

  /** Adds the columns and the indexes of a field, unless they exist. */
  async addField(table: string, field: string): Promise<TableLayout> {
    const layout = await this.prepare(table);
    if (hasIndex(layout, field)) return layout;
    const [tableName, [textColumn, numberColumn]] = [this.nameOf(table), indexColumnsOf(field)];
    if (!layout.fields.includes(field)) {
      await this.#alterSchema(
        `ALTER TABLE ${tableName} ADD IF NOT EXISTS ("${textColumn}" text, "${numberColumn}" double)`,
      );
    }
    for (
      const column of ["indexed", textColumn, numberColumn].filter((column) =>
        !layout.indexes.includes(column)
      )
    ) {
      await this.#alterSchema(`CREATE INDEX IF NOT EXISTS ON ${tableName} ("${column}") USING 'sai'`);
    }
    return await this.read(table) ?? layout;
  }

  /**
   * Runs a schema change, and retries while the node's schema is outdated. If another client creates a table or a
   * column, a node lists it before the node can use it.
   */
  async #alterSchema(cql: string): Promise<void> {
    for (let attemptCount = 1;; attemptCount++) {
      try {
        return await this.#client.changeSchema(cql);
      } catch (error) {
        if (!isOutdatedSchemaError(error) || attemptCount === SCHEMA_PROPAGATION_RETRY.tries) throw error;
        await sleep(this.#clock, SCHEMA_PROPAGATION_RETRY.pause);
      }
    }
  }

  async #selectSchemaRows<Row>(columns: string, from: string, table?: string): Promise<Row[]> {
    const tableNames = table === undefined
      ? []
      : [cassandraTableNameOf({ namespace: this.#namespace, table })];
    const cql = `SELECT ${columns} FROM system_schema.${from} WHERE keyspace_name = ?`;
    const pages = await Array.fromAsync(this.#client.pages<Row>(
      [table === undefined ? cql : `${cql} AND table_name = ?`, [this.#client.keyspace, ...tableNames]],
      { fetchSize: () => 1_000 },
    ));
    return pages.flat();
  }
}
