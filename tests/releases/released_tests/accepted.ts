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
    file: "engines/googlepubsub/broker/googlepubsub_test.ts",
    test:
      "of a key that came in one pull only the oldest runs, and the others are not blamed for its failures",
    kind: "private detail",
    reason: "The test compares the whole result of a private method, which has a further member.",
  },
  {
    file: "os/store/servers_test.ts",
    test: "postgres: a refused write does not fail its batch, and a sorted range uses the index",
    kind: "private detail",
    reason:
      "The test writes its own statement, which lacks the condition of a new index that a row is not deleted.",
  },
  {
    file: "os/workflow/inspect/bulk_test.ts",
    test: "a wrong request about many runs gets a clear error",
    kind: "addition",
    reason: "The test expects that delete refuses several runs.",
  },
  {
    file: "os/workflow/inspect/orphans_test.ts",
    test: "the search for runs without code tells ended runs from others, and reads few entries",
    kind: "corrected wrong result",
    reason: "The test expects that runs which have ended count as due, and that 1,000 of them are live runs.",
  },
  ...Array.from({ length: 2 }, (): AcceptedFailure => ({
    file: "runtime/codec/packages_test.ts",
    test: "a missing package is named, with how to install it",
    kind: "text of a message",
    reason: "For each of two codecs, the test expects three installers. The error names that of the project.",
  })),
  {
    file: "os/workflow/undo_test.ts",
    test: "aborts a running step on another node, waits for it, and passes its output to the undo",
    kind: "private detail",
    reason:
      "The test expects that a cancellation takes the whole third of a lease, which was only its limit.",
  },
  {
    file: "runtime/registry/denokv/denokv_test.ts",
    test: "a missing package causes an error that says how to install it",
    kind: "text of a message",
    reason: "The test expects Deno's flag also on Bun. The error names only the cure for its own runtime.",
  },
  {
    file: "tests/events/external_topics_test.ts",
    test: "an external topic gets plain JSON, and the other topics keep their bytes",
    kind: "addition",
    reason: "The test lists the headers of an event with a date, which now also has Micro-Body-Hash.",
  },
  {
    file: "tests/manual/abilities_test.ts",
    test: "jetstream declares its pinned abilities",
    kind: "corrected wrong result",
    reason:
      "The test expects that JetStream declares patterns, although it refuses them for muon's own topics.",
  },
];

