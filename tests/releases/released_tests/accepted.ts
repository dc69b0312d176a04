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
    file: "os/cloudflare/broker_test.ts",
    test: "what no subscription can take is kept",
    kind: "corrected wrong result",
    reason:
      "An event for an unknown subscription was a dead letter at once, also during a rollout. It now waits first.",
  },
  ...[
    "wake each workflow at its earliest time, also after a restart or a failed wake",
    "keep the time of a commit that comes during the wake",
  ].map((test): AcceptedFailure => ({
    file: "os/cloudflare/workflows_test.ts",
    test,
    kind: "private detail",
    reason:
      "The test gives the private class WorkflowAlarms a stand-in without keys. The class now reads the keys before it wakes.",
  })),
  {
    file: "os/kv/bucket_test.ts",
    test: "refuses values that would not fit when they are read, and invalid keys",
    kind: "corrected wrong result",
    reason: "A bucket refused each value with a z.date(). It now stores the date, and reads it back.",
  },
  {
    file: "runtime/events/queues_test.ts",
    test: "metrics have the backlogs and failed jobs, and do not wait for a silent broker",
    kind: "text of a message",
    reason:
      "The test lists all lines of /metrics that begin with muon_job. A job's last success is a further line.",
    endsProcess: true,
  },
  {
    file: "toolkit/cli/golden_test.ts",
    test: "the text of each error in toolkit/ and web/ is in a golden file",
    kind: "text of a message",
    reason:
      "The release's golden files lack the errors of check --save, check --against, store get and store find.",
  },
];

const SAVE_HELP = "Write the descriptions of the services to this file";
const AGAINST_HELP = "Compare with that file instead of the running versions";

/** The last file in each list of `muon new`, by line, and what now follows that file. */
const NEW_FILES = [
  [2, "on-deno/.gitignore", "  on-deno/README.md"],
  [8, "on-bun/.gitignore", "  on-bun/README.md"],
  [14, "on-node/tsconfig.json", "  on-node/.gitignore  on-node/README.md"],
  [20, "on-edge/.gitignore", "  on-edge/README.md"],
  [30, '"hello/tsconfig.json"', ',"hello/.gitignore","hello/README.md"'],
] as const;

const WORKER_HELP: readonly string[] = [
  "For a Cloudflare Worker, with list, get, health, call, store:",
  "  --worker TEXT  Its URL; its secret is MUON_ADMIN_SECRET",
];

const ISSUER_HELP = "if not the URL of --auth";
const HTTP_ORIGIN_HELP =
  "  --auth_http_origin TEXT         Origin of one issuer that needs no TLS, as http://keycloak:8080";

const CONCURRENCY_HELP = "Most events that are posted at once (default: 64 for each topic)";

/** The last line that a change of a config prints, by file and line, and the config that no service uses there. */
const CHANGED_CONFIGS = [
  ["config.txt", 7, "shop    1        mail.password  [redacted]  ada", "shop"],
  ["config.txt", 13, "shop    2        zones.eu.west  true        bob", "shop"],
  ["config.txt", 17, "shop    3        discount  0.2    ada", "shop"],
  ["config.txt", 30, "shop    4        mail.password  [redacted]  ada", "shop"],
  ["config.txt", 86, "chat    1        version  1.1                    ada", "chat"],
  ["config.txt", 90, "shop@staging  1        discount  0.9    bob", "shop@staging"],
  ["config.txt", 103, "shop@staging  1        discount  0.8    bob", "shop@staging"],
  ["config.txt", 110, "shop    1        open     true   bob", "shop"],
  ["real/other_backends.txt", 9, "other   1        a        1      bob", "other"],
  ["store.txt", 3, "shop    1        open     true   ada", "shop"],
  ["store.txt", 21, "cart    1        size     1      ada", "cart"],
  ["store.txt", 80, "posts   1        size     5      ada", "posts"],
] as const;

/** The field `recent` in the statistics of a node. */
function recentStats(calls: string): string {
  return `"recent":{"calls":[${calls}],"events":[],"jobs":[],"ignoredConfigs":[]}`;
}

