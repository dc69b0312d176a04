/**
 * The tests of the last release that may fail with the current source. Any other failure is a break: repair the source.
 * Empty the list when `LAST_RELEASE` changes.
 *
 * @module
 */

import type { AcceptedFailure } from "./verdict.ts";

const UNREAD_METADATA =
  "The test expects a hit although unread metadata differs. A middleware in front may have read " +
  "that metadata, so the hit could give one user the response of another. The call is now a miss.";

/** The accepted failures, sorted by file. */
export const ACCEPTED: readonly AcceptedFailure[] = [
  {
    file: "os/auth/authenticator_test.ts",
    test: "the accounts of the latest 10,000 tokens are kept, and no handler can change one",
    kind: "private detail",
    reason:
      "The test expects the 10,001st token to push the first out of the cache. The cache now keeps 32,768 short tokens.",
  },
  {
    file: "os/outbox/mysql_outbox_test.ts",
    test: "locks and leases have the names that other releases use",
    kind: "private detail",
    reason:
      "The test lists all rows of muon_outbox_locks. The expected rows are still there, beside the lease of a lane.",
  },
  {
    file: "os/outbox/outbox_arguments_test.ts",
    test: "first records an id for each handler, under the names that other releases use",
    kind: "private detail",
    reason:
      "The test lists all rows of muon_handled. The expected rows are still there, beside new rows for each method.",
  },
  {
    file: "os/outbox/postgres_outbox_test.ts",
    test: "has its tables in the first schema of the search path",
    kind: "private detail",
    reason: "The test expects one row in muon_handled. A key now has three rows, all in the expected schema.",
  },
  {
    file: "os/outbox/postgres_outbox_test.ts",
    test: "a transaction whose search path leads elsewhere gets advice, and no tables",
    kind: "corrected wrong result",
    reason:
      "The test expects an error for a transaction with another search path. Its event now goes to the outbox.",
  },
  {
    file: "os/responses/caller_property_test.ts",
    test: "cached gives each call its own response, and an honest retry the stored one",
    kind: "corrected wrong result",
    reason: UNREAD_METADATA,
  },
  ...[
    "cached ignores a header that nobody reads",
    "cached ignores a cookie that nobody reads",
    "cached ignores a token for the account that the gateway names",
    "cached ignores a renewed token that nobody reads",
    "cached ignores a new login",
    "cached ignores a new login of an account that is a value",
  ].map((test): AcceptedFailure => ({
    file: "os/responses/caller_test.ts",
    test,
    kind: "corrected wrong result",
    reason: UNREAD_METADATA,
  })),
  {
    file: "os/responses/caller_test.ts",
    test: "cached runs the handler for a call that differs from eight responses in a row",
    kind: "private detail",
    reason:
      "The test expects a miss at the limit of variants for one key. These calls now have their own keys, and all hit.",
  },
  {
    file: "os/workflow/faults_test.ts",
    test: "tries runs that have lost three nodes one at a time, and blocks a run that has lost ten",
    kind: "corrected wrong result",
    reason:
      "The test expects ten takeovers in a row, each after the same lease. A step that blocks for longer was never " +
      "recorded, so the lease now doubles from the second takeover. With that time, the runs are tried in the same order.",
  },
  {
    file: "runtime/registry/file/file_test.ts",
    test: "a node stays alive while its file cannot be read",
    kind: "corrected wrong result",
    reason:
      "The test expects no nodes when the process has too many open files. The lookup now rejects with that cause.",
  },
  {
    file: "toolkit/cli/golden_test.ts",
    test: "the commands in golden/store.txt print what it shows",
    kind: "text of a message",
    reason: "The help of muon store has a further line, for the action drop_unique.",
  },
  {
    file: "toolkit/cli/golden_test.ts",
    test: "the commands in golden/dev.txt print what it shows",
    kind: "corrected wrong result",
    reason:
      "The test expects muon dev to give up a start after 30 s. It now reports the slow start, and waits.",
  },
  {
    file: "toolkit/cli/golden_test.ts",
    test: "the commands in golden/help.txt print what it shows",
    kind: "text of a message",
    reason: "The help has further lines.",
  },
  {
    file: "toolkit/cli/golden_test.ts",
    test: "the text of each error in toolkit/ is in a golden file",
    kind: "text of a message",
    reason: "The golden files of the release cannot have the texts of newer errors.",
  },
  ...Object.entries({
    api: "muon api also lists its further paths. In JSON, they are a new member.",
    sidecar: "The sidecar lists its paths.",
    workflows:
      "muon workflows and doctor also count failed runs. In JSON, they are new members. The help has new flags.",
    new: "The list of a new project's files also has web.ts.",
  }).map(([name, reason]): AcceptedFailure => ({
    file: "toolkit/cli/golden_test.ts",
    test: `the commands in golden/${name}.txt print what it shows`,
    kind: "text of a message",
    reason,
  })),
  {
    file: "toolkit/web/page_test.ts",
    test: "the bundled page has at most 40 kB, compressed",
    kind: "private detail",
    reason: "The page also shows payloads and routes, and has a little more than 40 kB.",
  },
];
