/**
 * Makes `close` really close an SQLite connection on Bun before 1.4.4. There, a closed connection stays open until the
 * garbage collector has finalized its statements. The data in its write-ahead log would then be missing from a copy of
 * the file, or be written into a restored backup.
 *
 * @module
 */

import type { SqlDatabase, SqlStatement } from "../../runtime/base/system/database.ts";

declare const Bun: { gc(synchronous: boolean): void };

/** What muon uses of a connection of `node:sqlite`. */
export type Connection = Pick<SqlDatabase, "exec" | "prepare" | "close">;

/** Wraps a connection, so that `close` finalizes its statements, even those that callers still hold. Needs Bun. */
export function finalizingOnClose(connection: Connection): Connection {
  /** Maps each wrapper to Bun's statement. This map holds the only references to those statements. */
  let statementsByWrapper = new WeakMap<SqlStatement, SqlStatement>();

  function unwrap(wrapper: SqlStatement): SqlStatement {
    const statement = statementsByWrapper.get(wrapper);
    if (statement === undefined) throw new Error("database is not open");
    return statement;
  }

  return {
    exec: (sql) => connection.exec(sql),
    prepare(sql) {
      const wrapper: SqlStatement = {
        run: (...values) => unwrap(wrapper).run(...values),
        get: (...values) => unwrap(wrapper).get(...values),
        all: (...values) => unwrap(wrapper).all(...values),
      };
      statementsByWrapper.set(wrapper, connection.prepare(sql));
      return wrapper;
    },
    close() {
      statementsByWrapper = new WeakMap();
      Bun.gc(true);
      connection.close();
    },
  };
}
