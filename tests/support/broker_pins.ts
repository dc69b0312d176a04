/**
 * What muon's own brokers can do, written out. The conformance suite leaves out the tests of an ability that a
 * broker does not declare, so only these literals notice that it has lost one.
 *
 * @module
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrokerAbilities } from "../../runtime/broker/broker.ts";
import { type BrokerSuite, testBroker } from "../../testing/conformance/broker.ts";
import { testFirstQueue, testQueueOwners } from "./first_queue.ts";
import { testRetryShare } from "./retry_share.ts";

/** The flags of a broker's suite and harness that excuse it from a guarantee. Without a flag, it has the guarantee. */
const EXCUSES = [
  "bounded",
  "redelivery",
  "counts",
  "backlog",
  "lateSuccess",
  "avoidsMember",
  "suspects",
] as const;

/** What is pinned of a broker. */
export interface BrokerPin {
  /** The abilities that it declares. */
  readonly can: BrokerAbilities;
  /** The optional members that it has, of those that tests depend on. */
  readonly has: readonly ("deadLetters" | "queues")[];
  /** The flags that excuse it, with their values. The reference must tell users what the broker lacks. */
  readonly excuses: { readonly [Flag in typeof EXCUSES[number]]?: unknown };
}

/** The brokers in which muon chooses each next event, and knows all new events when it does. */
const CHOOSE_NEXT_EVENT = ["http", "memory", "nats", "postgres", "redis", "sqlite"];

/** The brokers, by name. */
export const BROKER_PINS: Readonly<Record<string, BrokerPin>> = {
  cloudflare: {
    can: {
      durable: true,
      ack: true,
      replay: false,
      ordered: false,
      delay: true,
      postpone: true,
      wildcard: false,
      schedule: true,
      maxEvent: 126_000,
    },
    has: ["deadLetters"],
    excuses: { bounded: false },
  },
  googlepubsub: {
    can: {
      durable: true,
      ack: true,
      replay: false,
      ordered: true,
      delay: true,
      wildcard: false,
      maxHeader: 1_024,
      uncounted: true,
    },
    has: ["deadLetters"],
    excuses: {
      bounded: false,
      counts: false,
      lateSuccess: "keyless",
      avoidsMember: false,
      suspects: false,
    },
  },
  http: {
    can: {
      durable: false,
      ack: true,
      replay: false,
      ordered: false,
      delay: true,
      postpone: true,
      wildcard: false,
    },
    has: ["deadLetters"],
    excuses: {},
  },
  jetstream: {
    can: {
      durable: true,
      ack: true,
      replay: true,
      ordered: false,
      delay: true,
      postpone: true,
      wildcard: false,
      pause: true,
      schedule: true,
      uncounted: true,
    },
    has: ["deadLetters", "queues"],
    excuses: {
      bounded: false,
      counts: false,
      backlog: "undeliveredAge",
    },
  },
  kafka: {
    can: {
      durable: true,
      ack: true,
      replay: true,
      ordered: true,
      delay: true,
      postpone: true,
      wildcard: false,
      pause: true,
      partitioned: true,
      uncounted: true,
    },
    has: ["deadLetters", "queues"],
    excuses: { bounded: false, counts: false },
  },
  memory: {
    can: {
      durable: false,
      ack: true,
      replay: false,
      ordered: false,
      delay: true,
      postpone: true,
      wildcard: false,
      schedule: true,
    },
    has: ["deadLetters", "queues"],
    excuses: {},
  },
  nats: {
    can: {
      durable: false,
      ack: true,
      replay: false,
      ordered: false,
      delay: true,
      postpone: true,
      wildcard: true,
      uncounted: true,
    },
    has: ["deadLetters"],
    excuses: {
      bounded: false,
      redelivery: false,
      counts: false,
    },
  },
  nsq: {
    can: {
      durable: false,
      keepsQueues: true,
      ack: true,
      replay: false,
      ordered: false,
      delay: true,
      wildcard: false,
      pause: true,
      purge: true,
      uncounted: true,
    },
    has: [],
    excuses: {
      bounded: false,
      counts: false,
      lateSuccess: false,
    },
  },
  postgres: {
    can: {
      durable: true,
      ack: true,
      replay: true,
      ordered: true,
      delay: true,
      postpone: true,
      wildcard: false,
      schedule: true,
      pause: true,
      list: true,
      purge: true,
    },
    has: ["deadLetters", "queues"],
    excuses: { bounded: false },
  },
  rabbitmq: {
    can: {
      durable: true,
      ack: true,
      replay: false,
      ordered: false,
      delay: true,
      postpone: true,
      wildcard: true,
      pause: true,
      purge: true,
      ageless: true,
    },
    has: ["deadLetters", "queues"],
    excuses: {
      bounded: false,
      counts: "any",
      backlog: "ready",
      lateSuccess: false,
    },
  },
  redis: {
    can: {
      durable: true,
      ack: true,
      replay: true,
      ordered: true,
      delay: true,
      postpone: true,
      wildcard: false,
      schedule: true,
      pause: true,
      list: true,
      purge: true,
    },
    has: ["deadLetters", "queues"],
    excuses: { bounded: false },
  },
  sqlite: {
    can: {
      durable: true,
      ack: true,
      replay: true,
      ordered: true,
      delay: true,
      postpone: true,
      wildcard: false,
      schedule: true,
      pause: true,
      list: true,
      purge: true,
    },
    has: ["deadLetters", "queues"],
    excuses: { bounded: false },
  },
};

/** Runs the conformance suite for one of muon's brokers, and compares the open broker and its harness with its pin. */
export function testBuiltInBroker(suite: BrokerSuite): void {
  test(
    `broker ${suite.name} has its pinned abilities, and no further excuse`,
    { skip: suite.skip },
    async () => {
      const { can, has, excuses } = BROKER_PINS[suite.name]!;
      await using harness = await suite.create({ attempts: 3, capacity: undefined });
      const { there } = harness;
      assert.deepEqual(there.can, can);
      assert.equal(there.findScheduled !== undefined, can.schedule === true);
      assert.deepEqual((["deadLetters", "queues"] as const).filter((name) => there[name] !== undefined), has);
      const flags = { ...suite, ...harness };
      assert.deepEqual(
        Object.fromEntries(EXCUSES.filter((flag) => flag in flags).map((flag) => [flag, flags[flag]])),
        excuses,
      );
    },
  );
  // A plugin may ignore `bytes`, so the conformance suite cannot ask for this.
  if (BROKER_PINS[suite.name]!.can.schedule) {
    test(
      `broker ${suite.name} bounds a list of events for later in bytes`,
      { skip: suite.skip },
      async () => {
        await using harness = await suite.create({ attempts: 3, capacity: undefined });
        const { there, wall = Date.now } = harness;
        const tomorrow = wall() + 86_400_000;
        const ids = ["3", "1", "2"];
        for (const id of ids) {
          await there.publish("sized", { id, header: {}, body: new Uint8Array(10) }, {
            at: tomorrow + Number(id),
          });
        }
        const found = await there.findScheduled!({ topic: "sized", limit: 9, bytes: 20 });
        for (const id of ids) await there.cancel!("sized", id);
        assert.deepEqual(found.map(({ message }) => message.id), ["1", "2"]);
      },
    );
  }
  if (CHOOSE_NEXT_EVENT.includes(suite.name)) testRetryShare(suite);
  if (BROKER_PINS[suite.name]!.can.replay) testFirstQueue(suite);
  if (BROKER_PINS[suite.name]!.can.list) testQueueOwners(suite);
  testBroker(suite);
}
