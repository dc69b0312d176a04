/**
 * Writes the result of a command to stdout, or to the file that `--out` names.
 *
 * @module
 */

import { writeFile } from "node:fs/promises";
import { describeFileError } from "../../../runtime/base/system/file_error.ts";
import { type Io, wrongUse } from "../command.ts";

/** The flag `--out`, for commands that generate a file. */
export const OUT_FLAG = { out: { type: "string", help: "File to write instead of stdout" } } as const;

/**
 * Writes a text to a file or to stdout.
 *
 * @param file The file to write. If it is `undefined`, the text goes to stdout.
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
      `Cannot write ${file}: ${describeFileError(error)}`,
      "--out FILE in a folder that exists and is writable",
    );
  });
}
