/**
 * The consumer of a subscription on RabbitMQ.
 *
 * @module
 */

import type { Message as AmqpMessage } from "amqplib";
import { ChangeNotifier, type Member, type Reserved } from "../../../runtime/broker/create_broker.ts";
import type { InternalJoinOptions } from "../../../runtime/broker/driver.ts";
import { isPattern } from "../../../runtime/base/model/definition.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import { Semaphore } from "../../../runtime/base/util/semaphore.ts";
import { type DeliveryChannel, RabbitDelivery } from "./delivered.ts";
import type { QueueEntry } from "./directory.ts";
import type { QueueDispatcher, Recipient } from "./dispatcher.ts";
import { ChannelConsumer } from "./feed.ts";
import { bindingKey } from "./names.ts";
import type { QueuePauses } from "./pause.ts";
import { inspectQueue, rejectionRiskOf, UNSAFE_QUEUE_KINDS } from "./queue_kinds.ts";
import type { QueueCounts } from "./queue_writer.ts";
import { RetryQueues } from "./retries.ts";
import {
  ensureExchange,
  exclusiveQueueOptions,
  isDenied,
  isDirectExchange,
  quorumQueueOptions,
  type RabbitBrokerContext,
} from "./topology.ts";
import type { CommonQueues, MaintainedQueues, QueueMaintenance } from "./maintenance.ts";

/** The longest time that `take` waits for a message, in ms. */
const TAKE_TIMEOUT = 60_000;
/** The maximum number of remaining events that become dead letters when a subscription without a queue ends. */
const MAX_DEAD_LETTERS_ON_CLOSE = 1_000;

/** Options of {@link RabbitConsumer}. */
export interface RabbitConsumerOptions extends InternalJoinOptions, CommonQueues {
  /** The subscription's topic or pattern. */
  readonly topic: string;
  /** How long the server waits for an unresponsive process before it redelivers its messages, in ms. */
  readonly lease: number;
  /** Dispatches the queue's messages among the subscriptions of this process. */
  readonly dispatcher: QueueDispatcher;
  /** Protects the subscription's queues from the server's policies. */
  readonly maintenance: QueueMaintenance;
  /** The pauses of the broker's queues. @default {the subscription cannot be paused} */
  readonly pauses: QueuePauses | undefined;
}

/**
 * Consumes a queue, and opens the queue again after a failure. A subscription without a named queue gets an exclusive
 * queue.
 */
export class RabbitConsumer implements Member, Recipient {
  readonly topic: string;
  stopped = false;
  readonly lease: number;
  readonly #context: RabbitBrokerContext;
  readonly #options: RabbitConsumerOptions;
  readonly #changeNotifier: ChangeNotifier;
  /**
   * The messages for this subscription that {@link take} has not returned yet. Some may have arrived on the channels of
   * other subscriptions.
   */
  readonly #readyMessages: RabbitDelivery[] = [];
  #maintainedQueues: MaintainedQueues | undefined;
  #deliveryChannel: DeliveryChannel | undefined;
  #signal: AbortSignal | undefined;
  #isDraining = false;
  /** Whether a message has shown that the queue is a stream. */
  #isStream = false;
  #hasHandedOver = false;
  /** Whether the current channel has no AMQP consumer, because the queue is paused. */
  #isPaused = false;
  /** Lets one operation at a time start or stop consuming. */
  readonly #consumingMutex = new Semaphore(1);
  readonly #leaveController = new AbortController();
  /** When the queue is due to be bound again. */
  #nextBindAt = Infinity;
  /** The promise of the latest rebinding. */
  #pendingBind: Promise<unknown> | undefined;
  /** The last channel whose end was reported as an error. */
  #reportedFeed: ChannelConsumer | undefined;

  constructor(context: RabbitBrokerContext, options: RabbitConsumerOptions) {
    this.topic = options.topic;
    this.lease = options.lease;
    this.#context = context;
    this.#options = options;
    this.#changeNotifier = new ChangeNotifier(context.clock, TAKE_TIMEOUT);
  }

