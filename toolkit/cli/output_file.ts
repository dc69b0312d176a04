/**
 * Writes what a command makes to stdout, or to the file of `--out`.
 *
 * @module
 */

import { writeFile } from "node:fs/promises";
import { fileReason } from "../../runtime/system/file_error.ts";
import type { Io } from "./command.ts";
import { wrongUse } from "./command.ts";

/** The flag of commands that make a file. */
export const OUT_FLAG = { out: { type: "string", help: "File to write instead of stdout" } } as const;

/**
 * Writes a text.
 *
 * @param file Where to; `undefined`: to stdout.
 * @throws {CommandError} If the file cannot be written.
 */
export async function writeOutput(
  io: Pick<Io, "out" | "guest">,
  text: string,
  file: string | undefined,
): Promise<void> {
  if (file === undefined) return io.out(text);
  if (io.guest !== undefined) throw wrongUse("Files cannot be written here", "leave out --out");
  await writeFile(file, text).catch((error: NodeJS.ErrnoException) => {
    throw wrongUse(
      `Cannot write ${file}: ${fileReason(error)}`,
      "--out FILE in a folder that exists and is writable",
    );
  });
}
