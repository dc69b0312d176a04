/**
 * The unique id of an events file. The id's table is created only when the id is requested, so that merely opening a
 * file writes nothing new.
 *
 * @module
 */

import type { EventsFile, OpenFile } from "./file.ts";

/** Returns the id that is stored in the file. If the file has no id yet, generates and stores one. */
export async function storedIdOf(file: EventsFile): Promise<string | undefined> {
  const openedFile = await file.current();
  return file.repairAndRead(() => readId(openedFile)) ?? await file.writeDurably((current) => {
    current.sql("CREATE TABLE IF NOT EXISTS origin(id TEXT NOT NULL)").run();
    if (readId(current) === undefined) current.sql("INSERT INTO origin VALUES (hex(randomblob(16)))").run();
    return readId(current);
  });
}

function readId({ sql }: OpenFile): string | undefined {
  if (sql("SELECT 1 FROM sqlite_master WHERE name = 'origin'").get() === undefined) return undefined;
  return sql("SELECT id FROM origin").get()?.id as string | undefined;
}
