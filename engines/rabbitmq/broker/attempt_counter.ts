/**
 * Counts the attempts of a message after a process has crashed while holding the message.
 *
 * @module
 */

import { EMPTY, utf8 } from "../../../runtime/base/util/bytes.ts";
import { fnv1a64 } from "../../../runtime/base/util/fnv.ts";
import { CLASSIC_QUEUE_OPTIONS, type RabbitBrokerContext } from "./topology.ts";

/** How long an attempt counter exists if it is not deleted, in ms. */
const COUNTER_TTL = 86_400_000;

/**
 * The attempt counter of one message. The server counts every delivery, even of a message that was only waiting while
 * another message crashed the process. So the attempts that really begin after a crash are counted separately, as the
 * messages of a small queue, which AMQP can look up by name.
 */
export interface AttemptCounter {
  /** The number of attempts that have begun since the first crash. */
  readonly count: number;
  /** Counts one more attempt. */
  add(): Promise<void>;
  /** Deletes the counter. */
  delete(): void;
}

/**
 * Returns the attempt counter of a message. Returns `undefined` if the account may not create the counter's queue, or
 * if that queue's node is unreachable.
 */
export async function openAttemptCounter(
  { rabbit, direct, names }: RabbitBrokerContext,
  messageKey: string,
): Promise<AttemptCounter | undefined> {
  const name = names.internalName(`attempts.${fnv1a64(utf8(messageKey))}`);
  try {
    const { messageCount } = await rabbit.use((channel) =>
      channel.assertQueue(name, { ...CLASSIC_QUEUE_OPTIONS, expires: COUNTER_TTL })
    );
    return {
      count: messageCount,
      add: async () => void await direct.send(name, { body: EMPTY, properties: { persistent: true } }),
      delete: () => void rabbit.use((channel) => channel.deleteQueue(name)).catch(() => {}),
    };
  } catch {
    return undefined;
  }
}
