/**
 * Adds advice to the error when a start fails because Deno has denied a permission. Deno's own error names only the
 * first missing flag.
 *
 * @module
 */

import { messageOf, MuonError } from "../model/errors.ts";
import { StartError } from "./start_error.ts";
import { lacksPermission, rethrowImportError } from "./system_error.ts";

const PERMISSION_ADVICE =
  "Run Deno with -A, or with the flags that a default service needs: --allow-net --allow-env --allow-sys --allow-read " +
  "--allow-write (docs/guides/install.md has narrower flags). ";

/** How many causes of an error are searched. Causes may form a cycle. */
const MAX_CAUSES = 8;

/** Whether an error, or one of its causes, is Deno's denial of a permission. */
export function isForLackOfPermission(error: unknown): boolean {
  let cause = error;
  for (let depth = 0; depth < MAX_CAUSES && !lacksPermission(cause); depth++) cause = Object(cause).cause;
  return lacksPermission(cause);
}

/**
 * Like `rethrowImportError`, but for muon's first `import()`. With `lazy-dynamic-imports`, Deno needs permission to read
 * muon's own files.
 */
export function failedFirstImport(cause: unknown): never {
  // Match the message, because Deno gives the reason for a failed import only as text.
  if (!messageOf(cause).startsWith("Requires read access to ")) rethrowImportError(cause);
  throw new StartError(PERMISSION_ADVICE + messageOf(cause), { cause });
}

/**
 * Rethrows a startup error. If a missing permission has caused the error, the new message begins with all the flags
 * that are needed.
 */
export function rethrowWithPermissionAdvice(error: unknown): never {
  if (!isForLackOfPermission(error)) throw error;
  if (error instanceof StartError) {
    throw new StartError(PERMISSION_ADVICE + error.message, { cause: error.cause });
  }
  if (!(error instanceof MuonError)) throw error;
  throw new MuonError(error.status, PERMISSION_ADVICE + error.detail, { id: error.id, cause: error.cause });
}
