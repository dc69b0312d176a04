/**
 * Gives the free pages of the events file back to the file system.
 *
 * @module
 */

import type { SqlDatabase } from "../../system/database.ts";

/** Free space that is left for new events, in bytes. */
const SPARE = 4_194_304;
/** How many pages one step gives back. */
const PAGES = 1_024;
/** A file without `auto_vacuum` is rewritten only while its data is smaller than this, in bytes, as that blocks. */
const SMALL = 16_777_216;

/** Shrinks the file in steps. Call it outside of transactions. It throws if another process is writing. */
export function* shrink(database: SqlDatabase): Generator<void, void> {
  const pragma = (name: string): number => Number(database.prepare(`PRAGMA ${name}`).get()![name]);
  const bytes = (pages: number): number => pages * pragma("page_size");
  if (bytes(pragma("freelist_count")) <= SPARE) return;
  if (pragma("auto_vacuum") === 0) {
    if (bytes(pragma("page_count") - pragma("freelist_count")) > SMALL) return;
    database.exec("PRAGMA auto_vacuum=INCREMENTAL; VACUUM");
  }
  for (let before = Infinity, free; (free = pragma("freelist_count")) > 0 && free < before; before = free) {
    database.prepare(`PRAGMA incremental_vacuum(${PAGES})`).all();
    yield;
  }
  database.exec("PRAGMA wal_checkpoint(TRUNCATE)");
}
