/**
 * Broker: events from publishers to subscribers.
 *
 * @module
 */

import type { Platform } from "../base/system/platform.ts";
import type { Logger } from "../base/log/log.ts";
import type { Receipt } from "../base/model/call.ts";
import { MuonError, textOf } from "../base/model/errors.ts";
import type { ReadFrom, ReadOptions, ScheduledQuery } from "../base/model/event.ts";
import type { RetryPolicy } from "../base/model/policy.ts";
import type { Protocol } from "../base/http/host.ts";
import type { QueueControl } from "./queue_control.ts";
import type { QueueOwners } from "./queue_records.ts";

export type { Receipt } from "../base/model/call.ts";
export type { ReadFrom, ReadOptions } from "../base/model/event.ts";
export type { RetryPolicy } from "../base/model/policy.ts";

/** @internal What the drivers of one process's external topics share, under names of their choice. */
export type ExternalState = Map<string, unknown>;

/** An event as brokers see it: headers and bytes. */
export interface Message {
  /** Unique id. */
  readonly id: string;
  /** Headers: `Content-Type`, `Micro-Topic`, and those that the publisher set. */
  readonly header: Readonly<Record<string, string>>;
  /** The encoded event. `Content-Type` names the codec. */
  readonly body: Uint8Array;
  /** Messages with the same topic and key are delivered in order, if the broker supports it. */
  readonly key?: string | undefined;
}

/** The header of a message without a value. As a header, the mark also stays on a dead letter. */
export const TOMBSTONE_HEADER = "Micro-Tombstone";

/** A message delivered to a subscription. */
export interface Delivery {
  /** Topic it was published to. */
  readonly topic: string;
  /** The message. */
  readonly message: Message;
  /** Number of this delivery, from 1. Deliveries to other members of the queue count, too. Postponed deliveries do not. */
  readonly attempt: number;
  /** Aborted when the subscription or the broker closes before the handler has finished. */
  readonly signal: AbortSignal;
  /**
   * @internal Says whether the handler only waits for the service that it forwards the message to. If it is interrupted
   * then, the delivery does not count as an attempt. @default {it counts}
   */
  readonly setAwaitsForward?: (awaits: boolean) => void;
}

/**
 * The result of a delivery. Nothing: the message was handled. `retry`: deliver it again after so many ms. `deadLetter`:
 * do not deliver it again, for this reason. If the handler throws, the broker's own policy decides on a retry.
 *
 * `retry` with `counted: false` postpones the message: this delivery uses up no attempt. That needs `can.postpone`. To any
 * other broker the result is an ordinary `retry`, so the message is not taken for handled.
 */
export type DeliveryResult =
  | void
  | { readonly retry: number; readonly counted?: boolean }
  | { readonly deadLetter: string };

/**
 * Reads a `DeliveryResult` from the value that a handler returned. Returns `undefined` if the event was handled. If
 * `retry` or `deadLetter` has the wrong type, the result is a dead letter that says so. Otherwise the event would be
 * lost.
 *
 * @example
 * ```ts
 * verdictOf({ retry: 50 }); // { retry: 50 }
 * verdictOf({ retry: "50" }); // { deadLetter: 'the handler returned { retry: 50 }, a string: …' }
 * ```
 */
export function verdictOf(returned: unknown): Exclude<DeliveryResult, void> | undefined {
  if (typeof returned !== "object" || returned === null) return undefined;
  const { retry, counted, deadLetter } = returned as Readonly<Record<string, unknown>>;
  if (typeof retry === "number" && Number.isFinite(retry)) {
    return counted === false ? { retry, counted } : { retry };
  }
  if (typeof deadLetter === "string") return { deadLetter };
  const key = "retry" in returned ? "retry" : "deadLetter" in returned ? "deadLetter" : undefined;
  if (key === undefined) return undefined;
  const value = key === "retry" ? retry : deadLetter;
  return {
    deadLetter:
      `the handler returned { ${key}: ${textOf(value).slice(0, 100)} }, a ${typeof value}, which is no ` +
      "verdict: return { retry: <ms, a number> } for another delivery, or { deadLetter: <why, a string> } for none",
  };
}

