/**
 * Stores messages in batches, so that their publisher keeps their order without waiting for each message.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import type { Platform } from "../system/platform.ts";
import { RefusedMessage } from "./broker.ts";
import type { DriverBase, TopicMessage } from "./driver.ts";
import { OrderedBatches } from "./ordered_batches.ts";

/** Most messages in a batch. */
const MOST = 1_024;

/** A message, with the signal of its publication. */
interface Item extends TopicMessage {
  readonly signal: AbortSignal | undefined;
}

/** A message that waits for its result: the number of its receivers. */
type Waiting = Item & PromiseWithResolvers<number>;

/** The messages of one sequence, for a driver that has `publishAll`. */
export class Sequence {
  readonly #driver: DriverBase;
  readonly #batches: OrderedBatches<Waiting, void>;
  /** Whether a message has failed that its publisher may send again. No later message may pass that message. */
  #isBroken = false;

  constructor(driver: DriverBase, platform: Pick<Platform, "endOfTurn">) {
    this.#driver = driver;
    this.#batches = new OrderedBatches({
      platform,
      most: MOST,
      sizeOf: ({ message }) => message.body.length,
      send: async (items) => {
        await this.#oneByOne(items, await this.#together(items));
        return () => {};
      },
    });
  }

  /** Adds a message to the end. Resolves with the number of its receivers when it is stored. */
  add(item: Item): Promise<number> {
    const waiting = { ...item, ...Promise.withResolvers<number>() };
    this.#batches.add(waiting).catch(waiting.reject);
    return waiting.promise;
  }

  /** Returns the results of the stored messages. An error may be the fault of any one message, so it is not passed on. */
  async #together(items: readonly Item[]): Promise<readonly (number | undefined)[]> {
    if (items.length === 1 || this.#isBroken || items.some(({ signal }) => signal?.aborted)) return [];
    return await this.#driver.publishAll!(items, { signal: items[0]!.signal }).catch((): number[] => []);
  }

  /** Sends the messages that are not stored yet. Each gets its result at once, so that its publisher sees the progress. */
  async #oneByOne(items: readonly Waiting[], stored: readonly (number | undefined)[]): Promise<void> {
    for (const [at, { topic, message, signal, resolve, reject }] of items.entries()) {
      try {
        if (this.#isBroken) throw afterFailure();
        if (stored[at] === undefined) signal?.throwIfAborted();
        resolve(stored[at] ?? await this.#driver.publish(topic, message, { signal }));
      } catch (error) {
        this.#isBroken ||= !(error instanceof RefusedMessage);
        reject(error);
      }
    }
  }
}

function afterFailure(): MuonError {
  return new MuonError("unavailable", "The event was not published, because an earlier event has failed", {
    id: "muon.broker",
  });
}
