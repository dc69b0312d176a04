/**
 * Pauses a queue of the `kafka` broker. Kafka has no such feature, so the pause is a record beside the queue's origin.
 *
 * @module
 */

import { type QueueControl, serverRetentionText } from "../../../runtime/broker/queue_control.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { type Clock, sleep, waitAtMost } from "../../../runtime/base/system/clock.ts";
import { looseText } from "../../../runtime/base/util/bytes.ts";
import type { KafkaCluster, KafkaTopic } from "./cluster.ts";
import { ignoreAccessDenied } from "./connections.ts";
import type { KafkaNames, KafkaQueueId } from "./names.ts";
import type { QueueOrigins } from "./queue_origins.ts";
import { describeMembers } from "./queue_states.ts";
import { configsOf } from "./topic_checks.ts";

/** How long a consumer relies on what it has read about a pause, in ms. */
export const PAUSE_CHECK_INTERVAL = 1_000;
/** How long deliveries wait for such a read, in ms. A slow read must not stop a queue that nobody has paused. */
const MAX_CHECK_WAIT = 500;
/** How long the operator waits for the end of a rebalance, during which Kafka does not describe members, in ms. */
const REBALANCE_WAIT = { most: 15_000, step: 200 } as const;

/**
 * What a consumer knows about the pause of its queue. The consumer checks only when it has events to deliver, or is
 * paused, so an idle queue causes no request.
 */
export class PauseFlag {
  /** Whether the queue was paused at the last successful read. */
  isSet: boolean;
  readonly #read: () => Promise<boolean | undefined>;
  readonly #clock: Clock;
  #readAt: number;
  #pendingRead: Promise<void> | undefined;

  /** @param isSet The result of a read that has just ended. */
  constructor(
    { isSet, read, clock }: {
      readonly isSet: boolean;
      readonly read: () => Promise<boolean | undefined>;
      readonly clock: Clock;
    },
  ) {
    this.isSet = isSet;
    this.#read = read;
    this.#clock = clock;
    this.#readAt = clock.now();
  }

  /** Updates `isSet` if it is old. Never rejects, because the fetch loop reports an unreachable server. */
  refresh(): Promise<unknown> | undefined {
    const clock = this.#clock;
    if (clock.now() - this.#readAt < PAUSE_CHECK_INTERVAL || this.#pendingRead !== undefined) {
      return undefined;
    }
    this.#readAt = clock.now();
    this.#pendingRead = this.#read().then((isSet): void => void (this.isSet = isSet ?? this.isSet), () => {})
      .finally(() => this.#pendingRead = undefined);
    return waitAtMost(clock, MAX_CHECK_WAIT, this.#pendingRead);
  }
}

/** Returns the operations on a queue that exists. */
export function controlKafkaQueue(
  cluster: KafkaCluster,
  { queueId, topic, names, origins }: {
    readonly queueId: KafkaQueueId;
    readonly topic: KafkaTopic;
    readonly names: KafkaNames;
    readonly origins: QueueOrigins;
  },
): QueueControl {
  const { kafka, clock } = cluster;
  const group = names.group(queueId);
  const obeysPause = (metadata: Parameters<typeof kafka.decodeConsumerProtocolSubscription>[0]): boolean =>
    metadata.length > 0 &&
    looseText(kafka.decodeConsumerProtocolSubscription(metadata).userData ?? new Uint8Array(0))
      .includes('"obeysPause":true');

  /** Counts the members that would go on: other clients, and those whose account may not read the pause. */
  async function countDeafMembers(): Promise<number> {
    for (const deadline = clock.now() + REBALANCE_WAIT.most;; await sleep(clock, REBALANCE_WAIT.step)) {
      const members = await cluster.withRetries(async () =>
        await describeMembers(cluster, { node: await cluster.coordinator(group), group, topic: topic.name })
      );
      if (clock.now() < deadline && members.some(({ length }) => length === 0)) continue;
      return members.filter((metadata) => !obeysPause(metadata)).length;
    }
  }

  return {
    async setPaused(isPaused) {
      const deafCount = isPaused ? await countDeafMembers() : 0;
      if (deafCount > 0) {
        const detail =
          `The queue "${queueId.queue}" is not paused, because ${deafCount} of its members would ignore a pause. ` +
          `Stop the other programs in the group "${group}", and let each member read the topic ${names.queueOriginsTopic}`;
        throw new MuonError("failed_precondition", detail, { id: "muon.broker" });
      }
      await origins.setPaused(queueId.queue, topic, isPaused);
    },

    async describeRetention() {
      const configs = await cluster.withRetries(() => configsOf(cluster, topic.name)).catch(
        ignoreAccessDenied,
      );
      const limits = configs &&
        { ms: Number(configs["retention.ms"]), bytes: Number(configs["retention.bytes"]) };
      return serverRetentionText("Kafka", limits);
    },
  };
}
