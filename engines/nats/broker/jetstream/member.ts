/**
 * A subscription of the `jetstream` broker.
 *
 * @module
 */

import type { StreamInfo } from "@nats-io/jetstream";
import type { Msg } from "@nats-io/transport-node";
import type { ReadFrom } from "../../../../runtime/broker/broker.ts";
import { Changes } from "../../../../runtime/broker/changes.ts";
import { LEASE, type Member } from "../../../../runtime/broker/member.ts";
import { sleep } from "../../../../runtime/system/clock.ts";
import type { JetStreamApi } from "../../client/jetstream.ts";
import { Puller, type PullerOptions } from "./puller.ts";
import { addConsumers, type Consumers, deleteConsumers, hasOtherSubjects, placeOf } from "./queues.ts";
import { Reservation, type Source } from "./reservation.ts";
import { NANOS } from "./streams.ts";
import { QueueWarnings, type QueueWarningsOptions } from "./warnings.ts";

/** How often a member checks that its queue exists, and that retention deletes none of its events, in ms. */
const CHECK = 60_000;
/** Pause before a check after a failure, in ms. A stream that is created while its name is being deleted can get lost. */
const SETTLE = 250;
/** By how much the time at which something was created may differ after a restart of the server, in ms. */
const RESTART = 2_000;
/** How long a request for events that are delivered again waits on the server, in ms. */
const RARE = 30_000;

/** Options of {@link JetStreamMember.join}. */
export interface JetStreamMemberOptions
  extends QueueWarningsOptions, Pick<Source, "streams" | "notes" | "letters"> {
  /** Explains the refusals of the server. */
  readonly api: JetStreamApi;
  /** Where a new queue begins. */
  readonly from: ReadFrom;
  /** How long an event stays with a process that does not respond, in ms. `undefined`: as the queue has it. */
  readonly lease: number | undefined;
}

/** The consumers that a member pulls from. */
interface Joined {
  readonly source: Source;
  /** When the stream and the consumer were created. If that changes, they are others. */
  readonly created: { readonly stream: string | undefined; readonly consumer: string };
  readonly events: Puller;
  readonly copies: Puller;
}

/** Pulls events from the server, and creates its queue again if that is gone. */
export class JetStreamMember implements Member<Reservation> {
  lease = LEASE;
  readonly #options: JetStreamMemberOptions;
  /** Name of its queue, or one of its own. */
  readonly #group: string;
  readonly #changes: Changes;
  readonly #warnings: QueueWarnings;
  /** Events that were not taken yet. */
  readonly #arrived: Reservation[] = [];
  /** Events whose notes are being read. */
  readonly #arriving = new Set<Promise<void>>();
  #joined: Joined | undefined;
  /** The consumers as the last check has found them. */
  #consumers: Consumers | undefined;
  /** When to ask the server whether the consumers exist. */
  #checkAt = 0;
  #watched: AbortSignal | undefined;
  #stopping: Promise<unknown> | undefined;
  /** Position of the latest event. */
  #last = 0;
  /** While draining, events after this position are not delivered. */
  #end = Infinity;

  private constructor(options: JetStreamMemberOptions) {
    this.#options = options;
    this.#group = options.queue ?? options.nats.createInbox();
    this.#changes = new Changes(options.clock, CHECK);
    this.#warnings = new QueueWarnings(options);
  }

