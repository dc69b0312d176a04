/**
 * The strategies by the names that `--selector` takes.
 *
 * @module
 */

import type { Random } from "../base/system/random.ts";
import { createLeastConn } from "./strategies/leastconn.ts";
import { createP2c } from "./strategies/p2c.ts";
import { createRandom } from "./strategies/random.ts";
import { createRoundRobin } from "./strategies/roundrobin.ts";
import type { Strategy } from "./selector.ts";

const STRATEGIES: Readonly<Record<string, (random: Random) => Strategy>> = {
  random: createRandom,
  roundrobin: createRoundRobin,
  leastconn: createLeastConn,
  p2c: createP2c,
};

/** Names of muon's strategies. */
export const STRATEGY_NAMES: readonly string[] = Object.keys(STRATEGIES);

/** Selectors of Go Micro that muon has no strategy for, as it always does what they do; and what that is. */
export const ALWAYS_DONE: Readonly<Record<string, string>> = {
  blacklist: "muon always ejects nodes that fail, whatever the strategy (see the option ejection)",
  cache: "muon always caches the nodes of the services it calls, whatever the strategy",
};

/**
 * Creates a strategy by name.
 *
 * @param name `random`, `roundrobin`, `leastconn` or `p2c`.
 * @param random Source of random numbers.
 * @throws {TypeError} If there is no strategy of that name; the message lists the names.
 *
 * @example
 * ```ts
 * createStrategy("leastconn", system.random);
 * ```
 */
export function createStrategy(name: string, random: Random): Strategy {
  if (!Object.hasOwn(STRATEGIES, name)) {
    throw new TypeError(
      `Selector must be one of ${STRATEGY_NAMES.join(", ")}: current value is ${JSON.stringify(name)}`,
    );
  }
  return STRATEGIES[name]!(random);
}