/** The accepted changes of golden files, sorted by file and line. */
export const ACCEPTED_LINES: readonly AcceptedLine[] = [
  ...([["api.txt", 85], ["api_auth.txt", 2]] as const).map(([file, line]): AcceptedLine => ({
    file,
    line,
    was: "http://accounts.example/",
    isPart: true,
    now: ["http://accounts.example/; in a private network, set --auth_http_origin http://accounts.example"],
    kind: "text of a message",
    reason: "The error names the flag that allows the URL.",
  })),
  ...CHANGED_CONFIGS.map(([file, line, was, config]): AcceptedLine => ({
    file,
    line,
    was,
    now: [
      was,
      ...[
        `No running service uses the config ${config}`,
        "    → muon get SERVICE shows the configs of a service",
      ]
        .map((note) => file.startsWith("real/") ? note : `2> ${note}`),
    ],
    kind: "text of a message",
    reason: "A change of settings says on stderr what the services make of it.",
  })),
  {
    file: "doctor.txt",
    line: 48,
    was: "! order.placed has 1 dead letter",
    now: [
      "! shop.mailer on order.placed: 1 of 1 deliveries failed in the last minute",
      "    → muon trace",
      "! order.placed has 1 dead letter",
    ],
    kind: "text of a message",
    reason: "doctor also warns of the failures that only the dashboard showed.",
  },
  {
    file: "help.txt",
    line: 487,
    was: "with commas",
    isPart: true,
    now: ["with commas", `  --save TEXT     ${SAVE_HELP}`, `  --against TEXT  ${AGAINST_HELP}`],
    kind: "text of a message",
    reason: "The help lists the new flags of check.",
  },
  {
    file: "help.txt",
    line: 555,
    was: "may be repeated",
    isPart: true,
    now: ["may be repeated", `  --sidecar_concurrency N      ${CONCURRENCY_HELP}`],
    kind: "text of a message",
    reason: "The help lists the new flag of sidecar.",
  },
  {
    file: "help.txt",
    line: 790,
    was: ISSUER_HELP,
    isPart: true,
    now: [ISSUER_HELP, HTTP_ORIGIN_HELP],
    kind: "text of a message",
    reason: "The help lists the new flag --auth_http_origin.",
  },
  {
    file: "help.txt",
    line: 801,
    was: "  --proxy_token TEXT    The token of that sidecar",
    now: ["  --proxy_token TEXT    The token of that sidecar", "", ...WORKER_HELP],
    kind: "text of a message",
    reason: "The help lists the new flag --worker.",
  },
  {
    file: "help.txt",
    line: 804,
    was: '"sidecar_address":',
    isPart: true,
    now: [`"sidecar_concurrency":{"type":"number","help":"${CONCURRENCY_HELP}"},"sidecar_address":`],
    kind: "text of a message",
    reason: "The new flag of sidecar, as JSON.",
  },
  {
    file: "help.txt",
    line: 804,
    was: 'on purpose, with commas"}',
    isPart: true,
    now: [
      `on purpose, with commas"},"save":{"type":"string","help":"${SAVE_HELP}"},"against":{"type":"string","help":"${AGAINST_HELP}"}`,
    ],
    kind: "text of a message",
    reason: "The new flags of check, as JSON.",
  },
  {
    file: "help.txt",
    line: 815,
    was: ISSUER_HELP,
    isPart: true,
    now: [`${ISSUER_HELP}\\n${HTTP_ORIGIN_HELP}`],
    kind: "text of a message",
    reason: "The flag --auth_http_origin, as JSON.",
  },
  {
    file: "help.txt",
    line: 815,
    was: "The token of that sidecar",
    isPart: true,
    now: [["The token of that sidecar", "", ...WORKER_HELP].join("\\n")],
    kind: "text of a message",
    reason: "The flag --worker, as JSON.",
  },
  ...[10, 15, 21, 40].map((line): AcceptedLine => ({
    file: "mcp.txt",
    line,
    was: "0 tools",
    isPart: true,
    now: ["0 tools in the file registry at /run/user/1000/muon/registry"],
    kind: "text of a message",
    reason: "The note says where the command has looked.",
  })),
  {
    file: "new.txt",
    line: 25,
    was: "2> error  --edge takes no other runtime than node, which wrangler needs",
    now: ["2> error  --edge takes the runtime node for Cloudflare Workers, or deno for Deno Deploy"],
    kind: "text of a message",
    reason: "--edge takes a further runtime.",
  },
  ...NEW_FILES.map(([line, was, added]): AcceptedLine => ({
    file: "new.txt",
    line,
    was,
    isPart: true,
    now: [was + added],
    kind: "text of a message",
    reason: "Each new project has a README and a .gitignore.",
  })),
  ...([
    ["},{", '{"endpoint":"Payments.Refund","requests":1,"errors":0,"timeouts":0,"refused":0,"slow":0}'],
    ["}]", ""],
  ] as const).map(([end, calls]): AcceptedLine => ({
    file: "stats.txt",
    line: 10,
    was: `"handled":[]}${end}`,
    isPart: true,
    now: [`"handled":[]},${recentStats(calls)}${end}`],
    kind: "private detail",
    reason: "The statistics have a further field, for muon doctor.",
  })),
  {
    file: "trace.txt",
    line: 29,
    was: "1 of 1 calls failed",
    isPart: true,
    now: ["1 of 1 calls failed through mistakes of their callers in the last minute"],
    kind: "text of a message",
    reason: "The finding says whose fault the failures are, and when they happened.",
  },
];