/** The accepted changes of golden files, sorted by file and line. */
export const ACCEPTED_LINES: readonly AcceptedLine[] = [
  {
    file: "get.txt",
    line: 125,
    was: "--registry_address, --namespace",
    now: ["--registry_address"],
    isPart: true,
    kind: "text of a message",
    reason: "The advice names --namespace only if another namespace has a service.",
  },
  {
    file: "workflows.txt",
    line: 268,
    was: "resume and cancel",
    now: ["resume, cancel and delete"],
    isPart: true,
    kind: "addition",
    reason: "delete takes a filter.",
  },
  {
    file: "workflows.txt",
    line: 308,
    was: "With a filter in the place of ID, these three count the runs that fit, ask, and change them all.",
    now: [],
    kind: "addition",
    reason: "The sentence moves behind that on delete.",
  },
  {
    file: "workflows.txt",
    line: 309,
    was: "delete removes a run that has ended or is blocked, and undoes nothing.",
    now: [
      "delete removes a run that has ended or is blocked, and undoes nothing.",
      "With a filter in the place of ID, these four count the runs that fit, ask, and change them all.",
      "delete then takes only runs that have ended.",
    ],
    kind: "addition",
    reason: "delete takes a filter.",
  },
  {
    file: "workflows.txt",
    line: 310,
    was: "their ids.",
    now: ["their ids, or with --latest."],
    isPart: true,
    kind: "addition",
    reason: "A list has a second order.",
  },
  {
    file: "workflows.txt",
    line: 313,
    was: "  --state TEXT    Only runs in this state, such as waiting, blocked or failed",
    now: ["  --state TEXT       Only runs in this state, such as waiting, blocked or failed"],
    kind: "addition",
    reason: "The help has two further flags, and a wider column for them.",
  },
  {
    file: "workflows.txt",
    line: 314,
    was: "  --prefix TEXT   Only runs whose ids begin with this text",
    now: ["  --prefix TEXT      Only runs whose ids begin with this text"],
    kind: "addition",
    reason: "The help has two further flags, and a wider column for them.",
  },
  {
    file: "workflows.txt",
    line: 315,
    was: "  --step TEXT     Only runs that have failed or are blocked in this step",
    now: ["  --step TEXT        Only runs that have failed or are blocked in this step"],
    kind: "addition",
    reason: "The help has two further flags, and a wider column for them.",
  },
  {
    file: "workflows.txt",
    line: 316,
    was: "  --group TEXT    Only runs of this group of failures, as the overview names it",
    now: ["  --group TEXT       Only runs of this group of failures, as the overview names it"],
    kind: "addition",
    reason: "The help has two further flags, and a wider column for them.",
  },
  {
    file: "workflows.txt",
    line: 317,
    was: "  --account TEXT  Only runs of this account; with ID, whose run is meant",
    now: [
      "  --account TEXT     Only runs of this account; with ID, whose run is meant",
      "  --older_than TIME  Only runs that ended at least this long ago, such as 30d",
      "  --latest           List the latest runs first, by their start",
    ],
    kind: "addition",
    reason: "The help has two further flags, and a wider column for them.",
  },
  {
    file: "workflows.txt",
    line: 318,
    was: "  --after TEXT    Continue a list after this id",
    now: ["  --after TEXT       Continue a list after this id"],
    kind: "addition",
    reason: "The help has two further flags, and a wider column for them.",
  },
  {
    file: "workflows.txt",
    line: 319,
    was: "  --first N       List so many runs (default: 50)",
    now: ["  --first N          List so many runs (default: 50)"],
    kind: "addition",
    reason: "The help has two further flags, and a wider column for them.",
  },
  {
    file: "workflows.txt",
    line: 320,
    was: "  --yes           Change all runs that fit the filter without a question",
    now: ["  --yes              Change all runs that fit the filter without a question"],
    kind: "addition",
    reason: "The help has two further flags, and a wider column for them.",
  },
  {
    file: "workflows.txt",
    line: 321,
    was: "  --no_effect     With resume: the blocked step has not taken effect, so it gets a new key",
    now: ["  --no_effect        With resume: the blocked step has not taken effect, so it gets a new key"],
    kind: "addition",
    reason: "The help has two further flags, and a wider column for them.",
  },
  {
    file: "workflows.txt",
    line: 322,
    was: "  --values        Also show the input, outputs, signals, errors and result of a run",
    now: ["  --values           Also show the input, outputs, signals, errors and result of a run"],
    kind: "addition",
    reason: "The help has two further flags, and a wider column for them.",
  },
  {
    file: "workflows.txt",
    line: 323,
    was: "  --out TEXT      File to write instead of stdout",
    now: ["  --out TEXT         File to write instead of stdout"],
    kind: "addition",
    reason: "The help has two further flags, and a wider column for them.",
  },
  {
    file: "workflows.txt",
    line: 324,
    was: "  --json          Print JSON",
    now: ["  --json             Print JSON"],
    kind: "addition",
    reason: "The help has two further flags, and a wider column for them.",
  },
  {
    file: "workflows.txt",
    line: 325,
    was: "  --timeout TIME  Time for each call (default: 5s)",
    now: ["  --timeout TIME     Time for each call (default: 5s)"],
    kind: "addition",
    reason: "The help has two further flags, and a wider column for them.",
  },
  {
    file: "workflows.txt",
    line: 333,
    was: "  muon workflows retry orders fulfil --step ship",
    now: [
      "  muon workflows retry orders fulfil --step ship",
      "  muon workflows delete orders fulfil --state done --older_than 30d",
    ],
    kind: "addition",
    reason: "The help has a further example.",
  },
];
