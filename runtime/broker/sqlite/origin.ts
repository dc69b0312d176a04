/**
 * The id of an events file. Its table is created only when it is asked for, so that opening a file writes nothing new.
 *
 * @module
 */

import type { EventsFile, OpenFile } from "./file.ts";

/** Returns the id that is stored in the file, and adds one if it has none. */
export async function storedIdOf(file: EventsFile): Promise<string | undefined> {
  const open = await file.current();
  return file.try(() => read(open)) ?? await file.writeDurably((current) => {
    current.sql("CREATE TABLE IF NOT EXISTS origin(id TEXT NOT NULL)").run();
    if (read(current) === undefined) current.sql("INSERT INTO origin VALUES (hex(randomblob(16)))").run();
    return read(current);
  });
}

function read({ sql }: OpenFile): string | undefined {
  if (sql("SELECT 1 FROM sqlite_master WHERE name = 'origin'").get() === undefined) return undefined;
  return sql("SELECT id FROM origin").get()?.id as string | undefined;
}
