/**
 * Calls that only wait, on a model of a node whose thread is held by other code.
 *
 * @module
 */

import { type Random, seeded } from "../../../runtime/base/system/random.ts";
import { ModelNode, steady } from "./event_loop.ts";

/** How long the calls arrive, in ms. */
const DURATION = 12_000;

/** Kinds of other work. Each returns for how long its nth step holds the thread, and the pause after it, in ms. */
export const OTHER_WORK: Record<string, (n: number, random: Random) => [number, number]> = {
  "a job with two long steps": (n) => [n === 20 ? 500 : n === 60 ? 1_200 : 50, 1],
  "a throttled container that stalls once": (n) => [n === 20 ? 1_000 : 80, 20],
  "steps of 200 ms": (n) => [n === 10 ? 700 : 200, 1],
  "steps of 400 ms": () => [400, 1],
  "random steps": (_, random) => [
    random.next() < 0.05 ? 300 + 600 * random.next() : 20 + 60 * random.next(),
    random.next() < 0.5 ? 1 : 30 * random.next(),
  ],
  "repeated stalls": (n) => [n % 3 === 1 ? 1_500 : 30, 700],
  "steps that keep growing": (n) => [Math.min(400, 25 * 1.6 ** (n % 12)), 1],
  "a stall of 3 s": (n) => [n === 20 ? 3_000 : 50, 1],
};

/** Kinds of calls. Each returns for how long its nth call waits, in ms. `Infinity` is a stream that stays open. */
export const WAITS: Record<string, (n: number) => number> = {
  "idle streams": () => Infinity,
  "streams of which a few end": (n) => n % 20 === 0 ? 300 : Infinity,
  "waits of 5 ms": () => 5,
  "waits of 500 ms": () => 500,
};

/** Returns how many calls fail with the queue that take at most three quarters of their timeout without it. */
export function lostBeside(
  work: string,
  { waits, every, timeout }: { waits: string; every: number; timeout: number },
): number {
  const [without, within] = [false, true].map((queue) => {
    const node = new ModelNode({ queue });
    const random = seeded(1);
    let steps = 0;
    const step = (): void => {
      const [holds, pause] = OTHER_WORK[work]!(++steps, random);
      node.now += holds;
      if (node.now < DURATION) node.at(node.now + pause, step);
    };
    node.at(0, step);
    const plans = steady({ until: DURATION, every }, { holds: 0.01, timeout })
      .map((plan, n) => ({ ...plan, before: WAITS[waits]!(n) }));
    // The timeout of a stream ends with its first item.
    return node.run(plans, { until: DURATION + timeout }).map(({ at, before, startedAt, endedAt, refusal }) =>
      refusal === undefined ? ((before === Infinity ? startedAt : endedAt) ?? Infinity) - at : Infinity
    );
  });
  return without!.filter((took, n) => took <= 0.75 * timeout && within![n]! > timeout).length;
}
