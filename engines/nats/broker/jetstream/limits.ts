/**
 * Adapts JetStream consumers and pull requests to the limits of the server, the account and the stream.
 *
 * @module
 */

import type { ConsumerAPI, ConsumerConfig, ConsumerInfo } from "@nats-io/jetstream";
import { messageOf } from "../../../../runtime/base/model/errors.ts";
import { JETSTREAM_CODES } from "../../client/jetstream.ts";
import { hasJetStreamCode } from "./streams.ts";

/**
 * The approximate number of bytes that one pull request asks for. The server closes a connection once 64 MB are waiting
 * to be sent on it.
 */
export const PULL_BYTES: number = 8 * 2 ** 20;
/** The server's default `max_payload`, in bytes. */
const DEFAULT_MAX_PAYLOAD = 2 ** 20;
/** The factor by which the expected message size shrinks with each smaller message. */
const EXPECTED_SIZE_DECAY = 0.9;

/** Chooses how many messages to request, based on the sizes of the latest messages. */
export class PullSizeEstimator {
  #expectedBytes = DEFAULT_MAX_PAYLOAD;

  /** The number of messages whose expected total size is about {@link PULL_BYTES}. */
  get count(): number {
    return Math.ceil(PULL_BYTES / this.#expectedBytes);
  }

  /** Updates the expected message size with the size of a received message. */
  recordMessageSize(bytes: number): void {
    this.#expectedBytes = Math.max(1, bytes, this.#expectedBytes * EXPECTED_SIZE_DECAY);
  }
}

/**
 * Creates a JetStream consumer. If its `max_ack_pending` or `inactive_threshold` exceeds a limit on the server, the
 * consumer is created with that limit instead.
 */
export async function addConsumerWithinLimits(
  consumers: ConsumerAPI,
  stream: string,
  config: Partial<ConsumerConfig>,
): Promise<ConsumerInfo> {
  try {
    return await consumers.add(stream, config);
  } catch (error) {
    if (hasJetStreamCode(error, JETSTREAM_CODES.workQueueFromFirst)) {
      throw new Error(`the stream "${stream}" is a work queue: subscribe with from: "first"`, {
        cause: error,
      });
    }
    // Retry with `inactive_threshold` 0, for which the server chooses an allowed value.
    if (hasJetStreamCode(error, JETSTREAM_CODES.inactiveTooLong) && config.inactive_threshold) {
      return await addConsumerWithinLimits(consumers, stream, { ...config, inactive_threshold: 0 });
    }
    // Read the limit of `max_ack_pending` from the error message, the only place where an account can see it. With a
    // setting of 0, the server would choose at most 1,000.
    const limit = Number(/\d+$/.exec(messageOf(error))?.[0] ?? 0);
    if (!hasJetStreamCode(error, JETSTREAM_CODES.tooManyPending) || limit >= (config.max_ack_pending ?? 0)) {
      throw error;
    }
    return await addConsumerWithinLimits(consumers, stream, { ...config, max_ack_pending: limit });
  }
}
