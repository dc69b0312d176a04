/**
 * Sends the events of one topic to the server.
 *
 * @module
 */

import type { Platform } from "../../../runtime/system/platform.ts";
import type { Message } from "../../../runtime/broker/broker.ts";
import { OrderedBatches } from "../../../runtime/broker/ordered_batches.ts";
import { Batches, COUNT } from "../client/batches.ts";

/**
 * Returns a function that publishes an event, and gives its number of receivers. The events of one turn are sent together.
 *
 * A batch is sent again after a lost connection, so a later one could overtake it. Therefore, from an event with a key on,
 * each batch waits for the one before it. Without keys, none waits.
 */
export function outgoing(
  send: (messages: readonly Message[]) => Promise<number>,
  platform: Pick<Platform, "endOfTurn">,
): (message: Message, signal: AbortSignal | undefined) => Promise<number> {
  const sizeOf = ({ body }: Message): number => body.length;
  const atOnce = new Batches<Message, number>({ platform, sizeOf, send });
  const inOrder = new OrderedBatches<Message, number>({
    platform,
    sizeOf,
    most: COUNT,
    send: (messages) => send(messages).then((receivers) => () => receivers),
  });
  return (message, signal) =>
    message.key === undefined && inOrder.sent === undefined
      ? atOnce.add(message)
      : inOrder.add(message, signal);
}
