/**
 * The queue against overload on a model of the event loop, so the figures are the same on each machine. It prints what
 * becomes of peaks, and of calls that only wait beside other work. Run it after a change of `tuning.ts`:
 * `npx bun bench/overload.ts`. `tests/runtime/calls/overload_long_test.ts` measures real nodes.
 *
 * @module
 */

import { ModelNode, type Plan, steady } from "../tests/support/fakes/event_loop.ts";
import { lostBeside, OTHER_WORK, WAITS } from "../tests/support/fakes/other_work.ts";

/** The peak lasts until `until`, and is measured from `from`, in ms. */
const PEAK = { from: 4_000, until: 9_000 };
const HANDLERS: Record<string, Omit<Plan, "at">> = {
  "at once": {},
  "after I/O": { before: 20 },
  "between two I/Os": { before: 20, after: 20 },
  "after I/O of 200 ms": { before: 200 },
};

/** Returns the share of the thread that goes to answered calls, in percent. */
function useful(handler: Omit<Plan, "at">, load: number): number {
  const holds = 10;
  const plans = steady({ until: PEAK.until, every: holds / load }, { ...handler, holds, timeout: 2_000 });
  const answered = new ModelNode().run(plans)
    .filter(({ isAnswered, endedAt = 0 }) => isAnswered && endedAt > PEAK.from && endedAt < PEAK.until);
  return Math.round(100 * holds * answered.length / (PEAK.until - PEAK.from));
}

console.log("Time for answered calls at 2 and 10 times the capacity, if a handler works");
for (const [where, handler] of Object.entries(HANDLERS)) {
  console.log(`  ${where}: ${useful(handler, 2)} %, ${useful(handler, 10)} %`);
}
console.log("Lost calls that only wait, of 120 and of 3,000 in 12 s, beside");
for (const work of Object.keys(OTHER_WORK)) {
  const lost = Object.keys(WAITS).map((waits) =>
    `${waits} ${[100, 4].map((every) => lostBeside(work, { waits, every, timeout: 2_000 })).join(", ")}`
  );
  console.log(`  ${work}: ${lost.join("; ")}`);
}
