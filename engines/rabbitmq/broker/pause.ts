/**
 * Pauses a queue. RabbitMQ has no such feature, so a queue is paused while a marker exchange exists. No policy deletes
 * an exchange, and all nodes of a cluster have it.
 *
 * Consumers do not poll the marker, because the server logs each request for a missing exchange as an error. They listen
 * on an empty signal queue. Deleting that queue notifies them all, and its consumer count says how many obey a pause.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { Channel } from "amqplib";
import { isOutage } from "../../../runtime/broker/native.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";
import { withAdvice } from "./queue_writer.ts";
import { CLASSIC_QUEUE_OPTIONS, isDenied, type RabbitBrokerContext } from "./topology.ts";

/** How long an operator waits until all consumers listen again after a signal, in ms. */
const LISTENER_WAIT = { most: 3_000, step: 50 } as const;
/** The delays before a consumer tries again to listen, in ms. The server logs each refusal. */
const LISTEN_BACKOFF = { first: 100, longest: 5_000, paused: 1_000, refused: 60_000 } as const;

/** A consumer that obeys a pause. */
export interface PausableConsumer {
  /** Returns how many consumers the server counts for it. */
  readonly serverCount: () => number;
  /** Reads the marker and acts on it. Returns whether the queue is paused. */
  readonly refresh: () => Promise<boolean>;
}

/** The pauses of the queues of one broker. Each queue is given by its name on the server. */
export class QueuePauses {
  /**
   * Whether the address allows a pause. It does not if other topics or programs may use the queues, or if retries wait in
   * the subscriber, where the server's `consumer_timeout` would interrupt them.
   */
  readonly areAllowed: boolean;
  readonly #context: RabbitBrokerContext;
  readonly #signalCallbacks = new Set<() => void>();
  /** The channel of all listeners. An error on a subscription's own channel would use up attempts. */
  #channel: Promise<Channel> | undefined;

  constructor(context: RabbitBrokerContext) {
    const { names, leavesBindings, rejects } = context;
    this.#context = context;
    this.areAllowed = !names.isExternal && !names.sharesQueues && !leavesBindings && !rejects;
  }

  /** Reads the marker of a queue. */
  async isPaused(queue: string): Promise<boolean> {
    const { rabbit, names } = this.#context;
    const marker = await rabbit.find((channel) => channel.checkExchange(names.pauseMarker(queue)))
      .catch((error): Promise<never> | undefined => isDenied(error) ? undefined : Promise.reject(error));
    return marker !== undefined;
  }

  /** Counts the listeners of a queue. During a pause, these are its consumers. */
  countListeners(queue: string): Promise<number> {
    return this.#countConsumers(this.#context.names.pauseSignal(queue));
  }

  /** Creates or deletes the marker, and notifies the consumers. */
  async setPaused(queue: string, isPaused: boolean): Promise<void> {
    const marker = this.#context.names.pauseMarker(queue);
    await this.#change((channel) =>
      isPaused ? channel.assertExchange(marker, "fanout", { internal: true }) : channel.deleteExchange(marker)
    );
    await this.#signal(queue);
  }

  /** @throws {MuonError} `failed_precondition`, if the queue has consumers that do not listen. */
  async checkConsumers(queue: string): Promise<void> {
    const { clock, names } = this.#context;
    // Send a signal first, so that each consumer renews its listeners, whose number may be out of date.
    await this.#signal(queue);
    for (const deadline = clock.now() + LISTENER_WAIT.most;;) {
      await sleep(clock, LISTENER_WAIT.step);
      const deafCount = await this.#countConsumers(queue) - await this.countListeners(queue);
      if (deafCount <= 0) return;
      if (clock.now() < deadline) continue;
      const detail =
        `The queue "${queue}" is not paused, because ${deafCount} of its members may ignore a pause, as ` +
        "other programs do. Stop them first. Each member also needs " +
        `"configure" and "read" on "${names.pauseSignal(queue)}"`;
      throw new MuonError("failed_precondition", detail, { id: "muon.broker" });
    }
  }

  /** Refreshes a consumer after each signal, until `signal` is aborted. Never rejects. */
  async watch(queue: string, consumer: PausableConsumer, signal: AbortSignal): Promise<void> {
    const { rabbit, writer, names, clock } = this.#context;
    const signalQueue = names.pauseSignal(queue);
    for (let failureCount = 0; !signal.aborted;) {
      const { promise: whenSignaled, resolve } = Promise.withResolvers<void>();
      const wake = (): void => resolve();
      using cleanup = new DisposableStack();
      signal.addEventListener("abort", wake);
      cleanup.defer(() => signal.removeEventListener("abort", wake));
      let retryDelay: number | undefined;
      const backOff = (error: unknown): void => {
        const isRefused = !isOutage(rabbit.error("listen for a pause", error));
        retryDelay = isRefused ? LISTEN_BACKOFF.refused : backoff(LISTEN_BACKOFF, failureCount + 1);
      };
      try {
        await writer.ensure({ queue: signalQueue, options: CLASSIC_QUEUE_OPTIONS });
        const channel = await this.#openChannel();
        for (let count = consumer.serverCount(); count > 0; count--) {
          const { consumerTag } = await channel.consume(signalQueue, wake, { noAck: true });
          cleanup.defer(() => void channel.cancel(consumerTag).catch(() => {}));
        }
        this.#signalCallbacks.add(wake);
        cleanup.defer(() => void this.#signalCallbacks.delete(wake));
      } catch (error) {
        backOff(error);
      }
      // Read the marker only after listening has begun, so that no change is missed.
      const isPaused = await consumer.refresh().catch(backOff);
      failureCount = retryDelay === undefined ? 0 : failureCount + 1;
      if (retryDelay !== undefined) {
        const timer = clock.after(isPaused ? LISTEN_BACKOFF.paused : retryDelay, wake, { background: true });
        cleanup.defer(() => timer.cancel());
      }
      await whenSignaled;
    }
  }

  #openChannel(): Promise<Channel> {
    const forgetChannel = (): void => {
      this.#channel = undefined;
      for (const wake of this.#signalCallbacks) wake();
    };
    return this.#channel ??= this.#context.rabbit.channel().then(
      (channel) => channel.once("close", forgetChannel),
      (error) => {
        forgetChannel();
        throw error;
      },
    );
  }

  #signal(queue: string): Promise<unknown> {
    return this.#change((channel) => channel.deleteQueue(this.#context.names.pauseSignal(queue)));
  }

  #change(request: (channel: Channel) => Promise<unknown>): Promise<unknown> {
    const { rabbit, names } = this.#context;
    return rabbit.use(request).catch((cause) => {
      const error = rabbit.error("pause or resume a queue", cause);
      const advice = `Grant this account "configure" on the names that begin with "${
        names.internalName("")
      }"`;
      throw isDenied(cause) ? withAdvice(error, advice) : error;
    });
  }

  async #countConsumers(queue: string): Promise<number> {
    return (await this.#context.rabbit.find((channel) => channel.checkQueue(queue)))?.consumerCount ?? 0;
  }
}
