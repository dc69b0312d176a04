/**
 * Sends the events of one topic to the server.
 *
 * @module
 */

import type { Platform } from "../../../runtime/base/system/platform.ts";
import type { Message } from "../../../runtime/broker/broker.ts";
import { OrderedBatches } from "../../../runtime/broker/create_broker.ts";
import { Batches, MAX_BATCH_ITEMS } from "../client/batches.ts";

/**
 * Returns a function that publishes an event, and resolves with its number of receivers. The events of one tick of the
 * event loop are sent as one batch.
 *
 * A batch is sent again after a lost connection, so a later batch could overtake it. Therefore, once an event has a
 * key, each batch waits for the previous batch. Batches without keys do not wait.
 */
export function createTopicPublisher(
  send: (messages: readonly Message[]) => Promise<number>,
  platform: Pick<Platform, "endOfTurn">,
): (message: Message, signal: AbortSignal | undefined) => Promise<number> {
  const sizeOf = ({ body }: Message): number => body.length;
  const unorderedBatches = new Batches<Message, number>({ platform, sizeOf, send });
  const orderedBatches = new OrderedBatches<Message, number>({
    platform,
    sizeOf,
    most: MAX_BATCH_ITEMS,
    send: (messages) => send(messages).then((receivers) => () => receivers),
  });
  return (message, signal) =>
    message.key === undefined && orderedBatches.sent === undefined
      ? unorderedBatches.add(message)
      : orderedBatches.add(message, signal);
}
