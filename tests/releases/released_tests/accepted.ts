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
    file: "os/db/dates_test.ts",
    test: "a default date that is not stored gets one warning, which names the cure",
    kind: "corrected wrong result",
    reason: "The default of z.date() is stored, so there is nothing to warn of.",
  },
  {
    file: "os/db/dates_test.ts",
    test: "a value that needs no conversion keeps a form that needs none, so earlier releases can read it",
    kind: "corrected wrong result",
    reason: "The test expects that the default of z.date() is not stored.",
  },
  {
    file: "tests/doors/web_test.ts",
    test: "a wrong site is refused with its cause",
    kind: "corrected wrong result",
    reason: 'The test expects that hosts: ["*"] is refused, which now admits the domains of customers.',
  },
  {
    file: "toolkit/store/restore_test.ts",
    test: "a backup or a copy says if the store has changed between its pages",
    kind: "corrected wrong result",
    reason: "The test expects that the backup of a Worker is no snapshot.",
  },
  {
    file: "toolkit/store/restore_test.ts",
    test: "a backup in which a unique value has moved is restored with all rows, and without that rule",
    kind: "corrected wrong result",
    reason: "The test expects that the backup of a Worker is no snapshot.",
  },
];

/** The accepted changes of golden files, sorted by file and line. */
export const ACCEPTED_LINES: readonly AcceptedLine[] = [];
