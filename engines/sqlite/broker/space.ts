/**
 * Gives the free pages of the events file back to the file system.
 *
 * @module
 */

import type { SqlDatabase } from "../../../runtime/base/system/database.ts";

/** The file is shrunk only if it has more free space than this, in bytes. Smaller free space is left for new events. */
const MAX_SPARE_BYTES = 4_194_304;
/** How many database pages one step returns to the file system. */
const PAGES_PER_STEP = 1_024;
/**
 * A file without `auto_vacuum` is rewritten only if its data is smaller than this size, in bytes, because `VACUUM`
 * blocks.
 */
const MAX_VACUUM_BYTES = 16_777_216;

/** Returns the size of the file's free pages, in bytes, or 0 if the file cannot be read. */
export function freeBytesOf(database: SqlDatabase): number {
  try {
    const sql = "SELECT freelist_count * page_size AS bytes FROM pragma_freelist_count, pragma_page_size";
    return Number(database.prepare(sql).get()!.bytes);
  } catch {
    return 0;
  }
}

/** Shrinks the file in steps. Call this function outside of transactions. It throws if another process is writing. */
export function* shrinkDatabaseFile(database: SqlDatabase): Generator<void, void> {
  const readPragma = (name: string): number => Number(database.prepare(`PRAGMA ${name}`).get()![name]);
  const bytes = (pages: number): number => pages * readPragma("page_size");
  if (freeBytesOf(database) <= MAX_SPARE_BYTES) return;
  if (readPragma("auto_vacuum") === 0) {
    if (bytes(readPragma("page_count") - readPragma("freelist_count")) > MAX_VACUUM_BYTES) return;
    database.exec("PRAGMA auto_vacuum=INCREMENTAL; VACUUM");
  }
  for (
    let previousFree = Infinity, freePageCount;
    (freePageCount = readPragma("freelist_count")) > 0 && freePageCount < previousFree;
    previousFree = freePageCount
  ) {
    database.prepare(`PRAGMA incremental_vacuum(${PAGES_PER_STEP})`).all();
    yield;
  }
  database.exec("PRAGMA wal_checkpoint(TRUNCATE)");
}
