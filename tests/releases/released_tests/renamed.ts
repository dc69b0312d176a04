/**
 * The private exports that have another name than in the last release. Empty the table when `LAST_RELEASE` changes.
 *
 * Without an entry, the release's tests would get the release's own code for the old name, and so would no longer test the
 * current code. Types need no entry, because the tests run without a type check. `moved.ts` has the renamed files.
 *
 * @module
 */

import type { Renames } from "./private_names.ts";

/** For each path in the release, the new name for each old name. */
export const RENAMED: Renames = {};
