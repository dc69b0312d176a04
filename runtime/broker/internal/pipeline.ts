/**
 * Implements batch publishing for a driver whose client can have many messages in flight.
 *
 * Pipelining does not suit `jetstream`, whose server can lose one message of a pipeline during a leader change and
 * still store the next message. Nor does it suit `nats`, where a backlog sent at full speed overflows the inboxes of
 * subscribers.
 *
 * @module
 */

import { untilAborted } from "../../base/util/async.ts";
import type { Message } from "../broker.ts";
import type { DriverBase } from "../driver.ts";

/**
 * Sends one message after all previously sent messages, and returns the number of its receivers. If the message has to
 * wait for an earlier message or for a connection, and the signal is aborted meanwhile, the message must not be sent.
 */
export type PipelinedSend = (signal: AbortSignal | undefined) => Promise<number>;

/**
 * Returns a driver's `publish` and `publishAll`. A batch is sent without waiting for responses, and its first failure aborts
 * the messages that still wait.
 *
 * @param prepare Encodes a message. If this function throws, no message of the batch is sent.
 */
export function createPipelinedPublishers(
  prepare: (topic: string, message: Message) => PipelinedSend,
): Required<Pick<DriverBase, "publish" | "publishAll">> {
  return {
    publish: async (topic, message, { signal }) =>
      await untilAborted(prepare(topic, message)(signal), signal),

    async publishAll(messages, { signal }) {
      const sends = messages.map(({ topic, message }) => prepare(topic, message));
      const failureController = new AbortController();
      const batchSignal = signal === undefined
        ? failureController.signal
        : AbortSignal.any([signal, failureController.signal]);
      const receiverCounts = new Array<number | undefined>(sends.length).fill(undefined);
      const pendingSends = sends.map((send, at) =>
        send(batchSignal).then(
          (receivers) => receiverCounts[at] = receivers,
          (error) => failureController.abort(error),
        )
      );
      // Return the partial results when the signal is aborted. If one message hangs, the publisher must still learn
      // which earlier messages are stored.
      await untilAborted(Promise.all(pendingSends), signal).catch(() => {});
      return [...receiverCounts];
    },
  };
}
