/**
 * A subscription on RabbitMQ.
 *
 * @module
 */

import type { Message as AmqpMessage } from "amqplib";
import { Changes } from "../../../runtime/broker/changes.ts";
import type { JoinOptions } from "../../../runtime/broker/driver.ts";
import type { Member, Reserved } from "../../../runtime/broker/member.ts";
import { isPattern } from "../../../runtime/model/definition.ts";
import { uuid } from "../../../runtime/system/entropy.ts";
import { Delivered, type Origin } from "./delivered.ts";
import type { QueueEntry } from "./directory.ts";
import type { Dispatcher, Recipient } from "./dispatcher.ts";
import { Feed } from "./feed.ts";
import { bindingKey } from "./names.ts";
import { factsOf, rejectionRiskOf, UNSAFE_KINDS } from "./queue_kinds.ts";
import type { QueueCounts } from "./queue_writer.ts";
import { RetryQueues } from "./retries.ts";
import { ensureExchange, exclusive, isDenied, isDirectExchange, quorum, type Site } from "./topology.ts";
import type { CommonQueues, Kept, Upkeep } from "./upkeep.ts";

/** Longest wait for a message before `take` returns, in ms. */
const IDLE = 60_000;
/** Most events that become dead letters when a subscription without a queue ends. */
const MAX_LEFT = 1_000;

/** Options of {@link RabbitMember}. */
export interface MemberOptions extends JoinOptions, CommonQueues {
  /** Its topic or pattern. */
  readonly topic: string;
  /** How long the server waits for a silent process, in ms. */
  readonly lease: number;
  /** The subscriptions of this process to its queue. */
  readonly dispatcher: Dispatcher;
  /** Protects its queues from policies. */
  readonly upkeep: Upkeep;
}

/** Consumes a queue, and opens it again after a failure. Without a queue, it has an exclusive one. */
export class RabbitMember implements Member, Recipient {
  readonly topic: string;
  stopped = false;
  readonly lease: number;
  readonly #site: Site;
  readonly #options: MemberOptions;
  readonly #changes: Changes;
  /** Messages of its topic that were not taken yet, also from the channels of other subscriptions. */
  readonly #arrived: Delivered[] = [];
  #kept: Kept | undefined;
  #origin: Origin | undefined;
  #signal: AbortSignal | undefined;
  #retired = false;
  #hasWarnedOfKind = false;
  #hasHandedOver = false;
  /** When the queue is bound again, and the last time that it was. */
  #bindBy = Infinity;
  #binding: Promise<unknown> | undefined;
  /** The last channel whose end was reported. */
  #reported: Feed | undefined;

  constructor(site: Site, options: MemberOptions) {
    this.topic = options.topic;
    this.lease = options.lease;
    this.#site = site;
    this.#options = options;
    this.#changes = new Changes(site.clock, IDLE);
  }

  get warnings(): readonly string[] {
    return this.#options.upkeep.warningsOf(this.#kept!);
  }

  /** Creates what is missing on the server, and starts to consume. */
  async join(): Promise<void> {
    const { dispatcher, upkeep } = this.#options;
    dispatcher.add(this);
    try {
      await this.#open();
    } catch (error) {
      if (this.#kept !== undefined) upkeep.delete(this.#kept);
      await dispatcher.remove(this, undefined);
      await this.#handOverArrived();
      throw error;
    }
  }

  accept(delivered: Delivered): void {
    if (this.#hasHandedOver) return void delivered.handOver();
    this.#arrived.push(delivered);
    this.#changes.wake();
  }

  async #open(): Promise<void> {
    const { rabbit, names, entropy, log } = this.#site;
    const { topic, queue } = this.#options;
    const name = queue === undefined ? names.own(`subscriber.${uuid(entropy)}`) : names.queue(topic, queue);
    const entry = queue === undefined ? undefined : { topic, queue, name };
    const before = this.#origin;
    try {
      await ensureExchange(this.#site);
      const found = queue !== undefined && this.#site.leavesBindings
        ? await this.#findBound(name)
        : await this.#createAndBind(name);
      if (entry !== undefined && (!found?.consumerCount || names.sharesQueues)) await this.#announce(entry);
      await this.#consume(this.#keep(name, entry));
      // The queue cannot vanish meanwhile, as it has a consumer now.
      if (before === undefined && found !== undefined) await this.#warnOfLosses(name);
      if (before !== undefined && found === undefined) {
        log.error("the queue was lost with its events, and is created again", { topic, queue });
        if (queue === undefined) void this.#delete(before);
      }
    } catch (error) {
      if (queue === undefined) rabbit.use((channel) => channel.deleteQueue(name)).catch(() => {});
      throw rabbit.error(`subscribe to "${topic}"`, error);
    }
  }

  /** Returns what the queue has, or `undefined` if it is new. */
  async #createAndBind(name: string): Promise<QueueCounts | undefined> {
    const { rabbit, writer } = this.#site;
    const { topic, queue, letters } = this.#options;
    if (this.#origin === undefined && isPattern(topic)) await this.#checkPattern(name);
    // A queue that muon creates rejects into this queue.
    if (
      this.#site.rejects && queue !== undefined && !await rabbit.find((channel) => channel.checkQueue(name))
    ) {
      await letters.ensure();
    }
    const found = await writer.ensure({
      queue: name,
      options: (queue === undefined ? exclusive : quorum)(letters.queue),
    });
    await this.#bind(name).catch((error) => {
      // An operator who has created the queue may keep the right to bind it.
      if (found === undefined || !isDenied(error)) throw error;
      this.#bindBy = Infinity;
    });
    return found;
  }

