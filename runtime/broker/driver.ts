/**
 * The interface of a broker's driver: only what is special to one server. `createBroker` does the rest.
 *
 * @module
 */

import type { BrokerAbilities, Message, QueueState, ReadFrom, ReadOptions, StoredMessage } from "./broker.ts";
import type { Member } from "./member.ts";
import type { ScheduleStore } from "./scheduler.ts";
import type { LetterStore } from "./stored_letters.ts";

/** What a subscription asks of the server. */
export interface JoinOptions {
  /** Its queue. `undefined`: it receives every message, until it leaves. */
  readonly queue: string | undefined;
  /** Where it begins, if its queue is new. Always `"new"` without `can.replay`. */
  readonly from: ReadFrom;
  /** Most messages that it holds at a time. */
  readonly concurrency: number;
}

/** What muon's own drivers learn beyond {@link JoinOptions}. */
export interface OwnJoinOptions extends JoinOptions {
  /** Whether the subscriber has asked for `from: "new"`. @default {`"new"` is only the default} */
  readonly asksForNew?: boolean;
}

/** A subscription on a server without acknowledgements. */
export interface Listener {
  /** Why it cannot receive messages now. @default {it can} */
  readonly problem?: Error | undefined;
  /** Ends the subscription. Resolves when what the server has sent before is delivered. */
  leave(): Promise<void>;
}

/** A message with its topic. */
export interface TopicMessage {
  /** The topic. */
  readonly topic: string;
  /** The message. */
  readonly message: Message;
}

/** What all drivers have. Topics, options and the size of messages are checked before a method is called. */
export interface DriverBase extends AsyncDisposable {
  /** Name of the broker, as in `--broker`. */
  readonly name: string;
  /** What it supports. `replay` needs `read`, and `schedule` needs `schedule`. */
  readonly can: BrokerAbilities;
  /** Where its server or file is, the same in all processes that use it. */
  readonly address?: string | undefined;
  /** The namespace that it keeps its topics in. @default {none} */
  readonly namespace?: string | undefined;
  /** Throws a `TypeError` if the server cannot have a topic of this name. */
  checkTopic?(topic: string): void;
  /**
   * Sends a message, and resolves when the server has it. Returns how many queues and subscriptions receive it, or 1 if
   * the server does not say.
   *
   * @throws {RefusedMessage} If the server will never accept this message.
   */
  publish(
    topic: string,
    message: Message,
    options: { readonly signal?: AbortSignal | undefined },
  ): Promise<number>;
  /**
   * Sends messages together, and returns for each what `publish` would. It must keep every order that the broker promises
   * its subscribers and readers, such as that of a topic, or of a key within a topic. So after a failure, the server has no
   * message that follows a missing message in such an order.
   *
   * Messages that have no number in the result are sent again with `publish`. So are all messages if it throws.
   *
   * @default {an outbox publishes one message at a time}
   */
  publishAll?(
    messages: readonly TopicMessage[],
    options: { readonly signal?: AbortSignal | undefined },
  ): Promise<readonly (number | undefined)[]>;
  /** Reads the stored messages of a topic. The signal is also aborted when the broker closes. */
  read?(topic: string, options: ReadOptions & { readonly signal: AbortSignal }): AsyncIterable<StoredMessage>;
  /** Keeps messages for later. */
  readonly schedule?: ScheduleStore;
  /** As `storedId` of a broker. @default {only the address identifies the broker} */
  storedId?(): Promise<string | undefined>;
  /** Returns the queues of all topics. */
  queues?(): Promise<readonly QueueState[]>;
  /** Deletes a queue that `queues` has just listed without members. */
  deleteQueue?(topic: string, queue: string): Promise<void>;
}

/** A driver for a server with acknowledgements. Retries wait on the server. */
export interface QueueDriver extends DriverBase {
  /** Adds a subscription, and its queue if that is new. It receives what is published after this resolves. */
  join(topic: string, options: JoinOptions): Promise<Member>;
  /** The dead letters. @default {none that a process can read} */
  readonly letters?: LetterStore;
}

/** A driver for a server without acknowledgements. Retries and dead letters are in the memory of the subscriber. */
export interface ListenDriver extends DriverBase {
  /** Adds a subscription. It calls `deliver` with what is published after this resolves. */
  listen(
    topic: string,
    options: JoinOptions & { readonly deliver: (topic: string, message: Message) => void },
  ): Promise<Listener>;
}

/** The part of a broker that knows its server. */
export type BrokerDriver = QueueDriver | ListenDriver;
