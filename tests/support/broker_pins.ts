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
  /** The flags that excuse it, each with its value and the words of the reference that say what the broker lacks. */
  readonly excuses: { readonly [Flag in typeof EXCUSES[number]]?: readonly [value: unknown, words: string] };
  /** The page in `docs/reference/` that has those words, unless `brokers.md` has them for several brokers. */
  readonly page: string;
}

/** The brokers in which muon chooses each next event, and knows all new events when it does. */
const CHOOSE_NEXT_EVENT = ["http", "memory", "nats", "postgres", "redis", "sqlite"];

const UNBOUNDED = [false, "`publish` does not fail just because a subscriber is behind"] as const;
const UNCOUNTED = [false, "`accepted` is always 1"] as const;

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
    excuses: { bounded: UNBOUNDED },
    page: "brokers.md",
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
      bounded: UNBOUNDED,
      counts: UNCOUNTED,
      lateSuccess: ["keyless", "the event is handled again, even if the first handler succeeds after all"],
      avoidsMember: [false, "Every retry of an event may go to the member that has just failed"],
      suspects: [false, "uses up an attempt of every event that the process had"],
    },
    page: "servers/googlepubsub.md",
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
    page: "brokers.md",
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
      bounded: UNBOUNDED,
      counts: UNCOUNTED,
      backlog: ["undeliveredAge", "only events that were never delivered have an age"],
    },
    page: "servers/nats.md",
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
    excuses: { bounded: UNBOUNDED, counts: UNCOUNTED },
    page: "servers/kafka.md",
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
    page: "brokers.md",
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
      bounded: [
        false,
        "A subscriber whose inbox is full loses the event and logs that, but `publish` does not fail",
      ],
      redelivery: [false, "An event never goes on to another member of its queue"],
      counts: UNCOUNTED,
    },
    page: "servers/nats.md",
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
      bounded: UNBOUNDED,
      counts: UNCOUNTED,
      lateSuccess: [false, "A success after the reservation has ended does not count"],
    },
    page: "servers/nsq.md",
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
    excuses: { bounded: UNBOUNDED },
    page: "servers/postgres.md",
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
      bounded: UNBOUNDED,
      counts: ["any", "If any queue takes the event, `accepted` is 1"],
      backlog: [
        "ready",
        "counts only the events that no member has reserved, and leaves out retries. It does not know the age",
      ],
      lateSuccess: [false, "A success after the reservation has ended does not count"],
    },
    page: "servers/rabbitmq.md",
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
    excuses: { bounded: UNBOUNDED },
    page: "servers/redis.md",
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
    excuses: { bounded: UNBOUNDED },
    page: "brokers.md",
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
        Object.fromEntries(Object.entries(excuses).map(([flag, [value]]) => [flag, value])),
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
