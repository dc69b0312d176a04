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
];
