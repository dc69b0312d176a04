/**
 * The tests of the last release that may fail with the current source. Any other failure is a break: repair the source.
 * Empty the list when `LAST_RELEASE` changes.
 *
 * @module
 */

import type { AcceptedFailure } from "./verdict.ts";

/** The accepted failures, sorted by file. */
export const ACCEPTED: readonly AcceptedFailure[] = [];
