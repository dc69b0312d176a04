/**
 * What the tests of the last release may find changed. Any other failure is a break: repair the source. Empty both lists when
 * `LAST_RELEASE` changes.
 *
 * @module
 */

import type { AcceptedLine } from "./golden.ts";
import type { AcceptedFailure } from "./verdict.ts";

const CUT_STREAM =
  "The test expects that a stop ends a loop over an endless stream without an error. The code after " +
  "the loop then acted on a state that had never come.";

/** The accepted failures, sorted by file. None of them accepts a change of a golden file. */
export const ACCEPTED: readonly AcceptedFailure[] = [
  {
    file: "toolkit/cli/golden_test.ts",
    test: "each command has its help and a successful run in a golden file, also with --json",
    kind: "private detail",
    reason: "The golden files of the release lack `muon job`.",
  },
  {
    file: "toolkit/cli/golden_test.ts",
    test: "the text of each error in toolkit/ is in a golden file",
    kind: "private detail",
    reason: "The golden files of the release lack the errors of `muon job`.",
  },
  {
    file: "engines/postgres/broker/postgres_test.ts",
    test: "abandoned queues are deleted with their work, and a member of a lost queue goes on where it was",
    kind: "corrected wrong result",
    reason:
      "The test expects that a process which has just started deletes an unused queue. After a long pause of " +
      "a system, that lost the events of the subscribers that started next.",
  },
  {
    file: "runtime/registry/denokv/denokv_test.ts",
    test: "a database that was cut, or damaged inside, over which denokv would abort the process",
    kind: "corrected wrong result",
    reason:
      "The test expects that muon checks a file before it opens it. That check dropped the locks of the " +
      "process, so confirmed writes were lost. A file that is damaged inside can now abort the process.",
    endsProcess: true,
  },
  {
    file: "tests/calls/endless_streams_test.ts",
    test: "over ws, a stop does not wait for an endless stream that the service reads",
    kind: "corrected wrong result",
    reason: CUT_STREAM,
    endsProcess: true,
  },
  {
    file: "tests/calls/endless_streams_test.ts",
    test: "over http, a stop does not wait for an endless stream that the service reads",
    kind: "corrected wrong result",
    reason: CUT_STREAM,
    endsProcess: true,
  },
  {
    file: "tests/calls/endless_streams_test.ts",
    test: "over grpc, a stop does not wait for an endless stream that the service reads",
    kind: "corrected wrong result",
    reason: CUT_STREAM,
    endsProcess: true,
  },
  {
    file: "tests/calls/endless_streams_test.ts",
    test: "a reader that waits for a restarting node ends without an error when its own service stops",
    kind: "corrected wrong result",
    reason: CUT_STREAM,
    endsProcess: true,
  },
];

const NEW_COMMAND = {
  kind: "text of a message",
  reason: "The list of commands has `muon job`.",
  isPart: true,
} as const;
const NEW_FILE = {
  kind: "text of a message",
  reason: "A project for Deno gets a `.gitignore`, too.",
  isPart: true,
} as const;

/** The accepted changes of golden files, sorted by file and line. */
export const ACCEPTED_LINES: readonly AcceptedLine[] = [
  { ...NEW_COMMAND, file: "muon.txt", line: 5, was: "workflows  config", now: ["workflows  job  config"] },
  { ...NEW_COMMAND, file: "muon.txt", line: 20, was: "workflows  config", now: ["workflows  job  config"] },
  { ...NEW_COMMAND, file: "muon.txt", line: 33, was: "workflows  config", now: ["workflows  job  config"] },
  {
    ...NEW_COMMAND,
    file: "muon.txt",
    line: 14,
    was: '"workflows","config"',
    now: ['"workflows","job","config"'],
  },
  {
    ...NEW_COMMAND,
    file: "help.txt",
    line: 18,
    was: "  config [ACTION NAME ...]  ",
    now: [
      "  job SERVICE JOB              Runs a scheduled job now, and waits for its result",
      "  config [ACTION NAME ...]  ",
    ],
  },
  {
    ...NEW_COMMAND,
    file: "help.txt",
    line: 803,
    was: '{"name":"config",',
    now: [
      '{"name":"job","aliases":[],"summary":"Runs a scheduled job now, and waits for its result","usage":"SERVICE JOB","flags":{"json":{"type":"boolean","help":"Print JSON"},"timeout":{"type":"duration","help":"Time for each call (default: 5s)"}},"examples":["job shop.reports nightly"]},{"name":"config",',
    ],
  },
  {
    ...NEW_FILE,
    file: "new.txt",
    line: 2,
    was: "  on-deno/deno.json",
    now: ["  on-deno/deno.json  on-deno/.gitignore"],
  },
];
