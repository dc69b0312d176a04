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

/** The number of a message's receivers, or why the message has failed. */
type Result = number | { readonly error: unknown };

/** The messages of one sequence, for a driver that has `publishAll`. */
export class Sequence {
  readonly #driver: DriverBase;
  readonly #batches: OrderedBatches<Item, Result>;
  /** Whether a message has failed that its publisher may send again. No later message may pass that message. */
  #isBroken = false;

  constructor(driver: DriverBase, platform: Pick<Platform, "endOfTurn">) {
    this.#driver = driver;
    this.#batches = new OrderedBatches({
      platform,
      most: MOST,
      sizeOf: ({ message }) => message.body.length,
      send: async (items) => {
        const results = await this.#oneByOne(items, await this.#together(items));
        const byItem = new Map(items.map((item, at) => [item, results[at]!]));
        return (item) => byItem.get(item)!;
      },
    });
  }

  /** Adds a message to the end. Resolves with the number of its receivers when it is stored. */
  async add(item: Item): Promise<number> {
    const result = await this.#batches.add(item);
    if (typeof result === "number") return result;
    throw result.error;
  }

  /** Returns the results of the stored messages. An error may be the fault of any one message, so it is not passed on. */
  async #together(items: readonly Item[]): Promise<readonly (number | undefined)[]> {
    if (items.length === 1 || this.#isBroken || items.some(({ signal }) => signal?.aborted)) return [];
    return await this.#driver.publishAll!(items, { signal: items[0]!.signal }).catch(() => []);
  }

  /** Sends the messages that are not stored yet. */
  async #oneByOne(
    items: readonly Item[],
    stored: readonly (number | undefined)[],
  ): Promise<readonly Result[]> {
    const results: Result[] = [];
    for (const [at, { topic, message, signal }] of items.entries()) {
      try {
        if (this.#isBroken) throw afterFailure();
        if (stored[at] === undefined) signal?.throwIfAborted();
        results.push(stored[at] ?? await this.#driver.publish(topic, message, { signal }));
      } catch (error) {
        this.#isBroken ||= !(error instanceof RefusedMessage);
        results.push({ error });
      }
    }
    return results;
  }
}

function afterFailure(): MuonError {
  return new MuonError("unavailable", "The event was not published, because an earlier event has failed", {
    id: "muon.broker",
  });
}
