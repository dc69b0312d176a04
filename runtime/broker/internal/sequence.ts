/**
 * Stores messages in batches, so that a publisher can keep its messages in order without waiting for each message.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import type { Platform } from "../../base/system/platform.ts";
import { RefusedMessage } from "../broker.ts";
import type { DriverBase, TopicMessage } from "../driver.ts";
import { OrderedBatches } from "./ordered_batches.ts";

/** Maximum number of messages in a batch. */
const MAX_BATCH_SIZE = 1_024;

/** A message, with the signal of its publication. */
interface SequenceItem extends TopicMessage {
  readonly signal: AbortSignal | undefined;
}

/** A message that waits for its result: the number of its receivers. */
type PendingItem = SequenceItem & PromiseWithResolvers<number>;

/** Publishes the messages of one sequence in order and in batches. The driver must have `publishAll`. */
export class PublishSequence {
  readonly #driver: DriverBase;
  readonly #batches: OrderedBatches<PendingItem, void>;
  /**
   * Whether a message has failed with an error after which its publisher may retry. All later messages then fail too,
   * so that none overtakes the failed message.
   */
  #isBroken = false;

  constructor(driver: DriverBase, platform: Pick<Platform, "endOfTurn">) {
    this.#driver = driver;
    this.#batches = new OrderedBatches({
      platform,
      most: MAX_BATCH_SIZE,
      sizeOf: ({ message }) => message.body.length,
      send: async (items) => {
        await this.#publishOneByOne(items, await this.#publishAsBatch(items));
        return () => {};
      },
    });
  }

  /** Adds a message to the end of the sequence. Resolves with the number of receivers when the message is stored. */
  add(item: SequenceItem): Promise<number> {
    const pendingItem = { ...item, ...Promise.withResolvers<number>() };
    this.#batches.add(pendingItem).catch(pendingItem.reject);
    return pendingItem.promise;
  }

  /**
   * Publishes the messages as one batch, and returns the results of those that were stored. An error is swallowed,
   * because it is unknown which message has caused it.
   */
  async #publishAsBatch(items: readonly SequenceItem[]): Promise<readonly (number | undefined)[]> {
    if (items.length === 1 || this.#isBroken || items.some(({ signal }) => signal?.aborted)) return [];
    return await this.#driver.publishAll!(items, { signal: items[0]!.signal }).catch((): number[] => []);
  }

  /**
   * Sends the messages that are not stored yet, one at a time. Each message's promise settles immediately, so that the
   * publisher sees the progress.
   */
  async #publishOneByOne(
    items: readonly PendingItem[],
    stored: readonly (number | undefined)[],
  ): Promise<void> {
    for (const [at, { topic, message, signal, deduplicationId, resolve, reject }] of items.entries()) {
      try {
        if (this.#isBroken) throw earlierFailureError();
        if (stored[at] === undefined) signal?.throwIfAborted();
        resolve(stored[at] ?? await this.#driver.publish(topic, message, { signal, deduplicationId }));
      } catch (error) {
        this.#isBroken ||= !(error instanceof RefusedMessage);
        reject(error);
      }
    }
  }
}

function earlierFailureError(): MuonError {
  return new MuonError("unavailable", "The event was not published, because an earlier event has failed", {
    id: "muon.broker",
  });
}
