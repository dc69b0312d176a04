/**
 * Pauses a node's subscriptions to stored queues while the node is not ready and a ready node takes their events.
 *
 * @module
 */

import type { Subscription } from "../../broker/broker.ts";
import { PausableSubscription } from "../../broker/pausable_subscription.ts";
import type { LogFields, Logger } from "../../base/log/log.ts";
import type { SharedWork } from "./shared_work.ts";

/** Returns the part of the given work that this node currently leaves to other nodes. Never rejects. */
export type LeftToOthers = (work: readonly SharedWork[]) => Promise<ReadonlySet<SharedWork>>;

/** A queue whose events the broker stores until a consumer takes them. */
export interface StoredQueue {
  /** Identifies the queue to the other nodes. */
  readonly work: SharedWork;
  /** The log fields that identify the queue. */
  readonly labels: LogFields;
}

const PAUSED_MESSAGE = "a subscription pauses while a ready node takes its events";

/** Manages the subscriptions of a node that can be paused. */
export class StoredQueues {
  readonly #leftToOthers: LeftToOthers;
  readonly #log: Logger;
  readonly #subscriptionsByQueue = new Map<StoredQueue, PausableSubscription>();
  #isUpdating = false;

  constructor(leftToOthers: LeftToOthers, log: Logger) {
    this.#leftToOthers = leftToOthers;
    this.#log = log;
  }

  /** Adds a queue, and subscribes to it unless it is left to another node. The caller must close the subscription. */
  async add(queue: StoredQueue, subscribe: () => Promise<Subscription>): Promise<Subscription> {
    const subscription = new PausableSubscription(subscribe);
    const workLeftToOthers = await this.#leftToOthers([queue.work]);
    if (workLeftToOthers.has(queue.work)) this.#log.info(PAUSED_MESSAGE, queue.labels);
    else await subscription.resume();
    this.#subscriptionsByQueue.set(queue, subscription);
    void subscription.closed.then(() => this.#subscriptionsByQueue.delete(queue));
    return subscription;
  }

  /** Pauses the queues that are left to other nodes, and resumes the rest. Never rejects. */
  async update(): Promise<void> {
    if (this.#isUpdating || this.#subscriptionsByQueue.size === 0) return;
    this.#isUpdating = true;
    const queues = [...this.#subscriptionsByQueue];
    const workLeftToOthers = await this.#leftToOthers(queues.map(([{ work }]) => work));
    // Ignore a failure to resume: the subscription reports it as its problem, and the next update tries again.
    await Promise.allSettled(queues.map(async ([{ work, labels }, subscription]) => {
      if (workLeftToOthers.has(work)) {
        if (!subscription.paused) this.#log.info(PAUSED_MESSAGE, labels);
        subscription.pause();
      } else if (subscription.paused) {
        await subscription.resume();
        if (!subscription.paused) this.#log.info("a subscription resumes", labels);
      }
    }));
    this.#isUpdating = false;
  }
}
