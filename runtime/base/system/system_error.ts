/**
 * Classifies errors of the operating system, so that no other failure is mistaken for a missing file.
 *
 * @module
 */

import { messageOf } from "../model/errors.ts";
import { StartError } from "./start_error.ts";

/** The advice for an error that {@link isOutOfFiles} matches. */
export const RAISE_FILE_LIMIT =
  "raise the limit of open files with ulimit -n, or with LimitNOFILE in systemd";

/** Whether an error says that a path does not exist. */
export function isMissing(error: unknown): boolean {
  return hasCode(error, ["ENOENT", "ENOTDIR"]);
}

/** Whether an error says that the user's permissions, or Deno's permissions, forbid an operation. */
export function isDenied(error: unknown): boolean {
  return hasCode(error, ["EACCES", "EPERM"]) || lacksPermission(error);
}

/** Whether an error says that Deno was started without the permission for an operation. */
export function lacksPermission(error: unknown): boolean {
  return Object(error).name === "NotCapable";
}

/** Whether an error says that the process or the machine has reached its limit of open files and connections. */
export function isOutOfFiles(error: unknown): boolean {
  // Also match the message, because Bun and Deno give the reason for a failed import only as text.
  return hasCode(error, ["EMFILE", "ENFILE"]) ||
    /^EMFILE reading|Too many open files \(os error/.test(messageOf(error));
}

/** Whether an error has one of these system error codes, such as `EROFS`. */
export function hasCode(error: unknown, codes: readonly string[]): boolean {
  return codes.includes(Object(error).code);
}

/**
 * Returns the message of an error, followed by advice on how to fix the error.
 *
 * @param relocationAdvice Advice on how to choose another location. It is replaced with other advice if the process has too many
 *   open files, because another location would not help.
 */
export function withCure(error: unknown, relocationAdvice: string): string {
  return `${messageOf(error)}; ${isOutOfFiles(error) ? RAISE_FILE_LIMIT : relocationAdvice}`;
}

/** Rethrows the error of an `import()`. If the process has too many open files, adds advice on how to raise the limit. */
export function rethrowImportError(cause: unknown): never {
  if (!isOutOfFiles(cause)) throw cause;
  throw new StartError(`Cannot load a part of muon: ${messageOf(cause)}; ${RAISE_FILE_LIMIT}`, { cause });
}