/** Whether a result of {@link verdictOf} asks for another delivery that uses up no attempt. */
export function isPostponement(
  verdict: object | void,
): verdict is { readonly retry: number; readonly counted: false } {
  return (verdict as { readonly counted?: unknown } | undefined)?.counted === false;
}

const REFUSED = Symbol.for("muon.RefusedMessage");

/**
 * The broker will never accept this message, for example because it is too large. A full server fails with the same
 * status, but may accept the message later.
 */
export class RefusedMessage extends MuonError {
  /** @param detail What is wrong with the message, and what to do. */
  constructor(detail: string, options: { readonly cause?: unknown } = {}) {
    super("resource_exhausted", detail, { ...options, id: "muon.broker", notProcessed: true });
    Object.defineProperty(this, REFUSED, { value: true });
  }

  /** A plugin may have a copy of muon of its own. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    if (this !== RefusedMessage) return super[Symbol.hasInstance](value);
    return value instanceof MuonError && REFUSED in value;
  }
}

/** Options of {@link Broker.publish}. */
export interface PublishMessageOptions {
  /** Ends the wait. The broker may still accept the message. */
  readonly signal?: AbortSignal | undefined;
  /**
   * When to publish the message, in ms since the epoch. Needs `can.schedule`. It replaces a message of the topic with the
   * same id that is not due yet. @default {now}
   */
  readonly at?: number | undefined;
  /**
   * The delay in ms from which `at` was computed. A broker that judges by its server's clock counts the delay on that
   * clock, which may differ from the publisher's. @default {`at` was given as a time}
   */
  readonly delay?: number | undefined;
  /** Lets the broker store the message in a batch with others. A broker may ignore it. @default {no order is asked for} */
  readonly inSequence?: InSequence | undefined;
  /**
   * @internal An id that only the copies of this message share. If the broker has stored a message with this id lately, it
   * may report success without storing this one. @default {each message is stored}
   */
  readonly deduplicationId?: string | undefined;
}

/**
 * The place of a message among messages that must be stored in order. Their publisher sends the next message when
 * `queued` was called, or else when `publish` has ended.
 */
export interface InSequence {
  /** Any object that the messages share. */
  readonly sequence: object;
  /**
   * Promises that later messages of the sequence are stored after this message, and not at all if it fails with another
   * error than {@link RefusedMessage}. That holds within each order that the broker promises its subscribers and readers.
   */
  queued(): void;
}

/** The backlog of a queue. */
export interface QueueState {
  /** Its topic. */
  readonly topic: string;
  /** Its name. */
  readonly queue: string;
  /** Number of subscriptions that receive from it now. */
  readonly members: number;
  /** Number of messages that are not handled yet, including those that a handler has now. */
  readonly waiting: number;
  /**
   * Since when the oldest of them has been due, in ms since the epoch. A retry is due from its time, and a message is not
   * due while it waits for an earlier message with its key. `undefined`: none is due.
   */
  readonly oldest: number | undefined;
  /** Whether an operator has paused the queue. @default {false} */
  readonly paused?: boolean;
}

/** The messages of a topic that are kept for later. */
export interface ScheduledState {
  /** The topic. */
  readonly topic: string;
  /** Number of messages. */
  readonly count: number;
  /** When the first is due, in ms since the epoch. `undefined`: the broker does not know. */
  readonly next: number | undefined;
}

/** A message that is kept for later. */
export interface ScheduledMessage {
  /** Its topic. */
  readonly topic: string;
  /** When it is due, in ms since the epoch. */
  readonly at: number;
  /** The message. */
  readonly message: Message;
}

/** Access to single messages for later. */
export interface ScheduledMessages {
  /** Returns the messages that match, in the order of their times. */
  findScheduled(query: ScheduledQuery): Promise<readonly ScheduledMessage[]>;
  /**
   * Makes a message due now, in one step, so that a message that is canceled meanwhile does not come back. Returns `false`
   * if there is no such message.
   */
  deliverNow(topic: string, id: string): Promise<boolean>;
}

/** Options of {@link Broker.subscribe}. A broker rejects options that it does not support. */
export interface SubscribeOptions {
  /**
   * Group of subscribers that share messages: one of them receives each. @default {none: this one receives every
   * message}
   */
  readonly queue?: string | undefined;
  /** Keep messages while no member of the queue is running. @default {false} */
  readonly durable?: boolean;
  /** Maximum number of deliveries at the same time. @default {64} */
  readonly concurrency?: number;
  /** How failed deliveries are retried. @default {the broker's policy} */
  readonly retry?: Partial<RetryPolicy> | undefined;
  /**
   * Where a new queue, or a subscription without a queue, starts to read. Needs `can.replay`.
   * @default {"new", but ten minutes before a topic's first queue for the queues of its first ten minutes}
   */
  readonly from?: ReadFrom | undefined;
  /** @internal The service that claims the queue. It is refused if another owns it. @default {the queue is shared} */
  readonly owner?: string | undefined;
  /** Whether the handler relies on postponing messages. Needs `can.postpone`. @default {false} */
  readonly postpones?: boolean;
}

/** A subscription. Disposing it ends it at once. */
export interface Subscription extends AsyncDisposable {
  /**
   * Graceful shutdown. Accepts no new messages, and resolves when the current ones are handled or the signal is
   * aborted. Unhandled messages then go to another member of the queue or become dead letters, as the process may end
   * next.
   */
  drain(signal?: AbortSignal): Promise<void>;
  /** Resolves when the subscription has ended. If nobody asked for that, the value is the reason. */
  readonly closed: Promise<Error | undefined>;
  /** Why it cannot receive messages now. It recovers by itself. @default {it can} */
  readonly problem?: Error | undefined;
  /**
   * What an operator has to change, in one sentence each: a missing right, or a policy that deletes events. The log and
   * the health checks show each sentence, so it must not change while its cause lasts. @default {none}
   */
  readonly warnings?: readonly string[] | undefined;
  /** The messages that wait in this process. @default {they wait on the broker's server, see {@link Broker.queues}} */
  readonly backlog?: Pick<QueueState, "waiting" | "oldest">;
}

/** What a broker supports. */
export interface BrokerAbilities {
  /** Keeps messages over a restart. */
  readonly durable: boolean;
  /** Knows whether a handler failed, and retries: first with the same member of a queue, then with others. */
  readonly ack: boolean;
  /** Delivers old messages to a new subscriber. */
  readonly replay: boolean;
  /** Delivers messages with the same topic and key in order. */
  readonly ordered: boolean;
  /** Can delay a retry. */
  readonly delay: boolean;
  /** Accepts patterns as topics, without any setup on the server. */
  readonly wildcard: boolean;
  /** Can keep a message until a given time, and cancel it before. @default {false} */
  readonly schedule?: boolean;
  /** Can deliver a message again without using up an attempt: `{ retry, counted: false }`. @default {false} */
  readonly postpone?: boolean;
  /** Can pause a queue for all its members. @default {false} */
  readonly pause?: boolean;
  /** Can list the messages that wait in a queue. @default {false} */
  readonly list?: boolean;
  /** Can delete the messages that wait in a queue, while the queue has members. @default {false} */
  readonly purge?: boolean;
  /**
   * Divides a topic into partitions, and gives each to one member of a queue, which also gets the retries. Only messages
   * with the same key are stored and read in order.
   *
   * @default {false}
   */
  readonly partitioned?: boolean;
  /**
   * Largest value of a header, in bytes. An event whose exact form does not fit into its header is sent as CBOR only.
   *
   * @default {no limit}
   */
  readonly maxHeader?: number;
  /** Largest event with its headers, in bytes. An outbox refuses the write of a larger event. @default {not known} */
  readonly maxEvent?: number;
  /** Cannot tell whether a topic has subscribers, and reports 1 for each message. @default {false} */
  readonly uncounted?: boolean;
  /** Cannot tell the age of a queue's messages, so `oldest` is always `undefined`. @default {false} */
  readonly ageless?: boolean;
  /** The messages of a queue wait on the server, also while the queue has no member. @default {as `durable`} */
  readonly keepsQueues?: boolean;
  /** For tests: accepts durable subscriptions, and keeps their messages until the process ends. @default {false} */
  readonly simulatesDurable?: boolean;
}

/** A message that is not delivered again, and why. */
export interface DeadLetter {
  /** Topic it was published to. */
  readonly topic: string;
  /** Queue of the subscription. `undefined`: a subscription without a queue. */
  readonly queue: string | undefined;
  /** The message. */
  readonly message: Message;
  /** Number of deliveries. */
  readonly attempts: number;
  /** Why it was given up. */
  readonly reason: string;
  /** Time in ms since the epoch. */
  readonly time: number;
}

/**
 * The dead letters, oldest first: those of this process or, if the broker stores them, of all processes. Letters may be
 * added and removed during an iteration.
 */
export interface DeadLetters extends AsyncIterable<DeadLetter> {
  /** Number of letters that are kept, as far as this process knows. */
  readonly size: number;
  /** Asks the server, so that `size` includes what other processes have done. It takes no letter. @default {no server is asked} */
  refreshSize?(): Promise<void>;
  /** Number of messages that this process gave up since it started. */
  readonly total: number;
  /** Deletes a letter. Returns `false` if it did not exist. */
  remove(letter: DeadLetter): boolean | Promise<boolean>;
  /**
   * Delivers a letter's message again, only to the queue or subscription that gave it up. Attempts are counted from 1
   * again, and the letter is deleted. If the message fails again, it becomes a new letter.
   *
   * @param options `force` also delivers a letter that is 30 days old. An outbox's `first` has forgotten its event by then,
   * so the handler may repeat an effect.
   * @throws {MuonError} `not_found`, if the letter is no longer kept; `resource_exhausted`, if the subscription has no
   * room; `failed_precondition`, if the subscription is closed, or the letter needs `force`. In the last two cases, the
   * letter is kept.
   */
  redrive(letter: DeadLetter, options?: { readonly force?: boolean | undefined }): Promise<void>;
}

/** A message that the broker has stored. */
export interface StoredMessage {
  /** Position in its topic, in the broker's own format. */
  readonly position: string;
  /** Time of publication, in ms since the epoch. */
  readonly time: number;
  /** The message. */
  readonly message: Message;
}

/** Brings events from publishers to subscribers. Brokers carry bytes and do not use codecs. */
export interface Broker extends AsyncDisposable, Partial<ScheduledMessages> {
  /** Name of the implementation, as in `--broker`. */
  readonly name: string;
  /** The namespace that it keeps to. muon sets it on what a plugin creates. @default {none} */
  readonly namespace?: string | undefined;
  /** Where its server or file is, the same in all processes that use it. It may have credentials. @default {nowhere} */
  readonly address?: string | undefined;
  /** What this broker supports. */
  readonly can: BrokerAbilities;
  /** Connects, if `can` is only assumed until then. @default {`can` is known} */
  learnAbilities?(): Promise<void>;
  /**
   * @internal Connects to the server and checks it, unless that has succeeded before. All other methods wait for this.
   * @default {there is nothing to open}
   */
  open?(): Promise<void>;
  /**
   * Receives events on the service's own port.
   *
   * @default {the broker needs no port}
   */
  readonly protocol?: Protocol;
  /** The dead letters. @default {none that this process can read} */
  readonly deadLetters?: DeadLetters;
  /** @internal The brokers behind the broker of a process with external topics. @default {it has no such topic} */
  readonly externalRoutes?: Routes;
  /**
   * Reads the stored messages of a topic, oldest first. Needs `can.replay`.
   *
   * @throws {MuonError} `out_of_range`, if requested messages were already deleted. The error names the oldest position
   * that is left.
   */
  read?(topic: string, options: ReadOptions): AsyncIterable<StoredMessage>;
  /**
   * Resolves when the broker has accepted the message. With `can.durable`, the message is stored by then. Without
   * subscribers, `accepted` is 0, which is not an error. A broker that does not know its subscribers returns 1, as it
   * keeps the message. So does a broker for a message that is due later.
   *
   * @throws {RefusedMessage} If the broker will never accept this message.
   */
  publish(topic: string, message: Message, options?: PublishMessageOptions): Promise<Receipt>;
  /**
   * Deletes a message that was published with `at`. Returns `false` if it is due already, or unknown.
   *
   * @param occurrence Spares a message whose header `muon-occurrence` has another value. A broker may ignore it.
   */
  cancel?(topic: string, id: string, occurrence?: string): Promise<boolean>;
  /**
   * Returns an id that is stored with the broker's events, so that it stays the same at a new address. An outbox finds its
   * events by that id after the broker has moved. `undefined`: there is none yet, or this account cannot get one.
   *
   * @default {only the address identifies the broker}
   */
  storedId?(): Promise<string | undefined>;
  /** Returns the topics that have messages for later. */
  scheduled?(): Promise<readonly ScheduledState[]>;
  /** Returns the queues of all topics, also those without members. */
  queues?(): Promise<readonly QueueState[]>;
  /**
   * Deletes a queue with the messages that it has not handled. Returns `false` if it did not exist.
   *
   * @throws {MuonError} `failed_precondition`, if it has members, or its topic is external.
   */
  deleteQueue?(topic: string, queue: string): Promise<boolean>;
  /** @internal The services that own the queues. @default {the broker stores no owners} */
  readonly owners?: Pick<QueueOwners, "get" | "release">;
  /** Returns the operations that pause, list and purge a queue, or `undefined` if there is no such queue. */
  controlQueue?(topic: string, queue: string): Promise<QueueControl | undefined>;
  /**
   * Subscribes a handler to a topic.
   *
   * @throws {MuonError} `unimplemented`, if the broker does not support an option.
   */
  subscribe(
    topic: string,
    handle: (delivery: Delivery) => Promise<DeliveryResult> | DeliveryResult,
    options?: SubscribeOptions,
  ): Promise<Subscription>;
  /** @internal Whether the process is meant for several hosts, so that errors do not recommend SQLite. @default {false} */
  isMultiHost?: boolean;
}

/** @internal The events that remained on the process's own broker when their topics became external. */
export interface LeftoverEvents {
  /** The queues in which events wait. */
  readonly queues: readonly QueueState[];
  /** The delayed events. */
  readonly scheduled: readonly ScheduledState[];
}

/** @internal The brokers of a process. */
export interface Routes {
  /** The process's own broker. It lists no queue of an external topic. */
  readonly own: Broker;
  /** The brokers of the external topics. */
  readonly external: readonly Broker[];
  /** Returns the broker of an external topic, or of a pattern that matches only external topics. */
  find(topic: string): Broker | undefined;
  /**
   * Returns the topics and patterns that are configured for an external broker. A pattern never includes the topics
   * under `muon.>`.
   */
  topicsOf(broker: Broker): readonly string[];
  /** Loads the client packages that the brokers of the given topics need, without connecting to any broker. */
  loadClientsOf(topics: readonly string[]): Promise<void>;
  /** Returns the dead letters of the given brokers as one list. */
  lettersOf(brokers: readonly Broker[]): DeadLetters;
  /** Queries the process's own broker for events that it still has in external topics. */
  findLeftEvents(): Promise<LeftoverEvents>;
  /** Logs a warning for each queue and topic that {@link findLeftEvents} reports. This method never throws. */
  warnOfLeftEvents(process: { readonly log: Logger; readonly files: Platform["files"] }): Promise<void>;
}
