/**
 * The handle with which a program pauses, lists and purges a queue of events.
 *
 * @module
 */

import type { Broker } from "../broker/broker.ts";
import type { WaitingMessage } from "../broker/queue_control.ts";
import { importApart } from "../base/system/async_context.ts";
import type { Clock } from "../base/system/clock.ts";

/**
 * A queue of events, for operators. Each method rejects with `not_found` if the broker has no such queue, and with
 * `unimplemented` if the broker lacks the operation.
 */
export interface Queue {
  /** The topic of the queue. */
  readonly topic: string;
  /** The name of the queue. */
  readonly name: string;
  /**
   * Stops the deliveries on all nodes until {@link Queue.resume}. Running handlers finish, and publishing goes on. If the
   * broker's server may delete waiting events meanwhile, `retention` says when.
   *
   * @throws {MuonError} `failed_precondition`, on `kafka` and `rabbitmq`, if a member cannot learn of the pause.
   */
  pause(): Promise<{ readonly retention?: string }>;
  /** Ends a pause. Does nothing if the queue is not paused. */
  resume(): Promise<void>;
  /** Returns a page of the events that the queue has not handled, in the order of their publication. */
  waiting(query?: WaitingQuery): Promise<WaitingEvents>;
  /**
   * Deletes the waiting events, including retries, and returns their number. Events that a handler has now stay.
   *
   * @throws {MuonError} `failed_precondition`, if the topic is external.
   */
  purge(): Promise<number>;
}

/** Selects a page of {@link Queue.waiting}. */
export interface WaitingQuery {
  /** `next` of the previous page. @default {the first page} */
  readonly after?: string | undefined;
  /** Maximum number of events, up to 1,000. A page of large events has fewer. @default {50} */
  readonly limit?: number | undefined;
}

/** A page of {@link Queue.waiting}. Secrets are redacted as in the log. */
export interface WaitingEvents {
  /** The events. */
  readonly events: readonly (Omit<WaitingMessage, "position" | "message"> & {
    /** The event's id. */
    readonly id: string;
    /** The event's key. @default {it has none} */
    readonly key?: string;
    /** The beginning of the event's body as text, or else its size. */
    readonly event: string;
  })[];
  /** Pass this as `after` to get the next page. @default {this is the last page} */
  readonly next?: string;
}

/** Returns the handle of a queue. Its implementation is loaded at the first call. */
export function queueOf(
  { broker, clock }: { readonly broker: Broker; readonly clock: Clock },
  { topic, name }: Pick<Queue, "topic" | "name">,
): Queue {
  const load = async (): Promise<Queue> => {
    const { QueueOperator } = await importApart(() => import("../events/queue_operator.ts"), clock);
    return new QueueOperator(broker, { topic, name });
  };
  return {
    topic,
    name,
    pause: async () => await (await load()).pause(),
    resume: async () => await (await load()).resume(),
    waiting: async (query) => await (await load()).waiting(query),
    purge: async () => await (await load()).purge(),
  };
}
