/**
 * Counts the attempts of a message whose process has crashed.
 *
 * @module
 */

import { EMPTY, utf8 } from "../../../runtime/util/bytes.ts";
import { fnv1a64 } from "../../../runtime/util/fnv.ts";
import { CLASSIC, type Site } from "./topology.ts";

/** How long a tally stays if nobody deletes it, in ms. */
const EXPIRY = 86_400_000;

/**
 * The server counts each delivery, also of a message that only waited while another crashed the process. So the attempts
 * that really begin after a crash are counted apart: as the messages of a small queue, which AMQP can look up by name.
 */
export interface Tally {
  /** Number of attempts that have begun since the first crash. */
  readonly count: number;
  /** Counts one more. */
  add(): Promise<void>;
  /** Deletes the tally. */
  delete(): void;
}

/** Returns the tally of a message, or `undefined` if the account may not create it, or its node is away. */
export async function tallyOf({ rabbit, direct, names }: Site, message: string): Promise<Tally | undefined> {
  const name = names.own(`attempts.${fnv1a64(utf8(message))}`);
  try {
    const { messageCount } = await rabbit.use((channel) =>
      channel.assertQueue(name, { ...CLASSIC, expires: EXPIRY })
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
