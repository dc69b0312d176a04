/**
 * What the tests of the last release may find changed. Any other failure is a break: repair the source. Empty both lists when
 * `LAST_RELEASE` changes.
 *
 * @module
 */

import type { AcceptedLine } from "./golden.ts";
import type { AcceptedFailure } from "./verdict.ts";

const EDITION_ADVICE = "On stderr, muon check also lists what the edition would change.";

/** The accepted failures, sorted by file. None of them accepts a change of a golden file. */
export const ACCEPTED: readonly AcceptedFailure[] = [
  {
    file: "os/auth/scheme_test.ts",
    test: "a scheme that is no word, or that browsers send, fails the start",
    kind: "corrected wrong result",
    reason:
      "The test expects a failed start for the setting auth_scheme, which a program of eefecb9 may have as its own. " +
      "The service now starts with a warning. The flag still fails.",
  },
  {
    file: "os/limits/backlog_test.ts",
    test: 'with {"rate":2,"burst":1}, half of the waiting events are deleted, and keep no turn',
    kind: "corrected wrong result",
    reason:
      "The test drops events in an interceptor, and its time limit expects that interceptor to run at each recheck. " +
      "It now runs at an event's turn, as in eefecb9, so the other events take 78 s instead of at most 73 s.",
  },
  ...[
    "a header that nobody reads",
    "a cookie that nobody reads",
    "a header that a guard removes unread",
    "a token for the account that the gateway names",
    "a renewed token that nobody reads",
    "a new login",
    "a new login of an account that is a value",
  ].map((what): AcceptedFailure => ({
    file: "os/responses/caller_test.ts",
    test: `cached heeds ${what}`,
    kind: "corrected wrong result",
    reason:
      "The test expects a miss for metadata that nobody reads, without a middleware in front. The call is now a hit, " +
      "as in eefecb9.",
  })),
  {
    file: "os/responses/misses_test.ts",
    test: "one warning names the header or value because of which a cache keeps missing",
    kind: "corrected wrong result",
    reason:
      "The test expects a warning about the misses that an unread header causes. These calls are now hits.",
  },
  {
    file: "toolkit/cli/commands/check_test.ts",
    test: "events of subscribe() and buckets outside of uses are compared, and --accept passes what it names",
    kind: "text of a message",
    reason: EDITION_ADVICE,
  },
  {
    file: "toolkit/cli/golden_test.ts",
    test: "the text of each error in toolkit/ is in a golden file",
    kind: "private detail",
    reason: "The test reads the current source, which has texts that the golden files of the release lack.",
  },
  {
    file: "toolkit/gateway/handlers/static_files_test.ts",
    test: "muon api serves a folder, with 304, ranges and a fallback for pages",
    kind: "corrected wrong result",
    reason:
      "The test expects about.html at /about without web. That second path passed the guards that programs of " +
      "eefecb9 have on the page's own path.",
  },
  {
    file: "runtime/selector/registry_selector_test.ts",
    test: "timeouts eject a node that answers other calls only for the endpoints that have had them",
    kind: "corrected wrong result",
    reason:
      "The test expects one count of failures for a node and all its methods, so that one failure extends an ejection. " +
      "Each method now has its own count, because answers of other methods kept a hanging method from being ejected.",
  },
];

/** The accepted changes of golden files, sorted by file and line. */
export const ACCEPTED_LINES: readonly AcceptedLine[] = [
  {
    file: "check.txt",
    line: 2,
    was: "! shop.orders 1.4.0: nothing to compare, no other version is running",
    now: [
      "! shop.orders 1.4.0: nothing to compare, no other version is running",
      "2> ! shop.orders 1.4.0 has no edition. This would change with edition: 2027",
      '2>     subscription to "payment.failed": The queue is durable, so the start fails with a broker that does not keep events.',
      "2>         → To accept such a broker, write durable: false.",
    ],
    kind: "text of a message",
    reason: EDITION_ADVICE,
  },
  {
    file: "check.txt",
    line: 5,
    was: "[]",
    now: [
      "[]",
      '2> {"note":"shop.orders 1.4.0 has no edition. This would change with edition: 2027"}',
      '2> {"note":"subscription to \\"payment.failed\\": The queue is durable, so the start fails with a broker that does not keep events.","next":"To accept such a broker, write durable: false."}',
    ],
    kind: "text of a message",
    reason: EDITION_ADVICE,
  },
];
