/**
 * A subscription of the `jetstream` broker.
 *
 * @module
 */

import type { StreamInfo } from "@nats-io/jetstream";
import type { Msg } from "@nats-io/transport-node";
import type { ReadFrom } from "../../../../runtime/broker/broker.ts";
import {
  ChangeNotifier,
  DEFAULT_BROKER_LEASE,
  type Member,
} from "../../../../runtime/broker/create_broker.ts";
import { sleep } from "../../../../runtime/base/system/clock.ts";
import type { JetStreamApi } from "../../client/jetstream.ts";
import { Puller, type PullerOptions } from "./puller.ts";
import {
  addConsumers,
  consumerLocationOf,
  deleteConsumers,
  hasOtherSubjects,
  type QueueConsumers,
} from "./queues.ts";
import { type DeliverySource, Reservation } from "./reservation.ts";
import { lossOfConsumer } from "./settings.ts";
import { NANOS_PER_MS } from "./streams.ts";
import { QueueWarnings, type QueueWarningsOptions } from "./warnings.ts";

/** How often a subscriber checks that its queue still exists, and that retention is not deleting its events, in ms. */
const QUEUE_CHECK_INTERVAL = 60_000;
/**
 * The delay before the queue is checked again after a failure, in ms. The delay is needed because a stream can get lost
 * if it is created while a stream of the same name is being deleted.
 */
const RECHECK_DELAY = 250;
/** How much the reported creation time of a stream or consumer may change when the server restarts, in ms. */
const CREATION_TIME_TOLERANCE = 2_000;
/** How long a pull request for redelivered events waits on the server, in ms. */
const REDELIVERY_PULL_TIMEOUT = 30_000;

/** Options of {@link JetStreamSubscriber.join}. */
export interface JetStreamSubscriberOptions
  extends QueueWarningsOptions, Pick<DeliverySource, "streams" | "metadataStore" | "deadLetters"> {
  /** Translates the server's refusals into muon's errors. */
  readonly api: JetStreamApi;
  /** Where a new queue begins. */
  readonly from: ReadFrom;
  /**
   * How long an event stays reserved for a process that has stopped responding, in ms. If `undefined`, an existing
   * queue keeps its setting.
   */
  readonly lease: number | undefined;
}

/** The JetStream consumers that a subscriber pulls from, with their pullers. */
interface ActivePullers {
  readonly source: DeliverySource;
  /**
   * The creation times of the stream and the consumer. A changed time means that the stream or consumer was deleted and
   * created again.
   */
  readonly created: { readonly stream: string | undefined; readonly consumer: string };
  readonly events: Puller;
  readonly redeliveries: Puller;
}

/** A subscriber that pulls events from the server, and creates its queue again if the queue has been deleted. */
export class JetStreamSubscriber implements Member<Reservation> {
  lease = DEFAULT_BROKER_LEASE;
  readonly #options: JetStreamSubscriberOptions;
  /** The name of the subscriber's queue, or a unique name if it has no queue. */
  readonly #queueName: string;
  readonly #changeNotifier: ChangeNotifier;
  readonly #warnings: QueueWarnings;
  /** Events that have arrived but have not been returned by {@link take} yet. */
  readonly #readyEvents: Reservation[] = [];
  /** The pending reads of stored metadata, one for each event that cannot be handled without its metadata. */
  readonly #metadataReads = new Set<Promise<void>>();
  #activePullers: ActivePullers | undefined;
  /** The queue's JetStream consumers, as the last check found them. */
  #consumers: QueueConsumers | undefined;
  /** When to check next whether the JetStream consumers still exist, on the monotonic clock. */
  #nextCheckAt = 0;
  #watchedSignal: AbortSignal | undefined;
  #pendingStop: Promise<unknown> | undefined;
  /** The stream position of the latest received event. */
  #lastPosition = 0;
  /** While the subscriber drains, events after this stream position are not delivered. */
  #drainEndPosition = Infinity;

  private constructor(options: JetStreamSubscriberOptions) {
    this.#options = options;
    this.#queueName = options.queue ?? options.nats.createInbox();
    this.#changeNotifier = new ChangeNotifier(options.clock, QUEUE_CHECK_INTERVAL);
    this.#warnings = new QueueWarnings(options);
  }

