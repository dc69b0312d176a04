/**
 * Files with secrets and certificates that an address or a variable names.
 *
 * @module
 */

import { messageOf } from "../model/errors.ts";
import type { Platform } from "../system/platform.ts";
import { StartError } from "../system/start_error.ts";
import { settingsText } from "../util/text_file.ts";

/** What an engine reads its variables and files from. */
export type Environment = Pick<Platform, "env" | "files" | "tlsFaults">;

/**
 * Returns the text of a file.
 *
 * @param from `setting`: what names the file, for the error.
 * @throws {StartError} If it cannot be read. The message lacks the path, which may be the secret itself by mistake.
 */
export async function readNamedFile(
  path: string,
  from: { readonly setting: string; readonly platform: Environment | undefined },
): Promise<string> {
  const problem = (why: string) => new StartError(`Cannot read the file that ${from.setting} names: ${why}`);
  if (from.platform?.files === undefined) throw problem("there are no files here");
  const bytes = await from.platform.files.read(path).catch((error) => {
    throw problem(messageOf(error).replaceAll(path, "…"));
  });
  if (bytes === undefined) throw problem("it does not exist");
  return settingsText(bytes, problem);
}

/** Returns the text of the file that a variable names, or `undefined` if it is not set. */
export async function fileOfVariable(
  setting: string,
  platform: Environment | undefined,
): Promise<string | undefined> {
  const path = platform?.env(setting);
  return path ? await readNamedFile(path, { setting, platform }) : undefined;
}
