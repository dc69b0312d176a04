/**
 * Pauses the stored queues of a node that is not ready, for as long as a ready node takes their events.
 *
 * @module
 */

import type { Subscription } from "../broker/broker.ts";
import { PausableSubscription } from "../broker/pausable_subscription.ts";
import type { LogFields, Logger } from "../system/log.ts";
import type { SharedWork } from "./shared_work.ts";

/** Returns the work that this node leaves to other nodes now. Never rejects. */
export type LeftToOthers = (work: readonly SharedWork[]) => Promise<ReadonlySet<SharedWork>>;

/** A queue whose events wait at the broker. */
export interface StoredQueue {
  /** Identifies the queue among the nodes. */
  readonly work: SharedWork;
  /** Names the queue in the log. */
  readonly labels: LogFields;
}

const PAUSED = "a subscription pauses while a ready node takes its events";

/** The subscriptions of a node that may pause. */
export class StoredQueues {
  readonly #leftToOthers: LeftToOthers;
  readonly #log: Logger;
  readonly #queues = new Map<StoredQueue, PausableSubscription>();
  #updating = false;

  constructor(leftToOthers: LeftToOthers, log: Logger) {
    this.#leftToOthers = leftToOthers;
    this.#log = log;
  }

  /** Adds a queue, and joins it unless it is left to another node. The caller closes the subscription. */
  async add(queue: StoredQueue, subscribe: () => Promise<Subscription>): Promise<Subscription> {
    const subscription = new PausableSubscription(subscribe);
    const left = await this.#leftToOthers([queue.work]);
    if (left.has(queue.work)) this.#log.info(PAUSED, queue.labels);
    else await subscription.resume();
    this.#queues.set(queue, subscription);
    void subscription.closed.then(() => this.#queues.delete(queue));
    return subscription;
  }

  /** Pauses the queues that are left to other nodes, and resumes the rest. Never rejects. */
  async update(): Promise<void> {
    if (this.#updating || this.#queues.size === 0) return;
    this.#updating = true;
    const queues = [...this.#queues];
    const left = await this.#leftToOthers(queues.map(([{ work }]) => work));
    // A subscription that fails to resume reports that as its problem, and the next update tries again.
    await Promise.allSettled(queues.map(async ([{ work, labels }, subscription]) => {
      if (left.has(work)) {
        if (!subscription.paused) this.#log.info(PAUSED, labels);
        subscription.pause();
      } else if (subscription.paused) {
        await subscription.resume();
        if (!subscription.paused) this.#log.info("a subscription resumes", labels);
      }
    }));
    this.#updating = false;
  }
}
