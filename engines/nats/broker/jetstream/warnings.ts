/**
 * Collects warnings about what an operator has to change for a subscription of the `jetstream` broker.
 *
 * @module
 */

import type { ConsumerInfo, StreamInfo } from "@nats-io/jetstream";
import type { Clock } from "../../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../../runtime/base/log/log.ts";
import { oldestUnhandledTimeOf } from "./queues.ts";
import type { DeliverySource } from "./reservation.ts";
import { consumerWarnings, type StreamSettingsChecker } from "./settings.ts";
import { encodeJetStreamName, type JetStream, NANOS_PER_MS } from "./streams.ts";

/**
 * How long a permission is assumed to be missing after the server has denied it, in ms. The warning must expire,
 * because the server does not announce when a permission is granted.
 */
const DENIAL_WARNING_TTL = 60_000;
/**
 * The subject prefixes to which a subscriber publishes without waiting for a response, each with the effect if the
 * server denies that.
 */
const DENIAL_EFFECT_BY_SUBJECT = {
  "$JS.ACK.": "events that were handled come again",
  "$JS.API.CONSUMER.MSG.NEXT.": "events do not arrive",
} as const;

/** Options of {@link QueueWarnings}. */
export interface QueueWarningsOptions extends Pick<DeliverySource, "topic" | "queue" | "nats"> {
  /** The JetStream clients of the connection. */
  readonly jetstream: JetStream;
  /** Checks the settings of muon's internal streams. */
  readonly settings: StreamSettingsChecker;
  /** The clock for the age of events and the expiry of warnings. */
  readonly clock: Clock;
  /** Logs lost events. */
  readonly log: Logger;
}

/** Collects the warnings of one subscriber, until it is disposed. */
export class QueueWarnings implements Disposable {
  readonly #options: QueueWarningsOptions;
  readonly #stopListening: () => void;
  /** The warnings about missing permissions, each with the time at which it expires. */
  readonly #denialWarnings = new Map<string, number>();
  #consumers: readonly ConsumerInfo[] = [];
  #settingWarnings: readonly string[] = [];

  constructor(options: QueueWarningsOptions) {
    this.#options = options;
    this.#stopListening = options.nats.onDenied((subject) => this.#recordDenial(subject));
  }

  /** All current warnings, with one sentence for each thing that an operator has to change. */
  get all(): readonly string[] {
    const now = this.#options.clock.now();
    return [
      ...this.#settingWarnings,
      ...this.#denialWarnings.keys().filter((warning) => this.#denialWarnings.get(warning)! > now),
    ];
  }

  /**
   * Checks the settings on the server.
   *
   * @param stream The topic's stream, if the account may inspect it.
   * @param consumers The queue's JetStream consumers. The first consumer belongs to the topic's stream.
   */
  async check(stream: StreamInfo | undefined, consumers: readonly ConsumerInfo[]): Promise<void> {
    this.#consumers = consumers;
    this.#settingWarnings = [
      ...consumers.flatMap(consumerWarnings),
      ...await this.#options.settings.warnings(),
      ...stream === undefined ? [] : await this.#retentionWarnings(stream, consumers[0]!),
    ];
  }

  /** Logs how many events retention has deleted while the queue had no subscribers. */
  logDeleted({ config, state }: StreamInfo, { delivered }: ConsumerInfo): void {
    const { jetstream, topic, queue, log } = this.#options;
    const deletedCount = state.first_seq - 1 - delivered.stream_seq;
    // Do not warn for a stream with several topics, because the deleted events may belong to other topics.
    if (deletedCount <= 0 || config.name !== encodeJetStreamName(jetstream.layout.prefix + topic)) return;
    log.warn(
      `retention has deleted events that the queue had not handled: ${retentionAdviceFor(config.name)}`,
      {
        topic,
        queue,
        events: deletedCount,
      },
    );
  }

  [Symbol.dispose](): void {
    this.#stopListening();
  }

  /**
   * Returns a warning if the queue is close to losing events to retention. JetStream deletes old events even if a queue
   * has not handled them.
   */
  async #retentionWarnings({ config, state }: StreamInfo, consumer: ConsumerInfo): Promise<string[]> {
    const { jetstream, clock } = this.#options;
    const oldestUnhandledAt = await oldestUnhandledTimeOf(jetstream, consumer).catch((): undefined =>
      undefined
    );
    if (oldestUnhandledAt === undefined) return [];
    const lagWarning = "the queue is so far behind that retention deletes events that it has not handled";
    const age = clock.wall() - oldestUnhandledAt;
    if (isNearLimit(age, config.max_age / NANOS_PER_MS)) {
      return [`${lagWarning}: ${retentionAdviceFor(config.name)}`];
    }
    const isFull = isNearLimit(state.messages, config.max_msgs) || isNearLimit(state.bytes, config.max_bytes);
    const isNextToBeDeleted = isNearLimit(age, clock.wall() - new Date(state.first_ts).getTime());
    if (config.discard !== "old" || !isFull || !isNextToBeDeleted) return [];
    return [
      `${lagWarning}: raise max_msgs or max_bytes of the stream "${config.name}", or set discard to new`,
    ];
  }

  #recordDenial(subject: string): void {
    const consumer = this.#consumers.find(({ stream_name, name }) =>
      `${subject}.`.includes(`.${stream_name}.${name}.`)
    );
    for (const [prefix, effect] of Object.entries(DENIAL_EFFECT_BY_SUBJECT)) {
      if (consumer === undefined || !subject.startsWith(prefix)) continue;
      const warning = `${effect}: allow the NATS user to publish to "${prefix}${consumer.stream_name}.>"`;
      this.#denialWarnings.set(warning, this.#options.clock.now() + DENIAL_WARNING_TTL);
    }
  }
}

/** Whether a value has reached 90 % of a limit. A limit of 0 or less means that there is no limit. */
function isNearLimit(value: number, limit: number): boolean {
  return limit > 0 && value >= 0.9 * limit;
}

function retentionAdviceFor(stream: string): string {
  return `keep them longer with "nats stream edit ${stream} --max-age", and --broker_retention for new topics`;
}
