/**
 * Finds settings of streams and consumers that make JetStream drop or delay events. muon never changes an
 * operator's settings.
 *
 * @module
 */

import type { ConsumerInfo, StreamConfig } from "@nats-io/jetstream";
import type { Clock } from "../../../../runtime/base/system/clock.ts";
import { type InternalStream, isMissing, isRefusal, type JetStream, NANOS_PER_MS } from "./streams.ts";

/** How long the result of checking the streams' settings is cached for all subscriptions of a process, in ms. */
const SETTINGS_CACHE_TTL = 30_000;

/** The `max_age` with which releases before 0.2.0 have created the internal streams, in ns: 30 days. */
const FORMER_MAX_AGE = 30 * 86_400_000 * NANOS_PER_MS;

/** Returns why an existing JetStream consumer would lose the events that fail, or `undefined` if it keeps them. */
export function lossOfConsumer(
  { config: { max_deliver = -1, ack_policy } }: ConsumerInfo,
): string | undefined {
  if (ack_policy !== "explicit") {
    return `has ack_policy ${ack_policy}, so events that fail are lost: create a consumer with ack_policy explicit, ` +
      "which starts at this one's first unacknowledged event";
  }
  if (max_deliver <= 0) return undefined;
  return `has max_deliver ${max_deliver}, so NATS drops an event without a dead letter: set it to -1`;
}

/** Returns a warning for each harmful setting of a queue's JetStream consumer. */
export function consumerWarnings(consumer: ConsumerInfo): string[] {
  const { stream_name, name, config, num_ack_pending, num_redelivered } = consumer;
  const { max_ack_pending = -1, inactive_threshold = 0 } = config;
  // The start refuses such a consumer, but an operator may have changed the consumer since.
  const problems = [lossOfConsumer(consumer)].filter((problem) => problem !== undefined);
  if (config.durable_name && inactive_threshold > 0) {
    problems.push(
      `has inactive_threshold ${
        formatSeconds(inactive_threshold)
      }, so NATS deletes the queue while it has no members: ` +
        "remove that setting, also from the consumer_limits of the stream",
    );
  }
  // Warn only if retries fill at least half of the limit. A limit that running handlers fill merely slows the queue
  // down, and a limit of 1 is meant to keep events in order.
  if (max_ack_pending > 1 && num_ack_pending >= max_ack_pending && num_redelivered >= max_ack_pending / 2) {
    problems.push(
      `has reached max_ack_pending ${max_ack_pending} with retries, so other events wait: raise it, also in the account`,
    );
  }
  return problems.map((problem) => `the consumer "${name}" of the stream "${stream_name}" ${problem}`);
}

/** Returns the settings that make one of muon's internal streams delete messages by itself. */
function harmfulSettings(actual: StreamConfig, wanted: InternalStream["config"]): string[] {
  const settings: string[] = [];
  if (actual.max_age > 0) {
    settings.push(`max_age ${formatSeconds(actual.max_age)}`);
  }
  if (actual.discard === "old" && (actual.max_msgs > 0 || actual.max_bytes > 0)) settings.push("discard old");
  if (actual.max_msgs_per_subject > 0 && !wanted.max_msgs_per_subject && !actual.discard_new_per_subject) {
    settings.push(`max_msgs_per_subject ${actual.max_msgs_per_subject}`);
  }
  if (actual.retention === "interest") settings.push("retention interest");
  if (actual.storage === "memory") settings.push("storage memory");
  return settings;
}

function formatSeconds(nanos: number): string {
  return `${nanos / NANOS_PER_MS / 1_000}s`;
}

/** Checks the settings of muon's internal streams, on behalf of all subscriptions of a broker. */
export class StreamSettingsChecker {
  readonly #jetstream: JetStream;
  readonly #clock: Clock;
  /**
   * The warnings of each stream that the account may inspect. A stream is removed once access is denied, because the
   * server logs each denied request.
   */
  readonly #warningsByStream: Map<InternalStream, readonly string[]>;
  #latestCheck: Promise<unknown> | undefined;
  #checkedAt = -Infinity;

  constructor(jetstream: JetStream, clock: Clock) {
    const { deadLetters, redelivery, eventMetadata, delayedEvents } = jetstream.layout;
    this.#jetstream = jetstream;
    this.#clock = clock;
    this.#warningsByStream = new Map(
      [deadLetters, redelivery, eventMetadata, delayedEvents].map((
        stream,
      ): [InternalStream, string[]] => [stream, []]),
    );
  }

  /** Returns a warning for each harmful setting. Never rejects. */
  async warnings(): Promise<string[]> {
    if (this.#clock.now() - this.#checkedAt >= SETTINGS_CACHE_TTL) {
      this.#checkedAt = this.#clock.now();
      this.#latestCheck = Promise.all(
        Array.from(this.#warningsByStream.keys(), (stream) => this.#checkStream(stream)),
      );
    }
    await this.#latestCheck;
    return [...this.#warningsByStream.values()].flat();
  }

  async #checkStream(stream: InternalStream): Promise<void> {
    try {
      const { streams } = this.#jetstream.manager;
      let { config } = await streams.info(stream.name);
      // If the account may not update the stream, the limit stays, and an operator must remove it.
      if (config.max_age === FORMER_MAX_AGE) {
        config = (await streams.update(stream.name, { max_age: 0 }).catch(() => ({ config }))).config;
      }
      const warnings = harmfulSettings(config, stream.config).map((setting) =>
        `the stream "${stream.name}" has ${setting}, so NATS may delete events that muon keeps there: change that setting`
      );
      this.#warningsByStream.set(stream, warnings);
    } catch (error) {
      if (isMissing(error)) this.#warningsByStream.set(stream, []);
      else if (isRefusal(error)) this.#warningsByStream.delete(stream);
    }
  }
}
