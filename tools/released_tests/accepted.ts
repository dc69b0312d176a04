/**
 * What the tests of the last release may find changed. Any other failure is a break: repair the source. Empty both lists when
 * `LAST_RELEASE` changes.
 *
 * @module
 */

import type { AcceptedLine } from "./golden.ts";
import type { AcceptedFailure } from "./verdict.ts";

/** The accepted failures, sorted by file. None of them accepts a change of a golden file. */
export const ACCEPTED: readonly AcceptedFailure[] = [
  {
    file: "runtime/registry/denokv/denokv_test.ts",
    test: "a database that was cut, or damaged inside, over which denokv would abort the process",
    kind: "corrected wrong result",
    reason:
      "The test expects that muon checks a file before it opens it. That check dropped the locks of the " +
      "process, so confirmed writes were lost. A file that is damaged inside can now abort the process.",
    endsProcess: true,
  },
];

/** The accepted changes of golden files, sorted by file and line. */
export const ACCEPTED_LINES: readonly AcceptedLine[] = [];
