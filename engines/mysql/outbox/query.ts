/**
 * Runs MySQL statements through `mysql2`, or through an ORM on top of it. Values are written into the statement's text
 * as literals, and not sent as parameters.
 *
 * @module
 */

import { literal } from "../client/literal.ts";
import { isBytes, looseText } from "../../../runtime/base/util/bytes.ts";
import {
  hasMethods,
  layerOfTransaction,
  type MysqlQueries,
  type Row,
  type Statement,
} from "../../../os/outbox/driver.ts";

/**
 * The table `muon_outbox` with a hint to use its primary key. Without the hint, the server may scan a small table in
 * full, and then waits for the rows of open transactions.
 */
export const OUTBOX_BY_PRIMARY_KEY = "muon_outbox FORCE INDEX (PRIMARY)";

/** The result of a statement that returns no rows. */
export interface ChangeResult {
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
  change(statement: Statement): Promise<ChangeResult>;
  /**
   * Asks the server whether a transaction is open. This method exists only on connections through an ORM, which does
   * not pass on the server's status.
   */
  hasTransaction?(): Promise<boolean>;
}

/** The bit of `serverStatus` that is set while a transaction is open. */
const IN_TRANSACTION_FLAG = 1;
/** MySQL's error number for a savepoint that does not exist. */
const NO_SUCH_SAVEPOINT = 1305;
/**
 * Query options that override the settings of the program's pool which would change the outbox's statements or result
 * rows.
 */
const PLAIN_QUERY_OPTIONS = {
  rowsAsArray: false,
  nestTables: false,
  namedPlaceholders: false,
  // This must be a function, because no other value overrides a `typeCast` function that the pool has.
  typeCast: (_: unknown, defaultCast: () => unknown): unknown => defaultCast(),
} as const;

/** Matches the name of an outbox table in a statement, unless the name is in a string literal. */
const TABLE_NAME_PATTERN = /(?<!')\bmuon_(?:outbox|outbox_locks|handled)\b/g;

/**
 * Wraps a connection so that its statements qualify each outbox table with `database`, whichever database the
 * connection currently uses.
 */
export function withDatabasePrefix(
  connection: MysqlConnection,
  database: string | undefined,
): MysqlConnection {
  if (database === undefined) return connection;
  const prefix = `\`${database.replaceAll("`", "``")}\`.`;
  const qualifyTableNames = ([sql, ...values]: Statement): Statement => [
    sql.replaceAll(TABLE_NAME_PATTERN, (table) => prefix + table),
    ...values,
  ];
  return {
    ...connection,
    query: (statement) => connection.query(qualifyTableNames(statement)),
    change: (statement) => connection.change(qualifyTableNames(statement)),
  };
}

/** Wraps a connection of `mysql2/promise` as a {@link MysqlConnection}. */
export function wrapMysqlClient(client: MysqlQueries): MysqlConnection {
  const run = async <Result>(statement: Statement): Promise<Result> =>
    (await client.query({ sql: inlineValues(statement), ...PLAIN_QUERY_OPTIONS }) as [Result])[0];
  return {
    query: async (statement) => decodeTextColumns(await run(statement)),
    async change(statement) {
      const { affectedRows, serverStatus } = await run<Record<"affectedRows" | "serverStatus", number>>(
        statement,
      );
      return { affectedRows, inTransaction: (serverStatus & IN_TRANSACTION_FLAG) !== 0 };
    },
  };
}

/**
 * Wraps a transaction of `mysql2` or of an ORM as a {@link MysqlConnection}. Returns `undefined` if the value is not a
 * transaction.
 */
export function wrapMysqlTransaction(transaction: unknown): MysqlConnection | undefined {
  // Accept only the promise API of `mysql2`. A connection of the callback API is recognized by its method `promise`.
  if (hasMethods(transaction, "beginTransaction") && !hasMethods(transaction, "promise")) {
    return wrapMysqlClient(transaction as MysqlQueries);
  }
  const layer = layerOfTransaction(transaction);
  if (layer?.change === undefined) return undefined;
  const { run, change } = layer;
  return {
    query: async (statement) =>
      decodeTextColumns(await run(transaction as never, inlineValues(statement), [])),
    change: async (statement) => ({
      affectedRows: await change(transaction as never, inlineValues(statement)),
      // ORMs do not pass on the server's status, so use the ORM's own view of the transaction.
      inTransaction: layer.isTransaction(Object(transaction)),
    }),
    // Test with a savepoint, because MySQL has no variable that shows an open transaction. Outside of a transaction,
    // the server forgets a savepoint at once, so its release fails.
    async hasTransaction() {
      // Send both statements together, because the release would also remove any savepoint that the program sets
      // between them.
      const statements = ["SAVEPOINT muon_outbox", "RELEASE SAVEPOINT muon_outbox"];
      try {
        await Promise.all(statements.map((sql) => change(transaction as never, sql)));
        return true;
      } catch (error) {
        if (errorNumberOf(error) === NO_SUCH_SAVEPOINT) return false;
        throw error;
      }
    },
  };
}

/**
 * Returns MySQL's error number for an error. Prisma wraps the server's error, in a way that depends on Prisma's
 * version.
 */
export function errorNumberOf(error: unknown): number {
  const { errno, meta } = Object(error);
  return Number(errno ?? meta?.driverAdapterError?.cause?.originalCode ?? meta?.code);
}

function inlineValues([text, ...values]: Statement): string {
  return text.replaceAll(
    /`[^`]*`|CAST\(\$(\d+) AS bigint\)|\$(\d+)/g,
    (match, bigintIndex, valueIndex) =>
      match.startsWith("`") ? match : literal(
        bigintIndex === undefined ? values[valueIndex - 1] as string : Number(values[bigintIndex - 1]),
      ),
  );
}

/**
 * Decodes all byte columns except `body` to strings. Text is stored as bytes, so that no collation treats two different
 * strings as equal.
 */
function decodeTextColumns(rows: Iterable<object>): Row[] {
  const decodeColumn = (
    [name, value]: [string, unknown],
  ): [string, unknown] => [name, isBytes(value) && name !== "body" ? looseText(value) : value];
  return Array.from(rows, (row) => Object.fromEntries(Object.entries(row).map(decodeColumn)));
}
