/**
 * What the tests of the last release may find changed. Any other failure is a break: repair the source. Empty both lists when
 * `LAST_RELEASE` changes.
 *
 * @module
 */

import type { AcceptedLine } from "./golden.ts";
import type { AcceptedFailure } from "./verdict.ts";

const SHARED_BY_TOKENS =
  "The test expects that two tokens of one account share a cached response. That let a " +
  "token get what the next service refuses it.";

/** The accepted failures, sorted by file. None of them accepts a change of a golden file. */
export const ACCEPTED: readonly AcceptedFailure[] = [
  {
    file: "os/cloudflare/cloudflare_test.ts",
    test: "refuses what is beyond Cloudflare's limits",
    kind: "corrected wrong result",
    reason:
      "The test expects that a list of 91 values is refused. That limit also refused a list of 46 values, " +
      "once their parsed forms were added.",
  },
  {
    file: "os/responses/caller_property_test.ts",
    test: "cached gives each call its own response, and an honest retry the stored one",
    kind: "corrected wrong result",
    reason: SHARED_BY_TOKENS,
  },
  {
    file: "os/responses/caller_test.ts",
    test: "cached ignores a new login",
    kind: "corrected wrong result",
    reason: SHARED_BY_TOKENS,
  },
  {
    file: "os/responses/caller_test.ts",
    test: "cached ignores a new login of an account that is a value",
    kind: "corrected wrong result",
    reason: SHARED_BY_TOKENS,
  },
  {
    file: "os/responses/caller_test.ts",
    test: "cached ignores a verified token that the handler only lists",
    kind: "corrected wrong result",
    reason: SHARED_BY_TOKENS,
  },
  {
    file: "os/responses/caller_test.ts",
    test: "cached takes another token of an account for a renewal only if muon sees its claims",
    kind: "corrected wrong result",
    reason: SHARED_BY_TOKENS,
  },
  {
    file: "os/sync/every_test.ts",
    test: "is told from an outage by the time of a run that preview 5 has stored",
    kind: "corrected wrong result",
    reason:
      "The test expects the guess that a late run of 793fbd99 means a changed schedule. That guess skipped a " +
      "time that an unchanged schedule had missed.",
  },
  {
    file: "os/workflow/deliberate_errors_test.ts",
    test: "still wait for resume if the node dies while it takes their errors back",
    kind: "corrected wrong result",
    reason:
      "The test expects that an unknown outcome reaches the method, and is then taken back out of the journal. A catch " +
      "could charge a second card. The run still waits for resume.",
  },
  {
    file: "runtime/registry/gossip/registry_test.ts",
    test: "a caller learns that a node advertises an address that nobody reaches",
    kind: "text of a message",
    reason:
      "The test expects that a member which knows nothing about a service blames a wrong interface. That was a guess.",
  },
  {
    file: "runtime/selector/registry_selector_test.ts",
    test: "the error for a service whose records have expired says how old they are",
    kind: "text of a message",
    reason: "The advice names the service's log before the clocks, because a full disk has the same effect.",
  },
  {
    file: "tests/doors/typed_calls_test.ts",
    test: "a list that stays stale fails the call after one repeat",
    kind: "corrected wrong result",
    reason:
      "The test expects that the client gives up after two requests. A quarter of the calls then failed while two " +
      "versions ran.",
  },
  {
    file: "tests/doors/typed_calls_test.ts",
    test: "the method gets no value that a guard has not seen",
    kind: "corrected wrong result",
    reason:
      "The test expects 400 for a request with the header of another path or query. That refused each login check " +
      "to which a proxy had copied the header. Such a request is plain REST, and the method gets what its URL has.",
  },
  {
    file: "tests/transports/error_details_test.ts",
    test: "Connect: what does not fit the protobuf type that it names arrives whole in a Struct",
    kind: "corrected wrong result",
    reason:
      "The test reads each detail as a Struct. The Structs are unchanged, but the details now follow under their " +
      "own types, by which clients of 793fbd99 look for them.",
  },
  {
    file: "toolkit/cli/golden_test.ts",
    test: "the text of each error in toolkit/ is in a golden file",
    kind: "private detail",
    reason: "The test reads the current source, which has texts that the golden files of the release lack.",
  },
];

const ORDER_BY_KEY = "The help promised an order across topics, which no broker keeps.";
const NEW_FLAG = "The help lists the new flag --no_effect.";
const UNDONE = "The advice was to retry a run that has undone a step, which retry refuses.";

/** The accepted changes of golden files, sorted by file and line. */
export const ACCEPTED_LINES: readonly AcceptedLine[] = [
  {
    file: "help.txt",
    line: 236,
    isPart: true,
    was: "same key",
    now: ["same topic and key"],
    kind: "text of a message",
    reason: ORDER_BY_KEY,
  },
  {
    file: "help.txt",
    line: 482,
    was: "prints its schemas. Of a service, the running versions are compared with each other.",
    now: [
      "prints its schemas. Of a service, the running versions are compared with each other.",
      "Without a word, it checks the files that muon.json lists for muon dev.",
    ],
    kind: "text of a message",
    reason: "muon check without a file was refused. The help says what it does now.",
  },
  {
    file: "help.txt",
    line: 802,
    isPart: true,
    was: "same key stay",
    now: ["same topic and key stay"],
    kind: "text of a message",
    reason: ORDER_BY_KEY,
  },
  {
    file: "help.txt",
    line: 802,
    isPart: true,
    was: 'a question"},',
    now: [
      'a question"},"no_effect":{"type":"boolean","help":"With resume: the blocked step has not taken effect, so it gets a new key"},',
    ],
    kind: "text of a message",
    reason: NEW_FLAG,
  },
  {
    file: "workflows.txt",
    line: 11,
    was: "     → muon workflows retry parcels ship --group 25afb74f",
    now: [
      "     → muon workflows parcels ship --group 25afb74f   # they have undone steps, so only new runs help",
    ],
    kind: "corrected wrong result",
    reason: UNDONE,
  },
  {
    file: "workflows.txt",
    line: 14,
    isPart: true,
    was: '"isFault":false',
    now: ['"isFault":false,"hasUndone":true'],
    kind: "corrected wrong result",
    reason: UNDONE,
  },
  {
    file: "workflows.txt",
    line: 299,
    was: "  --yes           Change all runs that fit the filter without a question",
    now: [
      "  --yes           Change all runs that fit the filter without a question",
      "  --no_effect     With resume: the blocked step has not taken effect, so it gets a new key",
    ],
    kind: "text of a message",
    reason: NEW_FLAG,
  },
];
