/**
 * Finds the settings of streams and consumers with which JetStream drops or holds back events. muon leaves an operator's
 * settings as they are, and warns.
 *
 * @module
 */

import type { ConsumerInfo, StreamConfig } from "@nats-io/jetstream";
import type { Clock } from "../../../../runtime/system/clock.ts";
import { isMissing, isRefusal, type JetStream, NANOS, type OwnStream } from "./streams.ts";

/** How long the subscriptions of a process share one look at the streams, in ms. */
const FRESH = 30_000;

/** Returns one sentence for each harmful setting of a queue's consumer. */
export function consumerWarnings(consumer: ConsumerInfo): string[] {
  const { stream_name, name, config, num_ack_pending, num_redelivered } = consumer;
  const { max_deliver = -1, max_ack_pending = -1, inactive_threshold = 0, ack_policy } = config;
  const problems: string[] = [];
  if (max_deliver > 0) {
    problems.push(
      `has max_deliver ${max_deliver}, so NATS drops an event without a dead letter: set it to -1`,
    );
  }
  if (ack_policy !== "explicit") {
    problems.push(
      `has ack_policy ${ack_policy}, so events that fail are lost: create it with ack_policy explicit`,
    );
  }
  if (config.durable_name && inactive_threshold > 0) {
    problems.push(
      `has inactive_threshold ${
        seconds(inactive_threshold)
      }, so NATS deletes the queue while it has no members: ` +
        "remove that setting, also from the consumer_limits of the stream",
    );
  }
  // A limit that running handlers fill only slows the queue down. A limit of 1 is meant to keep events in order.
  if (max_ack_pending > 1 && num_ack_pending >= max_ack_pending && num_redelivered >= max_ack_pending / 2) {
    problems.push(
      `has reached max_ack_pending ${max_ack_pending} with retries, so other events wait: raise it, also in the account`,
    );
  }
  return problems.map((problem) => `the consumer "${name}" of the stream "${stream_name}" ${problem}`);
}

/** Returns the settings with which one of muon's own streams deletes messages sooner than muon would. */
function harmfulSettings(found: StreamConfig, wanted: OwnStream["config"]): string[] {
  const settings: string[] = [];
  if (found.max_age > 0 && found.max_age < (wanted.max_age ?? Infinity)) {
    settings.push(`max_age ${seconds(found.max_age)}`);
  }
  if (found.discard === "old" && (found.max_msgs > 0 || found.max_bytes > 0)) settings.push("discard old");
  if (found.max_msgs_per_subject > 0 && !wanted.max_msgs_per_subject && !found.discard_new_per_subject) {
    settings.push(`max_msgs_per_subject ${found.max_msgs_per_subject}`);
  }
  if (found.retention === "interest") settings.push("retention interest");
  if (found.storage === "memory") settings.push("storage memory");
  return settings;
}

function seconds(nanos: number): string {
  return `${nanos / NANOS / 1_000}s`;
}

/** Looks at muon's own streams, for all subscriptions of a broker. */
export class StreamSettings {
  readonly #jetstream: JetStream;
  readonly #clock: Clock;
  /** The streams that the account may look at, with their warnings. The server logs each request that it denies. */
  readonly #streams: Map<OwnStream, readonly string[]>;
  #looking: Promise<unknown> | undefined;
  #lookedAt = -Infinity;

  constructor(jetstream: JetStream, clock: Clock) {
    const { dead, redelivery, notes, later } = jetstream.layout;
    this.#jetstream = jetstream;
    this.#clock = clock;
    this.#streams = new Map(
      [dead, redelivery, notes, later].map((stream): [OwnStream, string[]] => [stream, []]),
    );
  }

  /** Returns one sentence for each harmful setting. It never rejects. */
  async warnings(): Promise<string[]> {
    if (this.#clock.now() - this.#lookedAt >= FRESH) {
      this.#lookedAt = this.#clock.now();
      this.#looking = Promise.all(Array.from(this.#streams.keys(), (stream) => this.#look(stream)));
    }
    await this.#looking;
    return [...this.#streams.values()].flat();
  }

  async #look(stream: OwnStream): Promise<void> {
    try {
      const { config } = await this.#jetstream.manager.streams.info(stream.name);
      const warnings = harmfulSettings(config, stream.config).map((setting) =>
        `the stream "${stream.name}" has ${setting}, so NATS may delete events that muon keeps there: change that setting`
      );
      this.#streams.set(stream, warnings);
    } catch (error) {
      if (isMissing(error)) this.#streams.set(stream, []);
      else if (isRefusal(error)) this.#streams.delete(stream);
    }
  }
}
