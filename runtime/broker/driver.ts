/**
 * The interface of a broker's driver. A driver implements only what is specific to one server, and `createBroker` does
 * the rest.
 *
 * @module
 */

import type {
  BrokerAbilities,
  Message,
  PublishMessageOptions,
  QueueState,
  ReadFrom,
  ReadOptions,
  StoredMessage,
} from "./broker.ts";
import type { Inbox, InboxOptions, MemoryDeadLetters } from "./inbox.ts";
import type { Member } from "./internal/member.ts";
import type { QueueControl } from "./queue_control.ts";
import type { FirstQueues, QueueOwners } from "./queue_records.ts";
import type { ScheduleStore } from "./internal/scheduler.ts";
import type { LetterStore } from "./internal/stored_letters.ts";

/** The settings of a subscription that a driver needs. */
export interface JoinOptions {
  /** The queue of the subscription. If `undefined`, the subscription receives every message until it ends. */
  readonly queue: string | undefined;
  /** Where delivery begins if the queue is new. Always `"new"` if the driver lacks `can.replay`. */
  readonly from: ReadFrom;
  /** Maximum number of messages that the subscription holds at a time. */
  readonly concurrency: number;
}

/** {@link JoinOptions}, plus options that only muon's built-in drivers read. */
export interface InternalJoinOptions extends JoinOptions {
  /** Whether the subscriber has passed `from: "new"` explicitly. @default {`"new"` is only the default} */
  readonly asksForNew?: boolean;
  /** Whether the subscriber relies on the queue to keep its events. @default {false} */
  readonly isDurable?: boolean;
}

/** A subscription on a server without acknowledgements. */
export interface Listener {
  /** Why the subscription cannot receive messages at the moment. @default {it can} */
  readonly problem?: Error | undefined;
  /** Ends the subscription. Resolves when the messages that the server has already sent are delivered. */
  leave(): Promise<void>;
}

/** A message with its topic. */
export interface TopicMessage {
  /** The topic. */
  readonly topic: string;
  /** The message. */
  readonly message: Message;
  /** @internal As in the options of `publish`. @default {each message is stored} */
  readonly deduplicationId?: string | undefined;
}

/** What all drivers have. Topics, options and the size of messages are checked before a method is called. */
export interface DriverBase extends AsyncDisposable {
  /** Name of the broker, as in `--broker`. */
  readonly name: string;
  /**
   * The abilities of the broker. `can.replay` requires the `read` method, and `can.schedule` requires the `schedule`
   * property.
   */
  readonly can: BrokerAbilities;
  /** The address of the server or file. It must be the same in all processes that use that server or file. */
  readonly address?: string | undefined;
  /** The namespace that contains the broker's topics. @default {none} */
  readonly namespace?: string | undefined;
  /**
   * Connects to the server and checks it. No method that needs the server is called before this has succeeded once. A
   * service whose server is down starts nevertheless, and calls this again. So `address` must not depend on it.
   *
   * @throws {MuonError} `unavailable`, if the server is down. Any other error fails the start.
   * @default {there is nothing to open}
   */
  open?(): Promise<void>;
  /** Throws a `TypeError` if the server cannot have a topic of this name. */
  checkTopic?(topic: string): void;
  /**
   * Sends a message, and resolves when the server has accepted it. Returns how many queues and subscriptions receive
   * the message, or 1 if the server does not report that number.
   *
   * @throws {RefusedMessage} If the server will never accept this message.
   */
  publish(
    topic: string,
    message: Message,
    options: Pick<PublishMessageOptions, "signal" | "deduplicationId">,
  ): Promise<number>;
  /**
   * Sends several messages together, and returns for each message what `publish` would return. The method must preserve
   * every order that the broker promises its subscribers and readers, such as the order within a topic, or within a key
   * of a topic. So if one message fails, the server must not store any message that follows it in such an order.
   *
   * Messages that have no number in the result are sent again with `publish`. If this method throws, all messages are
   * sent again.
   *
   * @default {an outbox publishes one message at a time}
   */
  publishAll?(
    messages: readonly TopicMessage[],
    options: { readonly signal?: AbortSignal | undefined },
  ): Promise<readonly (number | undefined)[]>;
  /** Reads the stored messages of a topic. The signal is also aborted when the broker closes. */
  read?(topic: string, options: ReadOptions & { readonly signal: AbortSignal }): AsyncIterable<StoredMessage>;
  /** Stores delayed messages until they are due. */
  readonly schedule?: ScheduleStore;
  /**
   * Returns the id that is stored in the server or file. See `storedId` of a broker.
   * @default {only the address identifies the broker}
   */
  storedId?(): Promise<string | undefined>;
  /** Returns the queues of all topics. */
  queues?(): Promise<readonly QueueState[]>;
  /** Deletes a queue. It is called only after `queues` has just listed the queue without consumers. */
  deleteQueue?(topic: string, queue: string): Promise<void>;
  /**
   * Returns the operations on a queue, or `undefined` if there is no such queue. `can.pause`, `can.list` and `can.purge`
   * require this method.
   */
  controlQueue?(topic: string, queue: string): Promise<QueueControl | undefined>;
}

/** A driver for a server with acknowledgements. Retries wait on the server. */
export interface QueueDriver extends DriverBase {
  /**
   * Adds a subscription, and creates its queue if necessary. The subscription receives the messages that are published
   * after this method resolves.
   */
  join(topic: string, options: JoinOptions): Promise<Member>;
  /**
   * @internal Lets the queues that are deployed with a topic's first queue begin together. Needs `can.replay`.
   * @default {every queue begins with new events}
   */
  readonly firstQueues?: FirstQueues | undefined;
  /** @internal The services that own the queues. @default {only running services are known to have a queue} */
  readonly owners?: QueueOwners;
  /** The store of the dead letters. @default {none that a process can read} */
  readonly letters?: LetterStore;
}

/** A driver for a server without acknowledgements. Retries and dead letters are in the memory of the subscriber. */
export interface ListenDriver extends DriverBase {
  /** Adds a subscription. The driver calls `deliver` for each message that is published after this method resolves. */
  listen(
    topic: string,
    options: JoinOptions & { readonly deliver: (topic: string, message: Message) => void },
  ): Promise<Listener>;
}

/** Connects the inbox of a subscription to its messages. */
export interface InboxRoute extends Pick<InboxOptions, "id" | "pass"> {
  /** Begins to offer messages to the inbox. */
  listen(inbox: Inbox): Promise<Listener>;
}

/** A driver without a server. It fills inboxes itself, so it knows which of them are full. */
export interface InProcessDriver extends QueueDriver {
  /** The dead letters of its inboxes and of its stored queues. */
  readonly deadLetters: MemoryDeadLetters;
  /** Returns the route of a new subscription's inbox, or `undefined` if the subscription must `join` a stored queue. */
  inboxRouteOf(topic: string, options: InternalJoinOptions): InboxRoute | undefined;
}

/** The server-specific part of a broker. */
export type BrokerDriver = QueueDriver | ListenDriver;
