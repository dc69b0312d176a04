/**
 * Sends the events of one topic to the server.
 *
 * @module
 */

import type { Platform } from "../../../runtime/base/system/platform.ts";
import { OrderedBatches } from "../../../runtime/broker/create_broker.ts";
import type { TopicMessage } from "../../../runtime/broker/driver.ts";
import { Batches, MAX_BATCH_ITEMS } from "../client/batches.ts";

/**
 * Returns a function that publishes an event, and resolves with its number of receivers. The events of one tick of the
 * event loop are sent as one batch.
 *
 * A batch is sent again after a lost connection, so a later batch could overtake it. Therefore, once an event has a
 * key, each batch waits for the previous batch. Batches without keys do not wait.
 */
export function createTopicPublisher(
  send: (messages: readonly TopicMessage[]) => Promise<number>,
  platform: Pick<Platform, "endOfTurn">,
): (event: TopicMessage, signal: AbortSignal | undefined) => Promise<number> {
  const sizeOf = ({ message }: TopicMessage): number => message.body.length;
  const unorderedBatches = new Batches<TopicMessage, number>({ platform, sizeOf, send });
  const orderedBatches = new OrderedBatches<TopicMessage, number>({
    platform,
    sizeOf,
    most: MAX_BATCH_ITEMS,
    send: (messages) => send(messages).then((receivers) => () => receivers),
  });
  return (event, signal) =>
    event.message.key === undefined && orderedBatches.sent === undefined
      ? unorderedBatches.add(event)
      : orderedBatches.add(event, signal);
}
