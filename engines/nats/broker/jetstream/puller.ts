/**
 * Fetches messages from a consumer of JetStream.
 *
 * @module
 */

import type { ConsumerInfo } from "@nats-io/jetstream";
import type { Msg, Subscription } from "@nats-io/transport-node";
import { type Clock, sleep, type Timer } from "../../../../runtime/system/clock.ts";
import { utf8 } from "../../../../runtime/util/bytes.ts";
import type { Nats } from "../../client/nats.ts";
import { SETTLE } from "../../../../runtime/broker/member.ts";
import { PullSizes } from "./limits.ts";
import { NANOS } from "./streams.ts";

/** A request is lost if the server has not ended it so long after its time, in ms. */
const LOST = 3_000;

/** Options of {@link Puller}. */
export interface PullerOptions {
  /** The connection. */
  readonly nats: Nats;
  /** Clock. */
  readonly clock: Clock;
  /** Returns the consumer, with its current limits. */
  readonly consumer: () => ConsumerInfo;
  /** Called with each message. */
  readonly receive: (message: Msg) => void;
  /** How long a request waits on the server, in ms. */
  readonly expires: number;
  /** Called when a request has ended. `doubt`: the consumer may be gone or have new limits, or the server is away. */
  readonly ended: (doubt: boolean) => void;
}

/**
 * Requests messages from a consumer. The server sends no more than were requested, so that messages which this process
 * has no time for go to others. The package's own consumers hold messages in advance.
 */
export class Puller {
  readonly #options: PullerOptions;
  readonly #inbox: string;
  readonly #subject: string;
  readonly #subscription: Subscription;
  readonly #forget: readonly (() => void)[];
  readonly #sizes = new PullSizes();
  /** Number of messages that were requested and have not arrived. */
  #requested = 0;
  #timer: Timer | undefined;
  #stopped = false;

  constructor(options: PullerOptions) {
    const { nats } = options;
    const { stream_name, name } = options.consumer();
    this.#options = options;
    this.#subject = `$JS.API.CONSUMER.MSG.NEXT.${stream_name}.${name}`;
    this.#inbox = nats.createInbox();
    this.#subscription = nats.connection.subscribe(this.#inbox, {
      callback: (error, message) => {
        if (error !== null) options.ended(true);
        else this.#receive(message);
      },
    });
    this.#forget = [nats.onReconnect(() => this.#lost()), nats.onDisconnect(() => this.#lost())];
  }

  /**
   * Requests messages until `wanted` are on their way, or as many as the limits allow. Does nothing if more than half of
   * them are: one request for many is cheaper.
   */
  request(wanted: number): void {
    const { max_batch, max_expires } = this.#options.consumer().config;
    const count = Math.min(wanted, this.#sizes.count, max_batch || Infinity);
    if (this.#requested > count / 2 || this.#stopped) return;
    const { nats: { connection }, clock } = this.#options;
    const expires = Math.min(this.#options.expires, (max_expires || Infinity) / NANOS);
    const batch = count - this.#requested;
    this.#requested = count;
    connection.publish(this.#subject, utf8(JSON.stringify({ batch, expires: Math.floor(expires) * NANOS })), {
      reply: this.#inbox,
    });
    this.#timer?.cancel();
    this.#timer = clock.after(expires + LOST, () => this.#requested > 0 && this.#lost());
  }

  /** Ends the requests. Messages that the server has already sent still arrive. */
  async stop(): Promise<void> {
    this.#stopped = true;
    for (const forget of this.#forget) forget();
    this.#timer?.cancel();
    const { nats, clock } = this.#options;
    if (!nats.connected) return this.#subscription.unsubscribe();
    await Promise.race([
      this.#settle().finally(() => this.#subscription.drain()).catch(() => {}),
      sleep(clock, LOST, { background: true }),
    ]);
  }

  /** NATS 2.9 counts a delivery that meets the end of a subscription. So wait until the request is filled, or nothing comes. */
  async #settle(): Promise<void> {
    const { nats, clock } = this.#options;
    const until = clock.now() + SETTLE.most;
    for (let before = 0; this.#requested > 0 && this.#requested !== before && clock.now() < until;) {
      before = this.#requested;
      await nats.connection.flush();
      if (this.#requested > 0) await sleep(clock, SETTLE.quiet);
    }
  }

  #receive(message: Msg): void {
    // A status has no body. Headers are read only then, as that takes time.
    const status = message.data.length === 0 ? message.headers : undefined;
    if (status === undefined || status.code === 0) {
      this.#requested = Math.max(0, this.#requested - 1);
      this.#sizes.note(message.data.length);
      return this.#options.receive(message);
    }
    const left = Number(status.get("Nats-Pending-Messages"));
    this.#requested = left > 0 ? Math.max(0, this.#requested - left) : 0;
    // 408: the request has expired. After any other status, the same request may be refused again at once.
    this.#options.ended(status.code !== 408);
  }

  #lost(): void {
    this.#requested = 0;
    this.#options.ended(true);
  }
}
