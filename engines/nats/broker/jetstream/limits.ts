/**
 * Fits consumers and requests to the limits of the server, the account and the stream.
 *
 * @module
 */

import type { ConsumerAPI, ConsumerConfig, ConsumerInfo } from "@nats-io/jetstream";
import { messageOf } from "../../../../runtime/model/errors.ts";
import { CODES } from "../../client/jetstream.ts";
import { isCode } from "./streams.ts";

/** About how many bytes are requested at a time. The server closes a connection for which 64 MB wait. */
export const PULL_BYTES: number = 8 * 2 ** 20;
/** The server's default `max_payload`, in bytes. */
const USUAL_PAYLOAD = 2 ** 20;
/** How much of the expected size is left after a smaller message. */
const DECAY = 0.9;

/** Chooses how many messages to request, from the sizes of the latest messages. */
export class PullSizes {
  #expected = USUAL_PAYLOAD;

  /** The number of messages that have about {@link PULL_BYTES}. */
  get count(): number {
    return Math.ceil(PULL_BYTES / this.#expected);
  }

  /** Learns from the size of a message. */
  note(bytes: number): void {
    this.#expected = Math.max(1, bytes, this.#expected * DECAY);
  }
}

/** Adds a consumer. Where a limit forbids its `max_ack_pending` or `inactive_threshold`, the consumer gets that limit. */
export async function addWithinLimits(
  consumers: ConsumerAPI,
  stream: string,
  config: Partial<ConsumerConfig>,
): Promise<ConsumerInfo> {
  try {
    return await consumers.add(stream, config);
  } catch (error) {
    if (isCode(error, CODES.workQueueFromFirst)) {
      throw new Error(`the stream "${stream}" is a work queue: subscribe with from: "first"`, {
        cause: error,
      });
    }
    // For a setting of 0, the server chooses a value that is allowed.
    if (isCode(error, CODES.inactiveTooLong) && config.inactive_threshold) {
      return await addWithinLimits(consumers, stream, { ...config, inactive_threshold: 0 });
    }
    // That value would be at most 1,000 here, and only the error tells an account the limit of the server.
    const limit = Number(/\d+$/.exec(messageOf(error))?.[0] ?? 0);
    if (!isCode(error, CODES.tooManyPending) || limit >= (config.max_ack_pending ?? 0)) throw error;
    return await addWithinLimits(consumers, stream, { ...config, max_ack_pending: limit });
  }
}
