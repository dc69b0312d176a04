/**
 * What an operator has to change for a subscription of the `jetstream` broker.
 *
 * @module
 */

import type { ConsumerInfo, StreamInfo } from "@nats-io/jetstream";
import type { Clock } from "../../../../runtime/system/clock.ts";
import type { Logger } from "../../../../runtime/system/log.ts";
import { oldestOf } from "./queues.ts";
import type { Source } from "./reservation.ts";
import { consumerWarnings, type StreamSettings } from "./settings.ts";
import { type JetStream, nameOf, NANOS } from "./streams.ts";

/** How long a right counts as missing after the server has denied it, in ms. The server does not announce a grant. */
const DENIED = 60_000;
/** The subjects that a member sends to without waiting for a response, and what happens if the server denies them. */
const UNCONFIRMED = {
  "$JS.ACK.": "events that were handled come again",
  "$JS.API.CONSUMER.MSG.NEXT.": "events do not arrive",
} as const;

/** Options of {@link QueueWarnings}. */
export interface QueueWarningsOptions extends Pick<Source, "topic" | "queue" | "nats"> {
  /** JetStream on the connection. */
  readonly jetstream: JetStream;
  /** Checks muon's own streams. */
  readonly settings: StreamSettings;
  /** Clock. */
  readonly clock: Clock;
  /** Logs lost events. */
  readonly log: Logger;
}

/** Collects the warnings of one member, until it is disposed. */
export class QueueWarnings implements Disposable {
  readonly #options: QueueWarningsOptions;
  readonly #stopListening: () => void;
  /** The warnings about rights, and when each of them ends. */
  readonly #denied = new Map<string, number>();
  #consumers: readonly ConsumerInfo[] = [];
  #ofSettings: readonly string[] = [];

  constructor(options: QueueWarningsOptions) {
    this.#options = options;
    this.#stopListening = options.nats.onDenied((subject) => this.#noteDenial(subject));
  }

  /** One sentence for each thing to change. */
  get all(): readonly string[] {
    const now = this.#options.clock.now();
    return [
      ...this.#ofSettings,
      ...this.#denied.keys().filter((warning) => this.#denied.get(warning)! > now),
    ];
  }

  /**
   * Checks the settings on the server.
   *
   * @param stream The topic's stream, if the account may look at it.
   * @param consumers The queue's consumers. The first belongs to the topic's stream.
   */
  async check(stream: StreamInfo | undefined, consumers: readonly ConsumerInfo[]): Promise<void> {
    this.#consumers = consumers;
    this.#ofSettings = [
      ...consumers.flatMap(consumerWarnings),
      ...await this.#options.settings.warnings(),
      ...stream === undefined ? [] : await this.#ofRetention(stream, consumers[0]!),
    ];
  }

  /** Logs the events that retention has deleted while the queue had no members. */
  logDeleted({ config, state }: StreamInfo, { delivered }: ConsumerInfo): void {
    const { jetstream, topic, queue, log } = this.#options;
    const events = state.first_seq - 1 - delivered.stream_seq;
    // In a stream of several topics, the deleted events may be of others.
    if (events <= 0 || config.name !== nameOf(jetstream.layout.prefix + topic)) return;
    log.warn(`retention has deleted events that the queue had not handled: ${ageAdvice(config.name)}`, {
      topic,
      queue,
      events,
    });
  }

  [Symbol.dispose](): void {
    this.#stopListening();
  }

  /** JetStream deletes old events although a queue has not handled them. */
  async #ofRetention({ config, state }: StreamInfo, consumer: ConsumerInfo): Promise<string[]> {
    const { jetstream, clock } = this.#options;
    const oldest = await oldestOf(jetstream, consumer).catch((): undefined => undefined);
    if (oldest === undefined) return [];
    const behind = "the queue is so far behind that retention deletes events that it has not handled";
    const age = clock.wall() - oldest;
    if (isNear(age, config.max_age / NANOS)) return [`${behind}: ${ageAdvice(config.name)}`];
    const isFull = isNear(state.messages, config.max_msgs) || isNear(state.bytes, config.max_bytes);
    const isNextToGo = isNear(age, clock.wall() - new Date(state.first_ts).getTime());
    if (config.discard !== "old" || !isFull || !isNextToGo) return [];
    return [`${behind}: raise max_msgs or max_bytes of the stream "${config.name}", or set discard to new`];
  }

  #noteDenial(subject: string): void {
    const consumer = this.#consumers.find(({ stream_name, name }) =>
      `${subject}.`.includes(`.${stream_name}.${name}.`)
    );
    for (const [prefix, effect] of Object.entries(UNCONFIRMED)) {
      if (consumer === undefined || !subject.startsWith(prefix)) continue;
      const warning = `${effect}: allow the NATS user to publish to "${prefix}${consumer.stream_name}.>"`;
      this.#denied.set(warning, this.#options.clock.now() + DENIED);
    }
  }
}

/** Whether a value has reached nine tenths of a limit. A limit that is not positive is none. */
function isNear(value: number, limit: number): boolean {
  return limit > 0 && value >= 0.9 * limit;
}

function ageAdvice(stream: string): string {
  return `keep them longer with "nats stream edit ${stream} --max-age", and --broker_retention for new topics`;
}
