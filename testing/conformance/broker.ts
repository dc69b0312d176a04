/**
 * The conformance suite for brokers. Run it against your own broker.
 *
 * @module
 */

import { describe, test } from "node:test";
import { testCapacity } from "./broker/capacity.ts";
import { testClosing } from "./broker/closing.ts";
import { testDelivery } from "./broker/delivery.ts";
import { testBacklog, testDurable } from "./broker/durable.ts";
import { testFaults, testOutages } from "./broker/faults.ts";
import type { BrokerHarness, BrokerSettings, Run } from "./broker/harness.ts";
import { testIdentity } from "./broker/identity.ts";
import { testLater } from "./broker/later.ts";
import { testPostponing } from "./broker/postponing.ts";
import { testQueueControl } from "./broker/queue_control.ts";
import { testWaitingEvents } from "./broker/waiting_events.ts";
import { testQueues } from "./broker/queues.ts";
import { testRedelivery } from "./broker/redelivery.ts";
import { testRefusals } from "./broker/refusals.ts";
import { testRetries } from "./broker/retries.ts";
import { testSequences } from "./broker/sequences.ts";
import { ifApplicable, notApplicable } from "./not_applicable.ts";

export { type BrokerHarness, type BrokerProcess, type BrokerSettings, messageOf } from "./broker/harness.ts";

/** Options of {@link testBroker}. */
export interface BrokerSuite {
  /** Name of the implementation. */
  readonly name: string;
  /** Creates a harness with an empty backend. */
  readonly create: (settings: BrokerSettings) => Promise<BrokerHarness> | BrokerHarness;
  /** Whether the limit of waiting messages can be set, and `publish` fails when it is reached. @default {true} */
  readonly bounded?: boolean;
  /**
   * Whether a message goes to another member of the queue if a member cannot handle it, or has not handled it when its
   * subscription ends.
   *
   * @default {true}
   */
  readonly redelivery?: boolean;
  /** Why the suite cannot run here, such as a server that is not installed. @default {false: it runs} */
  readonly skip?: string | false;
}

/**
 * Tests that many events can wait for a queue. It takes long, so run it in a file of its own, `*_long_test.ts`.
 *
 * @example
 * ```ts
 * testBrokerBacklog({ name: "sqlite", create: (settings) => harness }, 100_000);
 * ```
 */
export function testBrokerBacklog(
  suite: Pick<BrokerSuite, "name" | "create" | "skip">,
  events: number,
): void {
  describe(`broker ${suite.name}`, () => testBacklog(runner(suite), events));
}

/**
 * Tests that subscriptions report a server that falls silent, and recover. It needs `start` in the harness, and takes a
 * minute: run it in a file of its own, `*_long_test.ts`.
 */
export function testBrokerOutages(suite: Pick<BrokerSuite, "name" | "create" | "skip">): void {
  describe(`broker ${suite.name}`, () => testOutages(runner(suite)));
}

/**
 * Runs the suite.
 *
 * @example
 * ```ts
 * testBroker({ name: "memory", create: (settings) => harness });
 * ```
 */
export function testBroker(suite: BrokerSuite): void {
  const run = runner(suite);
  // Without a harness: it need not accept the settings of such a test.
  const lacking = (reason: string): Run => runner({ skip: suite.skip, create: () => notApplicable(reason) });
  describe(`broker ${suite.name}`, () => {
    testDelivery(run);
    testRetries(run);
    testPostponing(run);
    testClosing(run);
    testRedelivery(suite.redelivery ?? true ? run : lacking("a message never goes to another member"));
    testDurable(run);
    testFaults(run);
    testLater(run);
    testIdentity(run);
    testSequences(run);
    testQueues(run);
    testQueueControl(run);
    testWaitingEvents(run);
    testCapacity(suite.bounded ?? true ? run : lacking("no limit of waiting messages can be set"), SETTINGS);
    testRefusals(run);
  });
}

const SETTINGS: BrokerSettings = { attempts: 3, capacity: undefined };

/** Returns a function that defines a test with a harness of its own. */
function runner({ create, skip = false }: Pick<BrokerSuite, "create" | "skip">): Run {
  return (title, body, wants = SETTINGS) =>
    test(
      title,
      { skip },
      ifApplicable(async () => {
        const harness = await create(wants);
        try {
          await body(harness);
        } finally {
          await harness[Symbol.asyncDispose]();
        }
      }),
    );
}
