/**
 * What the tests of the last release may find changed. Any other failure is a break: repair the source. Empty both lists when
 * `LAST_RELEASE` changes.
 *
 * @module
 */

import { DOCTOR_CAUSES } from "./doctor_causes.ts";
import type { AcceptedLine } from "./golden.ts";
import { LETTER_IDS } from "./letter_ids.ts";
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
    file: "runtime/events/unique_id_test.ts",
    test: "a unique id chooses one of the dead letters that share an id",
    kind: "private detail",
    reason: "removeLetters and redriveLetters, which no entry exports, take a query instead of an id.",
  },
  {
    file: "tests/doors/gateway_test.ts",
    test: "nothing that is not declared can be called at the gateway, from any page or program",
    kind: "corrected wrong result",
    reason:
      "The test expects 404 for /readyz, which kept a gateway and a public port from ever becoming ready.",
  },
  {
    file: "tests/doors/public_port_test.ts",
    test: "the public port serves only routes, and closes after the last response",
    // After its failure, its service would stay registered, and get the calls of the next tests.
    endsProcess: true,
    kind: "corrected wrong result",
    reason:
      "The test expects 404 for /readyz, which kept a gateway and a public port from ever becoming ready.",
  },
  {
    file: "tests/doors/web_test.ts",
    test: "an empty site serves only routes",
    kind: "corrected wrong result",
    reason:
      "The test expects 404 for /readyz, which kept a gateway and a public port from ever becoming ready.",
  },
  {
    file: "tests/doors/web_test.ts",
    test: "a wrong site is refused with its cause",
    kind: "corrected wrong result",
    reason: 'The test expects that hosts: ["*"] is refused, which now admits the domains of customers.',
  },
  {
    file: "tests/manual/abilities_test.ts",
    test: "jetstream declares its pinned abilities",
    kind: "corrected wrong result",
    reason: "The test expects that JetStream has no patterns, which it refused although the server has them.",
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
export const ACCEPTED_LINES: readonly AcceptedLine[] = [
  ...DOCTOR_CAUSES,
  ...LETTER_IDS,
  ...[
    {
      line: 124,
      was: "2> error  --topic goes with --delete_queue, --later or --now, and --to with --reassign",
      now: [
        "TOPIC           PUBLISHED BY  HANDLED BY   EVENTS  PER S  DEAD LETTERS",
        "payment.failed  –             shop.orders       0    0.0             0",
        "",
      ],
    },
    {
      line: 125,
      was: "2>     → muon help events",
      now: ["TOPIC           QUEUE   MEMBERS  WAITING  OLDEST"],
    },
    { line: 126, was: "exit 2", now: ["payment.failed  orders        1        0       –"] },
  ].map((change): AcceptedLine => ({
    file: "events.txt",
    ...change,
    kind: "corrected wrong result",
    reason: "--topic chooses dead letters, and is no longer refused.",
  })),
  {
    file: "new.txt",
    line: 2,
    isPart: true,
    was: "on-deno/README.md",
    now: ["on-deno/README.md  on-deno/Dockerfile  on-deno/.dockerignore"],
    kind: "text of a message",
    reason: "muon new writes two further files.",
  },
  {
    file: "new.txt",
    line: 8,
    isPart: true,
    was: "on-bun/README.md",
    now: ["on-bun/README.md  on-bun/Dockerfile  on-bun/.dockerignore"],
    kind: "text of a message",
    reason: "muon new writes two further files.",
  },
  {
    file: "new.txt",
    line: 14,
    isPart: true,
    was: "on-node/README.md",
    now: ["on-node/README.md  on-node/Dockerfile  on-node/.dockerignore"],
    kind: "text of a message",
    reason: "muon new writes two further files.",
  },
  {
    file: "new.txt",
    line: 30,
    isPart: true,
    was: '"hello/README.md"',
    now: ['"hello/README.md","hello/Dockerfile","hello/.dockerignore"'],
    kind: "text of a message",
    reason: "muon new writes two further files.",
  },
  {
    file: "real/new_by_binary.txt",
    line: 3,
    isPart: true,
    was: '"hello/README.md"',
    now: ['"hello/README.md","hello/Dockerfile","hello/.dockerignore"'],
    kind: "text of a message",
    reason: "muon new writes two further files.",
  },
];