  /** Adds a subscription on the server. */
  static async join(options: JetStreamMemberOptions): Promise<JetStreamMember> {
    const member = new JetStreamMember(options);
    await member.#check().catch((error) => {
      member.#warnings[Symbol.dispose]();
      throw error;
    });
    member.#joined!.copies.request(1);
    return member;
  }

  get warnings(): readonly string[] {
    return this.#warnings.all;
  }

  async take(count: number, signal: AbortSignal): Promise<readonly Reservation[]> {
    if (this.#watched !== signal) {
      (this.#watched = signal).addEventListener("abort", () => void this.#stop(), { once: true });
    }
    const { clock } = this.#options;
    if (clock.now() >= this.#checkAt) {
      if (this.#checkAt === 0) await sleep(clock, SETTLE, { signal, background: true });
      await this.#check();
      if (this.#end === Infinity) return [];
    }
    if (this.#arrived.length === 0 && !signal.aborted) {
      const seen = this.#changes.count;
      this.#joined!.events.request(count);
      this.#joined!.copies.request(1);
      await (this.#end === Infinity ? this.#changes.after(seen, { signal }) : this.#rest(count, signal));
    }
    return signal.aborted ? [] : this.#arrived.splice(0, count);
  }

  renew(held: readonly Reservation[]): void {
    for (const reservation of [...held, ...this.#arrived]) reservation.renew();
  }

  async retire(): Promise<void> {
    const { jetstream: { manager } } = this.#options;
    this.#end = (await manager.streams.info(this.#joined!.source.stream)).state.last_seq;
    this.#changes.wake();
  }

  async leave(): Promise<void> {
    const { jetstream, queue, nats } = this.#options;
    this.#warnings[Symbol.dispose]();
    await this.#stop();
    // Without a connection, the server deletes them after a while.
    if (queue === undefined && nats.connected) await deleteConsumers(jetstream, this.#joined!.source);
  }

  /** Waits for the next event that was published before the drain began, unless there is none. */
  async #rest(count: number, signal: AbortSignal): Promise<void> {
    const { jetstream: { manager }, nats } = this.#options;
    const { source: { stream, name }, events } = this.#joined!;
    while (this.#arrived.length === 0 && !signal.aborted) {
      const seen = this.#changes.count;
      const { num_pending, delivered } = await manager.consumers.info(stream, name);
      if (num_pending === 0 || delivered.stream_seq >= this.#end) {
        // What the server has sent arrives before the response of `flush`.
        await nats.connection.flush();
        return void await Promise.all(this.#arriving);
      }
      events.request(count);
      await this.#changes.after(seen, { within: 20, signal });
    }
  }

  /** Ends the requests. What has arrived since goes to other members. */
  #stop(): Promise<unknown> {
    const { events, copies, source: { stream, name } } = this.#joined!;
    const { jetstream: { manager }, nats } = this.#options;
    return this.#stopping ??= Promise.all([events.stop(), copies.stop()]).then(async () => {
      // This makes the server drop the request. NATS 2.9 delivers the newest event twice if a retry meets a dead one.
      if (nats.connected) await manager.consumers.info(stream, name).catch(() => {});
      await Promise.all(this.#arriving);
      // If this fails, the server delivers them again after a while.
      await Promise.allSettled(this.#arrived.splice(0).map((reserved) => reserved.release({ begun: false })));
    });
  }

  /** Creates the streams and consumers that are missing. */
  async #check(): Promise<void> {
    const { jetstream, streams, nats, api, topic, queue, lease, clock, log } = this.#options;
    const { prefix, redelivery, isExternal } = jetstream.layout;
    const before = this.#joined;
    try {
      if (!nats.connected) throw new Error("the connection is lost");
      this.#checkAt = clock.now() + CHECK;
      if (before !== undefined) streams.forget(topic, redelivery.name);
      const [name] = await Promise.all([streams.of(topic), streams.own(redelivery)]);
      const place = placeOf(name, {
        subject: prefix + topic,
        queue: this.#group,
        isExact: isExternal && queue !== undefined,
      });
      // An account may lack the right to this.
      const stream = await jetstream.manager.streams.info(name).catch((): undefined => undefined);
      this.#consumers = await addConsumers(jetstream, {
        ...place,
        topic,
        durable: queue !== undefined,
        from: this.#start(stream),
        lease: { ms: lease ?? LEASE, set: lease !== undefined && before === undefined },
        check(found): void {
          const problem = hasOtherSubjects(found, stream, prefix + topic)
            ? `has other subjects than "${topic}"`
            : found.config.deliver_subject && "pushes its events, and muon pulls";
          if (!problem) return;
          throw api.error(
            "refused",
            `the consumer "${found.name}" of the stream "${name}" ${problem}: choose another queue`,
          );
        },
      });
      const { info, added, copies } = this.#consumers;
      if (stream !== undefined && !added && before === undefined) this.#warnings.logDeleted(stream, info);
      await this.#warnings.check(stream, [info, copies]);
      const created = { stream: stream?.created, consumer: info.created };
      if ((!added && isSame(before?.created.consumer, created.consumer)) || this.#stopping !== undefined) {
        return;
      }
      this.lease = (info.config.ack_wait ?? LEASE * NANOS) / NANOS;
      this.#last = info.ack_floor.stream_seq;
      this.#joined = this.#pull({ ...this.#options, ...place, gone: false }, created);
    } catch (error) {
      this.#checkAt = 0;
      throw api.explain(`subscribe to "${topic}"`, error);
    }
    if (before === undefined) return;
    log.error("the queue was gone from NATS, and is created again: events that were only there are lost", {
      topic,
      queue,
    });
    before.source.gone = true;
    this.#arrived.length = 0;
    await Promise.all([before.events.stop(), before.copies.stop()]);
  }

  /** Where the queue begins if it is missing. Everything in a new stream was published since the old one was lost. */
  #start(stream: StreamInfo | undefined): ReadFrom {
    if (this.#joined === undefined) return this.#options.from;
    const same = isSame(stream?.created, this.#joined.created.stream) &&
      (stream?.state.last_seq ?? Infinity) >= this.#last;
    return same ? { after: `${this.#last}` } : "first";
  }

  #pull(source: Source, created: Joined["created"]): Joined {
    const { nats, clock } = this.#options;
    const puller = (
      at: Pick<PullerOptions, "consumer" | "expires">,
      expired?: () => void,
    ): Puller =>
      new Puller({
        ...at,
        nats,
        clock,
        receive: (message) => this.#receive(message, source),
        ended: (doubt) => {
          if (doubt) this.#checkAt = 0;
          else expired?.();
          this.#changes.wake();
        },
      });
    // The server would send an event to the open request of a frozen process again and again, so it ends with the lease.
    const events = puller({ consumer: () => this.#consumers!.info, expires: Math.min(this.lease, LEASE) });
    // This request is also open while all handlers are busy: it counts the member.
    const copies: Puller = puller(
      { consumer: () => this.#consumers!.copies, expires: RARE },
      () => copies.request(1),
    );
    return { source, created, events, copies };
  }

  #receive(raw: Msg, source: Source): void {
    if (source.gone) return;
    const reservation = new Reservation(raw, source);
    const { sequence = 0 } = reservation;
    if (sequence > this.#end) return reservation.done();
    this.#last = Math.max(this.#last, sequence);
    if (reservation.isComplete) return this.#arrive(reservation);
    // If this fails, the server delivers it again after the lease.
    const arriving: Promise<void> = reservation.complete().then(() => this.#arrive(reservation), () => {})
      .finally(() => this.#arriving.delete(arriving));
    this.#arriving.add(arriving);
  }

  #arrive(reservation: Reservation): void {
    if (this.#arrived.push(reservation) === 1) this.#changes.wake();
  }
}

/** Whether two times of creation are those of one stream or consumer. Two that are unknown count as the same. */
function isSame(one: string | undefined, other: string | undefined): boolean {
  return one === other || Math.abs(new Date(one ?? "").getTime() - new Date(other ?? "").getTime()) < RESTART;
}
