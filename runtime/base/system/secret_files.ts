/**
 * Reads files with secrets and certificates, whose paths are given in an address or an environment variable.
 *
 * @module
 */

import { messageOf } from "../model/errors.ts";
import type { Platform } from "./platform.ts";
import { StartError } from "./start_error.ts";
import { fileText } from "../util/text_file.ts";

/** The part of the platform from which an engine reads environment variables and files. */
export type Environment = Pick<Platform, "env" | "files" | "tlsFaults">;

/**
 * Returns the text of a file.
 *
 * @param from `setting`: the option or variable that gives the path, for the error message.
 * @throws {StartError} If the file cannot be read. The message leaves out the path, because a user may have given the
 *   secret itself instead of a path.
 */
export async function readNamedFile(
  path: string,
  from: { readonly setting: string; readonly platform: Environment | undefined },
): Promise<string> {
  const createError = (reason: string) =>
    new StartError(`Cannot read the file that ${from.setting} names: ${reason}`);
  if (from.platform?.files === undefined) throw createError("there are no files here");
  const bytes = await from.platform.files.read(path).catch((error) => {
    throw createError(messageOf(error).replaceAll(path, "…"));
  });
  if (bytes === undefined) throw createError("it does not exist");
  return fileText(bytes, createError);
}

/** Returns the text of the file whose path is in an environment variable, or `undefined` if the variable is not set. */
export async function readFileFromVariable(
  setting: string,
  platform: Environment | undefined,
): Promise<string | undefined> {
  const path = platform?.env(setting);
  return path ? await readNamedFile(path, { setting, platform }) : undefined;
}
