/**
 * Keeps the events file usable after another program has dropped or emptied tables in it.
 *
 * @module
 */

import {
  missingTables,
  type SqlDatabase,
  sqlFailure,
  writeAtomically,
} from "../../../runtime/base/system/database.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { addMissingColumns, EVENT_TABLES_SQL, type StatementCache } from "./schema.ts";

/**
 * Query for three positions. `drawn`: the last position that the sequence has assigned. `kept`: the last position that
 * is stored, or that retention has deleted. `passed`: the last position that a queue or a dead letter refers to.
 */
const POSITIONS_QUERY = `
SELECT coalesce((SELECT seq FROM sqlite_sequence WHERE name='event'), 0) AS drawn,
  max(coalesce((SELECT max(position) FROM event), 0), coalesce((SELECT max(position) FROM deleted), 0)) AS kept,
  max(coalesce((SELECT max(next) FROM queue), 0), coalesce((SELECT max(position) FROM dead), 0)) AS passed`;

/** Options of {@link Repairs}. */
export interface RepairsOptions {
  /** The open file. */
  readonly database: SqlDatabase;
  /** Returns the prepared statements of the file. */
  readonly sql: StatementCache;
  /** Path of the file, for the log. */
  readonly path: string;
  /** Logs what was lost. */
  readonly log: Logger;
}

/** Creates tables and columns that are missing, and keeps new positions ahead of those that queues have passed. */
export class Repairs {
  readonly #options: RepairsOptions;
  /**
   * SQLite's change counters at the last check that found nothing to repair. A repair updates neither counter, because
   * the repair may be rolled back.
   */
  #dataVersion: unknown;
  #schemaVersion: unknown;
  /** The position up to which a loss of events was logged. */
  #lossLoggedUpTo = 0;

  constructor(options: RepairsOptions) {
    this.#options = options;
  }

  /**
   * Repairs the file, inside or outside of a transaction. The file is checked only if another connection has written to
   * it.
   */
  run(): void {
    const version = this.#options.sql("PRAGMA data_version").get()!.data_version;
    if (version === this.#dataVersion) return;
    const created = this.#createTables();
    const advanced = this.#advanceSequence();
    if (!created && !advanced) this.#dataVersion = version;
  }

  /** Like {@link Repairs.run}, but if another process is writing, leaves the repair to the next call. */
  runUnlessLocked(): void {
    try {
      this.run();
    } catch (error) {
      if (sqlFailure(error) !== "locked") throw error;
    }
  }

  #createTables(): boolean {
    const { database, sql, path, log } = this.#options;
    const version = sql("PRAGMA schema_version").get()!.schema_version;
    if (version === this.#schemaVersion) return false;
    const tables = missingTables(database, EVENT_TABLES_SQL);
    if (tables.length === 0) {
      if (addMissingColumns(database)) return true;
      this.#schemaVersion = version;
      return false;
    }
    writeAtomically(database, () => database.exec(EVENT_TABLES_SQL));
    addMissingColumns(database);
    log.error("tables of the events file were dropped, and are created again: their rows are lost", {
      path,
      tables,
    });
    return true;
  }

  #advanceSequence(): boolean {
    const { database, sql, path, log } = this.#options;
    const { drawn: lastAssigned, kept: lastStored, passed: lastReferenced } = sql(POSITIONS_QUERY)
      .get() as Record<"drawn" | "kept" | "passed", number>;
    const highestPosition = Math.max(lastAssigned, lastStored, lastReferenced);
    if (highestPosition > lastStored && highestPosition !== this.#lossLoggedUpTo) {
      this.#lossLoggedUpTo = highestPosition;
      log.error("events were removed from the events file: those that were not handled are lost", { path });
    }
    if (highestPosition === lastAssigned) return false;
    writeAtomically(database, () => {
      sql("DELETE FROM sqlite_sequence WHERE name='event' AND seq<?").run(highestPosition);
      sql(`INSERT INTO sqlite_sequence SELECT 'event', CAST(? AS INTEGER)
        WHERE NOT EXISTS(SELECT 1 FROM sqlite_sequence WHERE name='event')`).run(highestPosition);
    });
    return true;
  }
}
