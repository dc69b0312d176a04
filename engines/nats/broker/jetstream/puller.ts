/**
 * Pulls messages from a JetStream consumer.
 *
 * @module
 */

import type { ConsumerInfo } from "@nats-io/jetstream";
import type { Msg, Subscription } from "@nats-io/transport-node";
import { type Clock, sleep, type Timer } from "../../../../runtime/base/system/clock.ts";
import { utf8 } from "../../../../runtime/base/util/bytes.ts";
import type { Nats } from "../../client/nats.ts";
import { IN_TRANSIT_WAIT } from "../../../../runtime/broker/create_broker.ts";
import { PullSizeEstimator } from "./limits.ts";
import { NANOS_PER_MS } from "./streams.ts";

/** A pull request counts as lost if the server has not ended it this long after its expiry, in ms. */
const LOST_REQUEST_TIMEOUT = 3_000;

/** Options of {@link Puller}. */
export interface PullerOptions {
  /** The NATS connection. */
  readonly nats: Nats;
  /** The clock for timeouts. */
  readonly clock: Clock;
  /** Returns the JetStream consumer's info, with its current limits. */
  readonly consumer: () => ConsumerInfo;
  /** Called with each message. */
  readonly receive: (message: Msg) => void;
  /** How long a pull request waits on the server, in ms. */
  readonly expires: number;
  /**
   * Called when a pull request has ended. `needsCheck` is true if the consumer may have been deleted or have new
   * limits, or if the server is unreachable.
   */
  readonly ended: (needsCheck: boolean) => void;
}

/**
 * Requests messages from a JetStream consumer. The server sends no more than were requested, so messages that this
 * process has no capacity for go to other processes. The package's own consumers are not used, because they prefetch
 * messages.
 */
export class Puller {
  readonly #options: PullerOptions;
  readonly #inbox: string;
  readonly #subject: string;
  readonly #subscription: Subscription;
  readonly #listenerRemovers: readonly (() => void)[];
  readonly #sizeEstimator = new PullSizeEstimator();
  /** The number of messages that were requested and have not arrived yet. */
  #outstandingCount = 0;
  #lostRequestTimer: Timer | undefined;
  #isStopped = false;

  constructor(options: PullerOptions) {
    const { nats } = options;
    const { stream_name, name } = options.consumer();
    this.#options = options;
    this.#subject = `$JS.API.CONSUMER.MSG.NEXT.${stream_name}.${name}`;
    this.#inbox = nats.createInbox();
    this.#subscription = nats.connection.subscribe(this.#inbox, {
      callback: (error, message) => {
        if (error !== null) options.ended(true);
        else this.#receiveMessage(message);
      },
    });
    this.#listenerRemovers = [
      nats.onReconnect(() => this.#onRequestLost()),
      nats.onDisconnect(() => this.#onRequestLost()),
    ];
  }

  /**
   * Requests messages until `wanted` are outstanding, or as many as the limits allow. Does nothing if more than half of
   * that number are still outstanding, because one request for many messages is cheaper than many small requests.
   */
  request(wanted: number): void {
    const { max_batch, max_expires } = this.#options.consumer().config;
    const count = Math.min(wanted, this.#sizeEstimator.count, max_batch || Infinity);
    if (this.#outstandingCount > count / 2 || this.#isStopped) return;
    const { nats: { connection }, clock } = this.#options;
    const pullTimeout = Math.min(this.#options.expires, (max_expires || Infinity) / NANOS_PER_MS);
    const batchSize = count - this.#outstandingCount;
    this.#outstandingCount = count;
    connection.publish(
      this.#subject,
      utf8(JSON.stringify({ batch: batchSize, expires: Math.floor(pullTimeout) * NANOS_PER_MS })),
      {
        reply: this.#inbox,
      },
    );
    this.#lostRequestTimer?.cancel();
    this.#lostRequestTimer = clock.after(
      pullTimeout + LOST_REQUEST_TIMEOUT,
      () => this.#outstandingCount > 0 && this.#onRequestLost(),
    );
  }

  /** Ends the pull requests. Messages that the server has already sent still arrive. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const removeListener of this.#listenerRemovers) removeListener();
    this.#lostRequestTimer?.cancel();
    const { nats, clock } = this.#options;
    if (!nats.connected) return this.#subscription.unsubscribe();
    await Promise.race([
      this.#waitUntilQuiet().finally(() => this.#subscription.drain()).catch(() => {}),
      sleep(clock, LOST_REQUEST_TIMEOUT, { background: true }),
    ]);
  }

  /**
   * Waits until the pull request is filled or no more messages arrive. This is needed before unsubscribing, because
   * NATS 2.9 counts a delivery even if it is sent just as the subscription ends.
   */
  async #waitUntilQuiet(): Promise<void> {
    const { nats, clock } = this.#options;
    const deadline = clock.now() + IN_TRANSIT_WAIT.most;
    for (
      let previousCount = 0;
      this.#outstandingCount > 0 && this.#outstandingCount !== previousCount && clock.now() < deadline;
    ) {
      previousCount = this.#outstandingCount;
      await nats.connection.flush();
      if (this.#outstandingCount > 0) await sleep(clock, IN_TRANSIT_WAIT.quiet);
    }
  }

  #receiveMessage(message: Msg): void {
    // Read the headers only if the body is empty, because parsing them takes time and a status message never has a
    // body.
    const status = message.data.length === 0 ? message.headers : undefined;
    if (status === undefined || status.code === 0) {
      this.#outstandingCount = Math.max(0, this.#outstandingCount - 1);
      this.#sizeEstimator.recordMessageSize(message.data.length);
      return this.#options.receive(message);
    }
    const undeliveredCount = Number(status.get("Nats-Pending-Messages"));
    this.#outstandingCount = undeliveredCount > 0
      ? Math.max(0, this.#outstandingCount - undeliveredCount)
      : 0;
    // Status 408 means that the request has simply expired. Any other status calls for a check, because the same
    // request may be refused again immediately.
    this.#options.ended(status.code !== 408);
  }

  #onRequestLost(): void {
    this.#outstandingCount = 0;
    this.#options.ended(true);
  }
}
