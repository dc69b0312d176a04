/**
 * Tells errors of the operating system apart, so that no failure is taken for a missing file.
 *
 * @module
 */

import { messageOf } from "../model/errors.ts";
import { StartError } from "./start_error.ts";

/** What to do about an error for which {@link isOutOfFiles} holds. */
export const RAISE_FILE_LIMIT =
  "raise the limit of open files with ulimit -n, or with LimitNOFILE in systemd";

/** Whether an error says that a path does not exist. */
export function isMissing(error: unknown): boolean {
  return hasCode(error, ["ENOENT", "ENOTDIR"]);
}

/** Whether the rights of the user, or the permissions of Deno, forbid an operation. */
export function isDenied(error: unknown): boolean {
  return hasCode(error, ["EACCES", "EPERM"]) || lacksPermission(error);
}

/** Whether Deno was started without the permission for an operation. */
export function lacksPermission(error: unknown): boolean {
  return Object(error).name === "NotCapable";
}

/** Whether the process or the machine may open no further file or connection. */
export function isOutOfFiles(error: unknown): boolean {
  // When an import fails, Bun and Deno give the reason only as a text.
  return hasCode(error, ["EMFILE", "ENFILE"]) ||
    /^EMFILE reading|Too many open files \(os error/.test(messageOf(error));
}

/** Whether an error has one of these codes of the system, such as `EROFS`. */
export function hasCode(error: unknown, codes: readonly string[]): boolean {
  return codes.includes(Object(error).code);
}

/**
 * Returns the message of an error, followed by the setting that cures the error.
 *
 * @param move Says how to choose another place. It is left out if another place would not help.
 */
export function withCure(error: unknown, move: string): string {
  return `${messageOf(error)}; ${isOutOfFiles(error) ? RAISE_FILE_LIMIT : move}`;
}

/** Throws the error of an `import()` again, with the cure if the process is out of files. */
export function failedImport(cause: unknown): never {
  if (!isOutOfFiles(cause)) throw cause;
  throw new StartError(`Cannot load a part of muon: ${messageOf(cause)}; ${RAISE_FILE_LIMIT}`, { cause });
}
