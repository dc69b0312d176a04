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
];

/** The accepted changes of golden files, sorted by file and line. */
export const ACCEPTED_LINES: readonly AcceptedLine[] = [{
  file: "new.txt",
  line: 25,
  was: "2> error  --edge takes no other runtime than node, which wrangler needs",
  now: ["2> error  --edge takes the runtime node for Cloudflare Workers, or deno for Deno Deploy"],
  kind: "text of a message",
  reason: "--edge takes a further runtime.",
}];