  get warnings(): readonly string[] {
    return this.#options.maintenance.warningsOf(this.#maintainedQueues!);
  }

  /** Creates the missing exchange, queue and binding on the server, and starts to consume. */
  async join(): Promise<void> {
    const { dispatcher, maintenance } = this.#options;
    dispatcher.add(this);
    try {
      await this.#openQueue();
    } catch (error) {
      if (this.#maintainedQueues !== undefined) maintenance.delete(this.#maintainedQueues);
      await dispatcher.remove(this, undefined);
      await this.#handOverArrived();
      throw error;
    }
    void this.#options.pauses?.watch(this.#maintainedQueues!.name, {
      serverCount: () => this.#deliveryChannel!.feed.serverCount,
      refresh: () => this.#consumingMutex.run(() => this.#refreshPause()),
    }, this.#leaveController.signal);
  }

  /** Stops or continues consuming, as the queue's marker says. Returns whether the queue is paused. */
  async #refreshPause(): Promise<boolean> {
    const { feed } = this.#deliveryChannel!;
    const isPaused = await this.#options.pauses!.isPaused(feed.queue);
    if (isPaused === this.#isPaused || this.stopped || feed.ended !== undefined) return isPaused;
    if (isPaused) await feed.stop();
    this.#isPaused = isPaused;
    // Keep no message during a pause, because the server's `consumer_timeout` would interrupt its delivery.
    if (isPaused) await Promise.all(this.#readyMessages.splice(0).map((delivered) => delivered.handOver()));
    else await feed.start();
    return isPaused;
  }

  accept(delivered: RabbitDelivery): void {
    if (this.#hasHandedOver || this.#isPaused) return void delivered.handOver();
    this.#readyMessages.push(delivered);
    this.#changeNotifier.wake();
  }

  async #openQueue(): Promise<void> {
    const { rabbit, names, entropy, log } = this.#context;
    const { topic, queue } = this.#options;
    const name = queue === undefined
      ? names.internalName(`subscriber.${uuid(entropy)}`)
      : names.queue(topic, queue);
    const entry = queue === undefined ? undefined : { topic, queue, name };
    const previousOrigin = this.#deliveryChannel;
    try {
      await ensureExchange(this.#context);
      if (this.#isStream) throw this.#refusal(`the queue "${name}" ${UNSAFE_QUEUE_KINDS.stream}`);
      if (queue !== undefined && previousOrigin === undefined) await this.#checkQueue(name);
      const queueCounts = queue !== undefined && this.#context.leavesBindings
        ? await this.#findBound(name)
        : await this.#createAndBind(name);
      if (entry !== undefined && (!queueCounts?.consumerCount || names.sharesQueues)) {
        await this.#registerQueue(entry);
      }
      const maintainedQueues = this.#startMaintenance(name, entry);
      await this.#consumingMutex.run(() => this.#startConsuming(maintainedQueues));
      if (previousOrigin !== undefined && queueCounts === undefined) {
        log.error("the queue was lost with its events, and is created again", { topic, queue });
        if (queue === undefined) void this.#deleteExclusiveQueues(previousOrigin);
      }
    } catch (error) {
      if (queue === undefined) rabbit.use((channel) => channel.deleteQueue(name)).catch(() => {});
      throw rabbit.error(`subscribe to "${topic}"`, error);
    }
  }

  /**
   * Creates the queue if it is missing, and binds it. Returns the queue's counts of messages and consumers, or
   * `undefined` if the queue is new.
   */
  async #createAndBind(name: string): Promise<QueueCounts | undefined> {
    const { rabbit, writer } = this.#context;
    const { topic, queue, deadLetters } = this.#options;
    if (this.#deliveryChannel === undefined && isPattern(topic)) await this.#checkPattern(name);
    // Create the dead-letter queue first, because a queue that muon creates sends its rejected messages there.
    if (
      this.#context.rejects && queue !== undefined &&
      !await rabbit.find((channel) => channel.checkQueue(name))
    ) {
      await deadLetters.ensure();
    }
    const queueCounts = await writer.ensure({
      queue: name,
      options: (queue === undefined ? exclusiveQueueOptions : quorumQueueOptions)(deadLetters.queue),
    });
    await this.#bindQueue(name).catch((error) => {
      // Tolerate a denied binding for an existing queue, because the operator who created the queue may reserve the
      // permission to bind it.
      if (queueCounts === undefined || !isDenied(error)) throw error;
      this.#nextBindAt = Infinity;
    });
    return queueCounts;
  }

  /**
   * Finds a queue that an operator has created and bound. muon must not create the queue, because without a binding it
   * would silently receive nothing.
   */
  async #findBound(name: string): Promise<QueueCounts> {
    const { rabbit } = this.#context;
    const queueCounts = await rabbit.find((channel) => channel.checkQueue(name));
    if (queueCounts !== undefined) return queueCounts;
    throw this.#refusal(
      `the queue "${name}" does not exist. Ask its operator to create and bind it, or write bind=true in the address`,
    );
  }

  /** Refuses a named queue that muon might harm, or that can lose events. Call this before binding or consuming it. */
  async #checkQueue(name: string): Promise<void> {
    const { rabbit, names, rejects, leavesBindings } = this.#context;
    if (leavesBindings === undefined) {
      throw this.#refusal(
        `the URL of the external topic must say whether muon may bind the queue "${name}". Add bind=false to leave the ` +
          "queue and its bindings to their operator, or bind=true to let muon create and bind it",
      );
    }
    // Skip the check for muon's default queue names, because another program does not create a queue with such a name
    // by chance.
    if (!names.sharesQueues && !rejects) return;
    if (!await rabbit.find((channel) => channel.checkQueue(name))) return;
    const queueFacts = await inspectQueue(this.#context, name);
    const { unsafeKind } = queueFacts;
    if (unsafeKind === UNSAFE_QUEUE_KINDS.stream || (unsafeKind !== undefined && this.#options.isDurable)) {
      throw this.#refusal(`the queue "${name}" ${unsafeKind}`);
    }
    const risk = rejects ? await rejectionRiskOf(this.#context, queueFacts) : undefined;
    if (risk === undefined) return;
    throw this.#refusal(
      `with dead_letters=reject, dead letters would be lost, as the queue "${name}" ${risk}`,
    );
  }

  #refusal(reason: string): Error {
    return this.#context.rabbit.error(`subscribe to "${this.topic}"`, reason, "refused");
  }

  /**
   * Refuses a pattern on a direct exchange, which treats a pattern literally. If the queue already exists, this only
   * warns, because an operator may have bound the queue to each topic.
   */
  async #checkPattern(name: string): Promise<void> {
    const { rabbit, names: { exchange }, log } = this.#context;
    const { topic } = this;
    if (!await isDirectExchange(this.#context)) return;
    const reason = `the exchange "${exchange}" has the type direct, which knows no patterns`;
    if (await rabbit.find((channel) => channel.checkQueue(name))) {
      return log.warn(`${reason}: the queue gets only the topics that an operator has bound`, {
        topic,
        name,
      });
    }
    throw this.#refusal(`${reason}. Subscribe to each topic, or use a topic exchange`);
  }

  #startMaintenance(name: string, entry: QueueEntry | undefined): MaintainedQueues {
    const { maintenance, directory } = this.#options;
    if (this.#maintainedQueues?.name === name) return this.#maintainedQueues;
    if (this.#maintainedQueues !== undefined) maintenance.delete(this.#maintainedQueues);
    const retryQueues = new RetryQueues(this.#context, {
      source: name,
      isExclusive: entry === undefined,
      directory,
    });
    this.#maintainedQueues = { name, entry, retries: retryQueues };
    maintenance.add(this.#maintainedQueues);
    return this.#maintainedQueues;
  }

  async #startConsuming({ name, retries }: MaintainedQueues): Promise<void> {
    const context = this.#context;
    const { queue, concurrency, deadLetters, dispatcher, pauses } = this.#options;
    this.#isPaused = await pauses?.isPaused(name) ?? false;
    const channelConsumer: ChannelConsumer = new ChannelConsumer(await context.rabbit.channel(), context, {
      queue: name,
      prefetch: concurrency,
      receive: (message) => {
        // Detect a stream from its messages, because an account without the configure permission cannot find out the
        // queue's type earlier.
        if (message.properties.headers?.["x-stream-offset"] !== undefined) {
          this.#isStream = true;
          return void channelConsumer.close();
        }
        new RabbitDelivery(message, deliveryChannel).dispatchWhenDue();
      },
      ended: () => this.#changeNotifier.wake(),
    });
    const deliveryChannel: DeliveryChannel = {
      site: context,
      feed: channelConsumer,
      deadLetters,
      queue,
      retries,
      dispatch: (delivered) => dispatcher.dispatch(delivered, this),
      waiting: new Map(),
      pendingCopies: new Set(),
      dropped: 0,
    };
    dispatcher.changed();
    if (!this.#isPaused) await channelConsumer.start();
    this.#deliveryChannel = deliveryChannel;
  }

  async take(count: number, signal: AbortSignal): Promise<readonly Reserved[]> {
    if (this.#signal !== signal) signal.addEventListener("abort", () => void this.#stop(), { once: true });
    this.#signal = signal;
    const deliveryChannel = this.#deliveryChannel!;
    const { feed } = deliveryChannel;
    if (this.#readyMessages.length === 0 && feed.ended === undefined && !this.#isDraining) {
      await this.#changeNotifier.after(this.#changeNotifier.count, { signal });
    }
    if (signal.aborted) return [];
    if (feed.ended !== undefined) return await this.#recover(feed).then((): never[] => []);
    const fetchedMessage = this.#isDraining && this.#readyMessages.length === 0
      ? await feed.fetch()
      : undefined;
    if (fetchedMessage !== undefined) {
      deliveryChannel.dispatch(new RabbitDelivery(fetchedMessage, deliveryChannel));
    }
    const takenMessages = this.#readyMessages.splice(0, count).filter(({ isLost }) => !isLost);
    if (takenMessages.some(({ isPrepared }) => !isPrepared)) {
      await Promise.all(takenMessages.map((delivered) => delivered.prepare()));
    }
    return takenMessages;
  }

  /**
   * Reports a lost server even while `take` is not being called, and binds the queue again, because AMQP gives no
   * notice when a binding is deleted. The reservations need no renewal, because the connection's heartbeats keep them.
   */
  async renew(): Promise<void> {
    const { rabbit, clock } = this.#context;
    await rabbit.connection().catch((error) => {
      throw rabbit.error(`deliver the events of "${this.#options.topic}"`, error);
    });
    const { feed } = this.#deliveryChannel!;
    if (clock.now() < this.#nextBindAt || feed.ended !== undefined) return;
    // Ignore errors: if the queue has been deleted, its channel ends and reports that.
    await (this.#pendingBind = ensureExchange(this.#context).then(() => this.#bindQueue(feed.queue)).catch(
      () => {},
    ));
  }

  async retire(): Promise<void> {
    const { rabbit, names } = this.#context;
    const { feed } = this.#deliveryChannel!;
    await this.#pendingBind;
    this.#nextBindAt = Infinity;
    await rabbit.use((channel) =>
      channel.unbindQueue(feed.queue, names.exchange, bindingKey(this.#options.topic))
    );
    await feed.stop();
    this.#isDraining = true;
    this.#changeNotifier.wake();
  }

  async leave(): Promise<number> {
    const deliveryChannel = this.#deliveryChannel!;
    const { dispatcher, maintenance } = this.#options;
    maintenance.delete(this.#maintainedQueues!);
    await this.#stop();
    while (deliveryChannel.pendingCopies.size > 0) await Promise.all(deliveryChannel.pendingCopies);
    if (deliveryChannel.queue !== undefined || deliveryChannel.feed.ended !== undefined) {
      await dispatcher.remove(this, deliveryChannel.feed).finally(() => this.#leaveController.abort());
      return 0;
    }
    try {
      await this.retire();
      const remainingMessages: AmqpMessage[] = [];
      for (
        let message;
        remainingMessages.length < MAX_DEAD_LETTERS_ON_CLOSE &&
        (message = await deliveryChannel.feed.fetch());
      ) remainingMessages.push(message);
      await Promise.all(
        remainingMessages.map((message) =>
          new RabbitDelivery(message, deliveryChannel).release({ begun: false })
        ),
      );
    } finally {
      await deliveryChannel.feed.close();
      deliveryChannel.dropped += await this.#deleteExclusiveQueues(deliveryChannel);
    }
    return deliveryChannel.dropped;
  }

  #bindQueue(queue: string): Promise<unknown> {
    const { rabbit, names, clock } = this.#context;
    this.#nextBindAt = clock.now() + this.lease;
    return rabbit.use((channel) => channel.bindQueue(queue, names.exchange, bindingKey(this.#options.topic)));
  }

  /**
   * Recovers from an ended channel. The first call throws, so that the reason is logged and a delay follows. The next
   * call opens a new channel.
   */
  async #recover(feed: ChannelConsumer): Promise<void> {
    if (this.#isDraining) return;
    if (this.#reportedFeed === feed) return await this.#openQueue();
    this.#reportedFeed = feed;
    throw this.#context.rabbit.error(`deliver the events of "${this.#options.topic}"`, feed.ended);
  }

  /**
   * Stops consuming, and puts the messages that have arrived back into their queue. If the server requeued them itself,
   * it would count them as deliveries.
   */
  async #stop(): Promise<void> {
    const deliveryChannel = this.#deliveryChannel!;
    this.stopped = true;
    this.#options.dispatcher.changed();
    await (deliveryChannel.handingOver ??= deliveryChannel.feed.stop().then(() => this.#handOverArrived()));
  }

  async #handOverArrived(): Promise<void> {
    const remainingMessages = [
      ...this.#readyMessages.splice(0),
      ...this.#deliveryChannel?.waiting.keys() ?? [],
    ];
    this.#hasHandedOver = true;
    await Promise.all(remainingMessages.map((delivered) => delivered.handOver()));
  }

  /**
   * Deletes the exclusive queue and the retry queues of a subscription without a named queue. Returns how many messages
   * they had.
   */
  async #deleteExclusiveQueues({ feed, retries }: DeliveryChannel): Promise<number> {
    let count = 0;
    for (const name of [...retries.names, feed.queue]) {
      const deleteResult = await this.#context.rabbit.use((channel) => channel.deleteQueue(name)).catch(
        (): undefined => undefined,
      );
      count += deleteResult?.messageCount ?? 0;
    }
    return count;
  }

  /**
   * Adds the queue to the list of queues, and creates the dead-letter queue. A failure only logs a warning, because a
   * subscription works without either.
   */
  async #registerQueue(entry: QueueEntry): Promise<void> {
    const { log, rejects } = this.#context;
    const { deadLetters, directory } = this.#options;
    try {
      if (!rejects) await deadLetters.ensure();
      await directory.add(entry);
    } catch (error) {
      // Do not warn with `dead_letters=reject`, because that mode needs no permission except to read the queue.
      if (rejects && isDenied(error)) return;
      log.warn("the queue may be missing in muon events, and dead letters may not be stored", {
        ...entry,
        error,
      });
    }
  }
}