  /** Creates a subscriber, and creates its queue on the server if the queue is missing. */
  static async join(options: JetStreamSubscriberOptions): Promise<JetStreamSubscriber> {
    const subscriber = new JetStreamSubscriber(options);
    await subscriber.#ensureQueue().catch((error) => {
      subscriber.#warnings[Symbol.dispose]();
      throw error;
    });
    subscriber.#activePullers!.redeliveries.request(1);
    return subscriber;
  }

  get warnings(): readonly string[] {
    return this.#warnings.all;
  }

  async take(count: number, signal: AbortSignal): Promise<readonly Reservation[]> {
    if (this.#watchedSignal !== signal) {
      (this.#watchedSignal = signal).addEventListener("abort", () => void this.#stop(), { once: true });
    }
    const { clock } = this.#options;
    if (clock.now() >= this.#nextCheckAt) {
      if (this.#nextCheckAt === 0) await sleep(clock, RECHECK_DELAY, { signal, background: true });
      await this.#ensureQueue();
      if (this.#drainEndPosition === Infinity) return [];
    }
    if (this.#readyEvents.length === 0 && !signal.aborted) {
      const seenChangeCount = this.#changeNotifier.count;
      this.#activePullers!.events.request(count);
      this.#activePullers!.redeliveries.request(1);
      await (this.#drainEndPosition === Infinity
        ? this.#changeNotifier.after(seenChangeCount, { signal })
        : this.#waitForRemainingEvent(count, signal));
    }
    return signal.aborted ? [] : this.#readyEvents.splice(0, count);
  }

  renew(held: readonly Reservation[]): void {
    for (const reservation of [...held, ...this.#readyEvents]) reservation.renew();
  }

  async retire(): Promise<void> {
    const { jetstream: { manager } } = this.#options;
    this.#drainEndPosition = (await manager.streams.info(this.#activePullers!.source.stream)).state.last_seq;
    this.#changeNotifier.wake();
  }

  async leave(): Promise<void> {
    const { jetstream, queue, nats } = this.#options;
    this.#warnings[Symbol.dispose]();
    await this.#stop();
    // Delete the temporary consumers only if connected. Otherwise the server deletes them itself after a while.
    if (queue === undefined && nats.connected) await deleteConsumers(jetstream, this.#activePullers!.source);
  }

  /** Waits for the next event that was published before the drain began. Returns if no such event is left. */
  async #waitForRemainingEvent(count: number, signal: AbortSignal): Promise<void> {
    const { jetstream: { manager }, nats } = this.#options;
    const { source: { stream, name }, events } = this.#activePullers!;
    while (this.#readyEvents.length === 0 && !signal.aborted) {
      const seenChangeCount = this.#changeNotifier.count;
      const { num_pending, delivered } = await manager.consumers.info(stream, name);
      if (num_pending === 0 || delivered.stream_seq >= this.#drainEndPosition) {
        // Flush the connection, because all events that the server has already sent arrive before the response to
        // `flush`.
        await nats.connection.flush();
        return void await Promise.all(this.#metadataReads);
      }
      events.request(count);
      await this.#changeNotifier.after(seenChangeCount, { within: 20, signal });
    }
  }

  /** Ends the pull requests, and releases the events that were not taken to other subscribers. */
  #stop(): Promise<unknown> {
    const { events, redeliveries, source: { stream, name } } = this.#activePullers!;
    const { jetstream: { manager }, nats } = this.#options;
    return this.#pendingStop ??= Promise.all([events.stop(), redeliveries.stop()]).then(async () => {
      // Request the consumer's info, which makes the server drop the abandoned pull request. NATS 2.9 delivers the
      // newest event twice if a retry finds an abandoned request.
      if (nats.connected) await manager.consumers.info(stream, name).catch(() => {});
      await Promise.all(this.#metadataReads);
      // Ignore failures to release: the server then redelivers the events after a while.
      await Promise.allSettled(
        this.#readyEvents.splice(0).map((reserved) => reserved.release({ begun: false })),
      );
    });
  }

  /** Creates the streams and consumers that are missing. */
  async #ensureQueue(): Promise<void> {
    const { jetstream, streams, nats, api, topic, queue, lease, clock, log } = this.#options;
    const { prefix, redelivery, isExternal } = jetstream.layout;
    const previousPullers = this.#activePullers;
    try {
      if (!nats.connected) throw new Error("the connection is lost");
      this.#nextCheckAt = clock.now() + QUEUE_CHECK_INTERVAL;
      if (previousPullers !== undefined) streams.forget(topic, redelivery.name);
      const [name] = await Promise.all([streams.of(topic), streams.ensureInternalStream(redelivery)]);
      const location = consumerLocationOf(name, {
        subject: prefix + topic,
        queue: this.#queueName,
        isExact: isExternal && queue !== undefined,
      });
      // Ignore a failure, because the account may lack the permission to read the stream's info.
      const stream = await jetstream.manager.streams.info(name).catch((): undefined => undefined);
      this.#consumers = await addConsumers(jetstream, {
        ...location,
        topic,
        durable: queue !== undefined,
        from: this.#startPosition(stream),
        lease: {
          ms: lease ?? DEFAULT_BROKER_LEASE,
          set: lease !== undefined && previousPullers === undefined,
        },
        check(existing): void {
          const problem = hasOtherSubjects(existing, stream, prefix + topic)
            ? `has other subjects than "${topic}": choose another queue`
            : existing.config.deliver_subject
            ? "pushes its events, and muon pulls: choose another queue"
            : previousPullers === undefined && lossOfConsumer(existing);
          if (!problem) return;
          throw api.error("refused", `the consumer "${existing.name}" of the stream "${name}" ${problem}`);
        },
      });
      const { info, added, redeliveryConsumer } = this.#consumers;
      if (stream !== undefined && !added && previousPullers === undefined) {
        this.#warnings.logDeleted(stream, info);
      }
      await this.#warnings.check(stream, [info, redeliveryConsumer]);
      const creationTimes = { stream: stream?.created, consumer: info.created };
      if (
        (!added && isSameCreationTime(previousPullers?.created.consumer, creationTimes.consumer)) ||
        this.#pendingStop !== undefined
      ) {
        return;
      }
      this.lease = (info.config.ack_wait ?? DEFAULT_BROKER_LEASE * NANOS_PER_MS) / NANOS_PER_MS;
      this.#lastPosition = info.ack_floor.stream_seq;
      this.#activePullers = this.#createPullers(
        { ...this.#options, ...location, gone: false },
        creationTimes,
      );
    } catch (error) {
      this.#nextCheckAt = 0;
      throw api.explain(`subscribe to "${topic}"`, error);
    }
    if (previousPullers === undefined) return;
    log.error("the queue was gone from NATS, and is created again: events that were only there are lost", {
      topic,
      queue,
    });
    previousPullers.source.gone = true;
    this.#readyEvents.length = 0;
    await Promise.all([previousPullers.events.stop(), previousPullers.redeliveries.stop()]);
  }

  /**
   * Returns where the queue begins if it has to be created. If the stream was created again, the queue begins at its
   * first event, because all its events were published after the old stream was lost.
   */
  #startPosition(stream: StreamInfo | undefined): ReadFrom {
    if (this.#activePullers === undefined) return this.#options.from;
    const isSameStream = isSameCreationTime(stream?.created, this.#activePullers.created.stream) &&
      (stream?.state.last_seq ?? Infinity) >= this.#lastPosition;
    return isSameStream ? { after: `${this.#lastPosition}` } : "first";
  }

  #createPullers(source: DeliverySource, created: ActivePullers["created"]): ActivePullers {
    const { nats, clock } = this.#options;
    const createPuller = (
      pullerOptions: Pick<PullerOptions, "consumer" | "expires">,
      onExpired?: () => void,
    ): Puller =>
      new Puller({
        ...pullerOptions,
        nats,
        clock,
        receive: (message) => this.#receiveMessage(message, source),
        ended: (needsCheck) => {
          if (needsCheck) this.#nextCheckAt = 0;
          else onExpired?.();
          this.#changeNotifier.wake();
        },
      });
    // Let the pull request expire with the lease. Otherwise the server would send an event to the open request of a
    // frozen process again and again.
    const events = createPuller({
      consumer: () => this.#consumers!.info,
      expires: Math.min(this.lease, DEFAULT_BROKER_LEASE),
    });
    // Keep this pull request open even while all handlers are busy, because the number of open requests is how a
    // queue's subscribers are counted.
    const copiesPuller: Puller = createPuller(
      { consumer: () => this.#consumers!.redeliveryConsumer, expires: REDELIVERY_PULL_TIMEOUT },
      () => copiesPuller.request(1),
    );
    return { source, created, events, redeliveries: copiesPuller };
  }

  #receiveMessage(raw: Msg, source: DeliverySource): void {
    if (source.gone) return;
    const reservation = new Reservation(raw, source);
    const { sequence = 0 } = reservation;
    if (sequence > this.#drainEndPosition) return reservation.done();
    this.#lastPosition = Math.max(this.#lastPosition, sequence);
    if (reservation.isComplete) return this.#addReadyEvent(reservation);
    // If the metadata cannot be read, drop the event. The server redelivers it when the lease expires.
    const metadataRead: Promise<void> = reservation.loadMetadata().then(
      () => this.#addReadyEvent(reservation),
      () => {},
    )
      .finally(() => this.#metadataReads.delete(metadataRead));
    this.#metadataReads.add(metadataRead);
  }

  #addReadyEvent(reservation: Reservation): void {
    if (this.#readyEvents.push(reservation) === 1) this.#changeNotifier.wake();
  }
}

/** Whether two creation times belong to the same stream or consumer. Two unknown times count as the same. */
function isSameCreationTime(first: string | undefined, second: string | undefined): boolean {
  return first === second ||
    Math.abs(new Date(first ?? "").getTime() - new Date(second ?? "").getTime()) < CREATION_TIME_TOLERANCE;
}
