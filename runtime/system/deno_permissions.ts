/**
 * The advice for a start that Deno has denied a permission. Deno's own error names only the first missing flag.
 *
 * @module
 */

import { messageOf, MuonError } from "../model/errors.ts";
import { StartError } from "./start_error.ts";
import { failedImport, lacksPermission } from "./system_error.ts";

const ADVICE =
  "Run Deno with -A, or with the flags that a default service needs: --allow-net --allow-env --allow-sys --allow-read " +
  "--allow-write (docs/guides/install.md has narrower flags). ";

/** How many causes of an error are searched. Causes may form a cycle. */
const MAX_CAUSES = 8;

/** Whether a permission that Deno has denied is an error, or one of its causes. */
export function isForLackOfPermission(error: unknown): boolean {
  let cause = error;
  for (let depth = 0; depth < MAX_CAUSES && !lacksPermission(cause); depth++) cause = Object(cause).cause;
  return lacksPermission(cause);
}

/** As `failedImport`, for muon's first `import()`. With `lazy-dynamic-imports`, Deno needs the permission to read muon. */
export function failedFirstImport(cause: unknown): never {
  // When an import fails, Deno gives the reason only as a text.
  if (!messageOf(cause).startsWith("Requires read access to ")) failedImport(cause);
  throw new StartError(ADVICE + messageOf(cause), { cause });
}

/** Throws the error of a start again. If a missing permission has caused it, its message begins with all needed flags. */
export function failedStart(error: unknown): never {
  if (!isForLackOfPermission(error)) throw error;
  if (error instanceof StartError) throw new StartError(ADVICE + error.message, { cause: error.cause });
  if (!(error instanceof MuonError)) throw error;
  throw new MuonError(error.status, ADVICE + error.detail, { id: error.id, cause: error.cause });
}
