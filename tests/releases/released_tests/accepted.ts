/**
 * What the tests of the last release may find changed. Any other failure is a break: repair the source. Empty both lists when
 * `LAST_RELEASE` changes.
 *
 * @module
 */

import type { AcceptedLine } from "./golden.ts";
import type { AcceptedFailure } from "./verdict.ts";

/** The accepted failures, sorted by file. None of them accepts a change of a golden file. */
export const ACCEPTED: readonly AcceptedFailure[] = [];

/** The accepted changes of golden files, sorted by file and line. */
export const ACCEPTED_LINES: readonly AcceptedLine[] = [];
