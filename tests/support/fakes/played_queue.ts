/**
 * A `Consumer` whose server and handlers the test plays.
 *
 * @module
 */

import type { Delivery, DeliveryResult } from "../../../runtime/broker/broker.ts";
import { Consumer, type ConsumerOptions } from "../../../runtime/broker/internal/consumer.ts";
import type { Reserved } from "../../../runtime/broker/internal/member.ts";
import type { LogFields } from "../../../runtime/base/log/log.ts";
import { recordedLog, SteppedClock } from "../stepped_time.ts";

/** Options of {@link PlayedQueue}. */
export interface PlayedQueueOptions extends Partial<ConsumerOptions> {
  /** The clock of the process. @default {a new one} */
  readonly clock?: SteppedClock;
  /** Ends the turns. @default {none} */
  readonly platform?: ConsumerOptions["system"]["platform"];
  /** Whether the server has `retire`. @default {false} */
  readonly retires?: boolean;
}

/** The queue `mail` of the topic `orders`. Each pause is half of its maximum, as all random numbers are 0. */
export class PlayedQueue {
  readonly clock: SteppedClock;
  readonly consumer: Consumer;
  /** The log. */
  readonly lines: readonly LogFields[];
  /** The ids of the events whose handlers have started. */
  readonly started: string[] = [];
  /** The last handler of each event. It runs until the test settles it. */
  readonly handlers = new Map<string, Delivery & PromiseWithResolvers<DeliveryResult>>();
  /** The reports that the server has received, such as `done a#1` for the first delivery of `a`. */
  readonly told: string[] = [];
  /** How many events each `take` has asked for. */
  readonly asked: number[] = [];
  /** What `take` throws. */
  failure: Error | undefined;
  readonly #waiting: Reserved[] = [];
  #retired = false;
  #wake = (): void => {};

  constructor(
    { clock = new SteppedClock(), platform, retires = false, ...options }: PlayedQueueOptions = {},
  ) {
    const { log, lines } = recordedLog();
    this.clock = clock;
    this.lines = lines;
    this.consumer = new Consumer({
      topic: "orders",
      subscribe: { queue: "mail" },
      system: { clock, random: { next: () => 0 }, ...platform && { platform } },
      log,
      handle: (delivery) => this.#handle(delivery),
      take: (count, signal) => this.#take(count, signal),
      ...retires && { retire: () => this.#retire() },
      ...options,
    });
  }

  /** Adds an event to the server. */
  add(id: string, more: Partial<Reserved> = {}): void {
    const tell = (what: string, detail = "") =>
      void this.told.push(`${what} ${id}#${more.attempt ?? 1}${detail}`);
    this.#waiting.push({
      topic: "orders",
      message: { id, header: {}, body: new Uint8Array() },
      attempt: 1,
      position: id,
      done: () => tell("done"),
      retry: (delay) => tell("retry", ` in ${delay}`),
      giveUp: (reason, attempts) => tell("giveUp", ` after ${attempts}: ${reason}`),
      release: ({ begun }) => tell("release", begun ? " begun" : ""),
      ...more,
    });
    this.#wake();
  }

  /** Adds an event, and lets the consumer react. */
  deliver(id: string, more: Partial<Reserved> = {}): Promise<void> {
    this.add(id, more);
    return this.clock.advance(0);
  }

  /** Ends the handler of an event, and lets the consumer react. The handler throws an `Error`, and returns anything else. */
  finish(id: string, result?: DeliveryResult | Error): Promise<void> {
    const { resolve, reject } = this.handlers.get(id)!;
    if (result instanceof Error) reject(result);
    else resolve(result);
    return this.clock.advance(0);
  }

  #handle(delivery: Delivery): Promise<DeliveryResult> {
    const handler = { ...delivery, ...Promise.withResolvers<DeliveryResult>() };
    this.started.push(delivery.message.id);
    this.handlers.set(delivery.message.id, handler);
    return handler.promise;
  }

  async #take(count: number, signal: AbortSignal): Promise<Reserved[]> {
    this.asked.push(count);
    if (this.#waiting.length === 0 && !this.#retired && this.failure === undefined) {
      await new Promise<void>((resolve) => signal.addEventListener("abort", this.#wake = () => resolve()));
      signal.removeEventListener("abort", this.#wake);
    }
    if (this.failure !== undefined) throw this.failure;
    return this.#waiting.splice(0, count);
  }

  #retire(): Promise<void> {
    this.told.push("retire");
    this.#retired = true;
    this.#wake();
    return Promise.resolve();
  }
}