  /** Finds a queue that an operator has bound. muon must not create it: without a binding, it would silently get nothing. */
  async #findBound(name: string): Promise<QueueCounts> {
    const { rabbit } = this.#site;
    const found = await rabbit.find((channel) => channel.checkQueue(name));
    if (found !== undefined) return found;
    throw rabbit.error(
      `subscribe to "${this.topic}"`,
      `the queue "${name}" does not exist. Ask its operator to create and bind it, or remove bind=false from the address`,
      "refused",
    );
  }

  /** Warns if a queue that existed before can lose events or dead letters. */
  async #warnOfLosses(name: string): Promise<void> {
    const { names, rejects, log } = this.#site;
    // muon's own names do not occur by chance.
    if (!names.sharesQueues && !rejects) return;
    const facts = await factsOf(this.#site, name);
    this.#warnOfKind(name, facts.unsafeKind);
    const risk = rejects ? await rejectionRiskOf(this.#site, facts) : undefined;
    if (risk === undefined) return;
    log.warn(`with dead_letters=reject, dead letters may be lost, as the queue "${name}" ${risk}`, {
      topic: this.topic,
    });
  }

  #warnOfKind(name: string, kind: string | undefined): void {
    if (kind === undefined || this.#hasWarnedOfKind) return;
    this.#hasWarnedOfKind = true;
    this.#site.log.warn(`the queue "${name}" ${kind}; use a durable classic or quorum queue`, {
      topic: this.topic,
    });
  }

  /** A direct exchange takes a pattern literally. A queue that exists may have an operator's binding for each topic. */
  async #checkPattern(name: string): Promise<void> {
    const { rabbit, names: { exchange }, log } = this.#site;
    const { topic } = this;
    if (!await isDirectExchange(this.#site)) return;
    const why = `the exchange "${exchange}" has the type direct, which knows no patterns`;
    if (await rabbit.find((channel) => channel.checkQueue(name))) {
      return log.warn(`${why}: the queue gets only the topics that an operator has bound`, { topic, name });
    }
    throw rabbit.error(
      `subscribe to "${topic}"`,
      `${why}. Subscribe to each topic, or use a topic exchange`,
      "refused",
    );
  }

  #keep(name: string, entry: QueueEntry | undefined): Kept {
    const { upkeep, directory } = this.#options;
    if (this.#kept?.name === name) return this.#kept;
    if (this.#kept !== undefined) upkeep.delete(this.#kept);
    const retries = new RetryQueues(this.#site, {
      source: name,
      isExclusive: entry === undefined,
      directory,
    });
    this.#kept = { name, entry, retries };
    upkeep.add(this.#kept);
    return this.#kept;
  }

  async #consume({ name, retries }: Kept): Promise<void> {
    const site = this.#site;
    const { queue, concurrency, letters, dispatcher } = this.#options;
    const feed = new Feed(await site.rabbit.channel(), site, {
      queue: name,
      prefetch: concurrency,
      receive: (message) => {
        // An account without the right to configure learns the kind only now.
        if (message.properties.headers?.["x-stream-offset"] !== undefined) {
          this.#warnOfKind(name, UNSAFE_KINDS.stream);
        }
        new Delivered(message, origin).arrive();
      },
      ended: () => this.#changes.wake(),
    });
    const origin: Origin = {
      site,
      feed,
      letters,
      queue,
      retries,
      dispatch: (delivered) => dispatcher.dispatch(delivered, this),
      waiting: new Map(),
      copying: new Set(),
      dropped: 0,
    };
    dispatcher.changed();
    await feed.start();
    this.#origin = origin;
  }

  async take(count: number, signal: AbortSignal): Promise<readonly Reserved[]> {
    if (this.#signal !== signal) signal.addEventListener("abort", () => void this.#stop(), { once: true });
    this.#signal = signal;
    const origin = this.#origin!;
    const { feed } = origin;
    if (this.#arrived.length === 0 && feed.ended === undefined && !this.#retired) {
      await this.#changes.after(this.#changes.count, { signal });
    }
    if (signal.aborted) return [];
    if (feed.ended !== undefined) return await this.#recover(feed).then((): never[] => []);
    const last = this.#retired && this.#arrived.length === 0 ? await feed.fetch() : undefined;
    if (last !== undefined) origin.dispatch(new Delivered(last, origin));
    const taken = this.#arrived.splice(0, count).filter(({ isLost }) => !isLost);
    if (taken.some(({ isPrepared }) => !isPrepared)) {
      await Promise.all(taken.map((delivered) => delivered.prepare()));
    }
    return taken;
  }

  /**
   * Heartbeats keep the reservations. This reports a lost server while `take` is not called, and binds the queue again:
   * AMQP tells nobody when a binding is deleted.
   */
  async renew(): Promise<void> {
    const { rabbit, clock } = this.#site;
    await rabbit.connection().catch((error) => {
      throw rabbit.error(`deliver the events of "${this.#options.topic}"`, error);
    });
    const { feed } = this.#origin!;
    if (clock.now() < this.#bindBy || feed.ended !== undefined) return;
    // A queue that is gone ends its feed, which reports that.
    await (this.#binding = ensureExchange(this.#site).then(() => this.#bind(feed.queue)).catch(() => {}));
  }

  async retire(): Promise<void> {
    const { rabbit, names } = this.#site;
    const { feed } = this.#origin!;
    await this.#binding;
    this.#bindBy = Infinity;
    await rabbit.use((channel) =>
      channel.unbindQueue(feed.queue, names.exchange, bindingKey(this.#options.topic))
    );
    await feed.stop();
    this.#retired = true;
    this.#changes.wake();
  }

  async leave(): Promise<number> {
    const origin = this.#origin!;
    const { dispatcher, upkeep } = this.#options;
    upkeep.delete(this.#kept!);
    await this.#stop();
    while (origin.copying.size > 0) await Promise.all(origin.copying);
    if (origin.queue !== undefined || origin.feed.ended !== undefined) {
      return await dispatcher.remove(this, origin.feed).then(() => 0);
    }
    try {
      await this.retire();
      const left: AmqpMessage[] = [];
      for (let message; left.length < MAX_LEFT && (message = await origin.feed.fetch());) left.push(message);
      await Promise.all(left.map((message) => new Delivered(message, origin).release({ begun: false })));
    } finally {
      await origin.feed.close();
      origin.dropped += await this.#delete(origin);
    }
    return origin.dropped;
  }

  #bind(queue: string): Promise<unknown> {
    const { rabbit, names, clock } = this.#site;
    this.#bindBy = clock.now() + this.lease;
    return rabbit.use((channel) => channel.bindQueue(queue, names.exchange, bindingKey(this.#options.topic)));
  }

  /** Fails once, so that the reason is logged and a pause follows. Then it opens a new channel. */
  async #recover(feed: Feed): Promise<void> {
    if (this.#retired) return;
    if (this.#reported === feed) return await this.#open();
    this.#reported = feed;
    throw this.#site.rabbit.error(`deliver the events of "${this.#options.topic}"`, feed.ended);
  }

  /** Stops consuming, and hands over the messages that have arrived: the server would count them as deliveries. */
  async #stop(): Promise<void> {
    const origin = this.#origin!;
    this.stopped = true;
    this.#options.dispatcher.changed();
    await (origin.handingOver ??= origin.feed.stop().then(() => this.#handOverArrived()));
  }

  async #handOverArrived(): Promise<void> {
    const left = [...this.#arrived.splice(0), ...this.#origin?.waiting.keys() ?? []];
    this.#hasHandedOver = true;
    await Promise.all(left.map((delivered) => delivered.handOver()));
  }

  /** Deletes the queues of a subscription without a queue. Returns how many messages they had. */
  async #delete({ feed, retries }: Origin): Promise<number> {
    let count = 0;
    for (const name of [...retries.names, feed.queue]) {
      const deleted = await this.#site.rabbit.use((channel) => channel.deleteQueue(name)).catch(
        (): undefined => undefined,
      );
      count += deleted?.messageCount ?? 0;
    }
    return count;
  }

  /** Lists the queue, and creates the one for its dead letters. A subscription works without either. */
  async #announce(entry: QueueEntry): Promise<void> {
    const { log, rejects } = this.#site;
    const { letters, directory } = this.#options;
    try {
      if (!rejects) await letters.ensure();
      await directory.add(entry);
    } catch (error) {
      // Rejecting needs no right but that to read the queue.
      if (rejects && isDenied(error)) return;
      log.warn("the queue may be missing in muon events, and dead letters may not be stored", {
        ...entry,
        error,
      });
    }
  }
}
