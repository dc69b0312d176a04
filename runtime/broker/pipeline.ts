/**
 * Gives batches to a driver whose client can have many messages under way.
 *
 * It does not suit `jetstream`, whose server can lose one message of a pipeline at a change of leader and store the next.
 * Nor does it suit `nats`, where a backlog at full speed overflows the inboxes of subscribers.
 *
 * @module
 */

import { untilAborted } from "../util/async.ts";
import type { Message } from "./broker.ts";
import type { DriverBase } from "./driver.ts";

/**
 * Sends one message behind those that were sent before, and returns the number of its receivers. If a message has to wait
 * for an earlier message or for a connection, it must be left out when the signal is aborted meanwhile.
 */
export type Send = (signal: AbortSignal | undefined) => Promise<number>;

/**
 * Returns a driver's `publish` and `publishAll`. A batch is sent without waiting for responses, and its first failure aborts
 * the messages that still wait.
 *
 * @param prepare Encodes a message. If it throws, no message of the batch is sent.
 */
export function pipeline(
  prepare: (topic: string, message: Message) => Send,
): Required<Pick<DriverBase, "publish" | "publishAll">> {
  return {
    publish: async (topic, message, { signal }) =>
      await untilAborted(prepare(topic, message)(signal), signal),

    async publishAll(messages, { signal }) {
      const sends = messages.map(({ topic, message }) => prepare(topic, message));
      const failed = new AbortController();
      const stop = signal === undefined ? failed.signal : AbortSignal.any([signal, failed.signal]);
      const stored = new Array<number | undefined>(sends.length).fill(undefined);
      const settled = sends.map((send, at) =>
        send(stop).then((receivers) => stored[at] = receivers, (error) => failed.abort(error))
      );
      // If one message hangs, the publisher must still learn which messages before it are stored.
      await untilAborted(Promise.all(settled), signal).catch(() => {});
      return [...stored];
    },
  };
}
