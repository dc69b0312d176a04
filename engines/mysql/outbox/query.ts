/**
 * Runs statements of MySQL through `mysql2`, or through a layer above it. Values are part of a statement's text.
 *
 * @module
 */

import { literal } from "../../../runtime/engine_support/mysql_literal.ts";
import { isBytes, looseText } from "../../../runtime/util/bytes.ts";
import type { MysqlQueries } from "../../../os/outbox/orm/layer_types.ts";
import { hasMethods, layerOfTransaction } from "../../../os/outbox/orm/layers.ts";
import type { Row, Statement } from "../../../os/outbox/sql/rows.ts";

/** A scan of a small table would wait for the rows of open transactions. */
export const BY_POSITION = "muon_outbox FORCE INDEX (PRIMARY)";

/** What a statement without rows returns. */
export interface Changed {
  /** Number of affected rows. */
  readonly affectedRows: number;
  /** Whether a transaction is open after the statement. */
  readonly inTransaction: boolean;
}

/** A connection of the pool, or a transaction of the program. */
export interface MysqlConnection {
  /** Runs a query. */
  query(statement: Statement): Promise<Row[]>;
  /** Runs a statement that returns no rows. */
  change(statement: Statement): Promise<Changed>;
  /** Asks the server whether a transaction is open. Only a connection that does not get the server's status has this. */
  hasTransaction?(): Promise<boolean>;
}

/** A bit of `serverStatus`. */
const IN_TRANSACTION = 1;
/** The number of the server's error for a savepoint that does not exist. */
const NO_SUCH_SAVEPOINT = 1305;
/** The pool is the program's. These undo its settings that change statements or rows. */
const PLAIN = {
  rowsAsArray: false,
  nestTables: false,
  namedPlaceholders: false,
  // Only a function overrides a function.
  typeCast: (_: unknown, usual: () => unknown): unknown => usual(),
} as const;

/** A table in a statement, but not its name in quotes. */
const TABLE = /(?<!')\bmuon_(?:outbox|outbox_locks|handled)\b/g;

/** Returns the same connection, whose statements name a database with each table, whichever database is in use. */
export function inDatabase(on: MysqlConnection, database: string | undefined): MysqlConnection {
  if (database === undefined) return on;
  const prefix = `\`${database.replaceAll("`", "``")}\`.`;
  const qualified = ([sql, ...values]: Statement): Statement => [
    sql.replaceAll(TABLE, (table) => prefix + table),
    ...values,
  ];
  return {
    ...on,
    query: (statement) => on.query(qualified(statement)),
    change: (statement) => on.change(qualified(statement)),
  };
}

/** Runs statements on a connection of `mysql2/promise`. */
export function onClient(client: MysqlQueries): MysqlConnection {
  const run = async <Result>(statement: Statement): Promise<Result> =>
    (await client.query({ sql: textOf(statement), ...PLAIN }) as [Result])[0];
  return {
    query: async (statement) => withTexts(await run(statement)),
    async change(statement) {
      const { affectedRows, serverStatus } = await run<Record<"affectedRows" | "serverStatus", number>>(
        statement,
      );
      return { affectedRows, inTransaction: (serverStatus & IN_TRANSACTION) !== 0 };
    },
  };
}

/** Runs statements in a transaction of `mysql2` or of a layer. Returns `undefined` if the value is no transaction. */
export function onTransaction(given: unknown): MysqlConnection | undefined {
  // A connection with callbacks has the method `promise`.
  if (hasMethods(given, "beginTransaction") && !hasMethods(given, "promise")) {
    return onClient(given as MysqlQueries);
  }
  const layer = layerOfTransaction(given);
  if (layer?.change === undefined) return undefined;
  const { run, change } = layer;
  return {
    query: async (statement) => withTexts(await run(given as never, textOf(statement), [])),
    change: async (statement) => ({
      affectedRows: await change(given as never, textOf(statement)),
      // Layers do not pass on the server's status.
      inTransaction: layer.isTransaction(Object(given)),
    }),
    // MySQL has no variable for this, but it forgets a savepoint that was set outside of a transaction.
    async hasTransaction() {
      // Both are sent at once, because the release would also remove a savepoint that the program sets in between.
      const statements = ["SAVEPOINT muon_outbox", "RELEASE SAVEPOINT muon_outbox"];
      try {
        await Promise.all(statements.map((sql) => change(given as never, sql)));
        return true;
      } catch (error) {
        if (errorNumberOf(error) === NO_SUCH_SAVEPOINT) return false;
        throw error;
      }
    },
  };
}

/** Returns the number of the server's error. Prisma wraps that error, in a way that depends on its version. */
export function errorNumberOf(error: unknown): number {
  const { errno, meta } = Object(error);
  return Number(errno ?? meta?.driverAdapterError?.cause?.originalCode ?? meta?.code);
}

function textOf([text, ...values]: Statement): string {
  return text.replaceAll(
    /`[^`]*`|CAST\(\$(\d+) AS bigint\)|\$(\d+)/g,
    (found, number, other) =>
      found.startsWith("`")
        ? found
        : literal(number === undefined ? values[other - 1] as string : Number(values[number - 1])),
  );
}

/** Texts are stored as bytes, so that no collation takes two for the same. */
function withTexts(rows: Iterable<object>): Row[] {
  const decode = (
    [name, value]: [string, unknown],
  ): [string, unknown] => [name, isBytes(value) && name !== "body" ? looseText(value) : value];
  return Array.from(rows, (row) => Object.fromEntries(Object.entries(row).map(decode)));
}
