/**
 * Fetches messages from a consumer of JetStream.
 *
 * @module
 */

import type { Msg, Subscription } from "@nats-io/transport-node";
import type { Clock, Timer } from "../../system/clock.ts";
import { utf8 } from "../../util/bytes.ts";
import type { Nats } from "../../engine/nats.ts";
import { NANOS } from "./streams.ts";

/** How long a request waits on the server, in ms. */
const EXPIRES = 30_000;
/** After this time without a response, a request is lost, in ms. */
const LOST = EXPIRES + 5_000;

/** Options of {@link Puller}. */
export interface PullerOptions {
  /** The connection. */
  readonly nats: Nats;
  /** Clock. */
  readonly clock: Clock;
  /** Name of the stream. */
  readonly stream: string;
  /** Name of the consumer. */
  readonly consumer: string;
  /** Called with each message. */
  readonly receive: (message: Msg) => void;
  /** Called when messages must be requested again. `problem`: the consumer may not exist any more. */
  readonly again: (problem?: string) => void;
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
  readonly #forget: () => void;
  /** Number of messages that were requested and have not arrived. */
  #requested = 0;
  #timer: Timer | undefined;

  constructor(options: PullerOptions) {
    const { nats, stream, consumer } = options;
    this.#options = options;
    this.#subject = `$JS.API.CONSUMER.MSG.NEXT.${stream}.${consumer}`;
    this.#inbox = nats.createInbox();
    this.#subscription = nats.connection.subscribe(this.#inbox, {
      callback: (error, message) => {
        if (error !== null) options.again(error.message);
        else this.#receive(message);
      },
    });
    this.#forget = nats.onReconnect(() => this.#lost());
  }

  /**
   * Requests messages until `count` are on their way. Does nothing if more than half of them are: one request for many
   * is cheaper.
   */
  request(count: number): void {
    if (this.#requested > count / 2) return;
    const { nats: { connection }, clock } = this.#options;
    const batch = count - this.#requested;
    this.#requested = count;
    connection.publish(this.#subject, utf8(JSON.stringify({ batch, expires: EXPIRES * NANOS })), {
      reply: this.#inbox,
    });
    this.#timer?.cancel();
    this.#timer = clock.after(LOST, () => this.#lost());
  }

  /** Ends the requests. Messages that the server has already sent still arrive. */
  async stop(): Promise<void> {
    this.#forget();
    this.#timer?.cancel();
    if (this.#options.nats.connected) await this.#subscription.drain().catch(() => {});
    else this.#subscription.unsubscribe();
  }

  #receive(message: Msg): void {
    // A status has no body. Headers are read only then, as that takes time.
    const status = message.data.length === 0 ? message.headers : undefined;
    if (status === undefined || status.code === 0) {
      this.#requested = Math.max(0, this.#requested - 1);
      return this.#options.receive(message);
    }
    const left = Number(status.get("Nats-Pending-Messages"));
    this.#requested = left > 0 ? Math.max(0, this.#requested - left) : 0;
    // 408: the request has expired. 409 has many reasons, and most of them pass.
    const gone = status.code === 503 || /deleted/i.test(status.description);
    this.#options.again(gone ? status.description || "the consumer does not respond" : undefined);
  }

  #lost(): void {
    this.#requested = 0;
    this.#options.again();
  }
}
