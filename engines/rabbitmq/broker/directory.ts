/**
 * Maintains the list of muon's queues. AMQP cannot list queues, so each subscription records its queue as a message in
 * a special queue.
 *
 * @module
 */

import type { Message as AmqpMessage } from "amqplib";
import type { QueueState } from "../../../runtime/broker/broker.ts";
import type { QueueControl } from "../../../runtime/broker/queue_control.ts";
import type { ExternalQueueState } from "../../../runtime/broker/routes.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { EMPTY } from "../../../runtime/base/util/bytes.ts";
import type { BrowseOptions, QueueBrowser } from "./browser.ts";
import { copyOf } from "./message.ts";
import { bindingKey } from "./names.ts";
import type { QueuePauses } from "./pause.ts";
import type { TargetQueue } from "./queue_writer.ts";
import { CLASSIC_QUEUE_OPTIONS, type RabbitBrokerContext, RETRY_QUEUE_DELAYS } from "./topology.ts";

/** An entry in the list of queues: a muon queue, and its name on the server. */
export interface QueueEntry extends Pick<QueueState, "topic" | "queue"> {
  /** The queue's name on the server. Several topics may share it. */
  readonly name: string;
}

/** The entry of a retry queue in the list of queues. */
export interface RetryEntry {
  /** The retry queue's name on the server. */
  readonly name: string;
  /** The server's name of the queue to which the retries return. */
  readonly source: string;
}

/** Says that a queue may be paused. Only then is its marker read, because the server logs each request for a missing one. */
interface PauseEntry {
  /** The marker's name on the server. */
  readonly name: string;
  /** The server's name of the queue. */
  readonly pausedQueue: string;
}

type DirectoryEntry = QueueEntry | RetryEntry | PauseEntry;

const RETENTION_TEXT =
  'If a policy of the queue sets "expires", RabbitMQ deletes the paused queue with its events. ' +
  'With "message-ttl", waiting events become dead letters.';

/** The list of the queues that muon's subscribers have used. */
export class QueueDirectory {
  readonly #context: RabbitBrokerContext;
  readonly #browser: QueueBrowser;
  readonly #pauses: QueuePauses;
  readonly #directoryQueue: TargetQueue;

  constructor(
    context: RabbitBrokerContext,
    { browser, pauses }: { readonly browser: QueueBrowser; readonly pauses: QueuePauses },
  ) {
    this.#pauses = pauses;
    this.#context = context;
    this.#browser = browser;
    this.#directoryQueue = { queue: context.names.internalName("queues"), options: CLASSIC_QUEUE_OPTIONS };
  }

  /** Adds a queue to the list. Adding a queue that is already listed is harmless. */
  add(entry: DirectoryEntry): Promise<void> {
    const properties = { headers: entry, persistent: true, mandatory: true };
    return this.#context.writer.store({ body: EMPTY, properties }, this.#directoryQueue);
  }

  /** Accesses the queue that holds the list, so that a policy does not let it expire. */
  async keepAlive(): Promise<void> {
    await this.#context.writer.ensure(this.#directoryQueue);
  }

  /**
   * Adds the given queues again if a policy has removed them from the list. Returns those retry queues of the given
   * queues that have messages.
   */
  async refresh(entries: readonly QueueEntry[]): Promise<readonly RetryEntry[]> {
    const missingEntriesByKey = new Map(entries.map((entry) => [keyOf(entry), entry]));
    const nonEmptyRetryQueues: RetryEntry[] = [];
    await this.#scanEntries(async (entry) => {
      missingEntriesByKey.delete(keyOf(entry));
      if (!("source" in entry) || !entries.some(({ name }) => name === entry.source)) return true;
      const queueCounts = await this.#context.rabbit.find((channel) => channel.checkQueue(entry.name));
      if (queueCounts?.messageCount) nonEmptyRetryQueues.push(entry);
      return queueCounts !== undefined;
    });
    for (const entry of missingEntriesByKey.values()) await this.add(entry);
    return nonEmptyRetryQueues;
  }

  /**
   * Returns the state of the queues. The server's counts include neither events that are being handled nor retries, and
   * the server does not report the oldest event.
   */
  async list(): Promise<readonly ExternalQueueState[]> {
    const states: (readonly [name: string, state: ExternalQueueState])[] = [];
    const pausedStates = new Map<string, Pick<QueueState, "paused" | "members">>();
    await this.#scanEntries(async (entry) => {
      if ("source" in entry) return true;
      if ("pausedQueue" in entry) {
        const { pausedQueue } = entry;
        if (!await this.#pauses.isPaused(pausedQueue)) return false;
        pausedStates.set(pausedQueue, {
          paused: true,
          members: await this.#pauses.countListeners(pausedQueue),
        });
        return true;
      }
      const { topic, queue, name } = entry;
      const queueCounts = await this.#context.rabbit.find((channel) => channel.checkQueue(name));
      if (queueCounts === undefined) return false;
      states.push([name, {
        topic,
        queue,
        members: queueCounts.consumerCount,
        waiting: queueCounts.messageCount,
        oldest: undefined,
        ...this.#context.names.isFormerQueue(name, entry) && { hasDefaultName: true },
      }]);
      return true;
    });
    return states.map(([name, state]) => ({ ...state, ...pausedStates.get(name) }));
  }

  /**
   * Deletes a queue and its retry queues. If other topics share the queue, only this topic's binding is removed,
   * provided that muon manages the bindings.
   */
  async delete(topic: string, queue: string): Promise<void> {
    const { rabbit, names, leavesBindings } = this.#context;
    const matchesQueue = (entry: DirectoryEntry): boolean =>
      "topic" in entry && entry.topic === topic && entry.queue === queue;
    const matchingNames = new Set<string>();
    const otherNames = new Set<string>();
    await this.#scanEntries((entry) => {
      (matchesQueue(entry) ? matchingNames : otherNames).add(entry.name);
      return true;
    });
    for (const name of leavesBindings ? [] : matchingNames.intersection(otherNames)) {
      await rabbit.use((channel) => channel.unbindQueue(name, names.exchange, bindingKey(topic)));
    }
    const namesToDelete = [...matchingNames.difference(otherNames)].flatMap((
      name,
    ) => [...RETRY_QUEUE_DELAYS.map((step) => names.retries(name, step)), name]);
    for (const name of namesToDelete) await rabbit.use((channel) => channel.deleteQueue(name));
    for (const name of this.#pauses.areAllowed ? matchingNames.difference(otherNames) : []) {
      await this.#pauses.setPaused(name, false);
    }
    await this.#scanEntries((entry) => !matchesQueue(entry) && !namesToDelete.includes(entry.name));
  }

  /**
   * Returns the operations on a queue, or `undefined` if it is not listed. A purge empties the queue and its retry queues.
   *
   * @throws {MuonError} `failed_precondition`, if the address lets the queue belong to other topics or programs.
   */
  async control(topic: string, queue: string): Promise<QueueControl | undefined> {
    const { rabbit, names, leavesBindings } = this.#context;
    const name = names.queue(topic, queue);
    if (names.sharesQueues || leavesBindings) {
      const detail =
        `muon does not pause or purge "${name}", because with this address it may hold the events of other ` +
        "topics or programs. Use the tools of RabbitMQ";
      throw new MuonError("failed_precondition", detail, { id: "muon.broker" });
    }
    if (!(await this.list()).some((state) => state.topic === topic && state.queue === queue)) {
      return undefined;
    }
    // Take the retry queues first, because their events move to the queue.
    const serverNames = [...RETRY_QUEUE_DELAYS.map((step) => names.retries(name, step)), name];
    const sumOfCounts = async (method: "checkQueue" | "purgeQueue"): Promise<number> => {
      let total = 0;
      for (const serverName of serverNames) {
        const reply = await rabbit.find<{ messageCount: number }>((channel) => channel[method](serverName))
          .catch((error) => Promise.reject(rabbit.error(`purge the queue "${serverName}"`, error)));
        total += reply?.messageCount ?? 0;
      }
      return total;
    };
    return {
      count: () => sumOfCounts("checkQueue"),
      purge: () => sumOfCounts("purgeQueue"),
      describeRetention: () => Promise.resolve(RETENTION_TEXT),
      setPaused: (isPaused) => this.#setPaused(name, isPaused),
    };
  }

  async #setPaused(name: string, isPaused: boolean): Promise<void> {
    const pauses = this.#pauses;
    if (!pauses.areAllowed) {
      const detail =
        `muon does not pause "${name}" on an external topic, or with dead_letters=reject. Stop its subscribers`;
      throw new MuonError("failed_precondition", detail, { id: "muon.broker" });
    }
    if (!isPaused) return await pauses.setPaused(name, false);
    await pauses.checkConsumers(name);
    // Add the entry first, so that a refusal leaves the queue running. Add it again, because a reader of the list removes
    // an entry that has no marker yet.
    const entry: PauseEntry = { name: this.#context.names.pauseMarker(name), pausedQueue: name };
    await this.add(entry);
    await pauses.setPaused(name, true);
    await this.add(entry);
  }

  /**
   * Calls `shouldKeep` once for each listed queue. Removes the entries for which it returns `false`, and duplicate
   * entries.
   */
  async #scanEntries(shouldKeep: (entry: DirectoryEntry) => Promise<boolean> | boolean): Promise<void> {
    const browseOptions: BrowseOptions = {
      queues: [this.#directoryQueue.queue],
      copy: (message) => copyOf(message, {}),
    };
    await this.#browser.browse(browseOptions, async (cursor) => {
      const seenKeys = new Set<string>();
      for (let message; (message = await cursor.next());) {
        const entry = entryOf(message);
        if (entry === undefined) continue;
        if (seenKeys.has(keyOf(entry)) || !await shouldKeep(entry)) cursor.delete(message);
        seenKeys.add(keyOf(entry));
      }
    });
  }
}

function keyOf(entry: DirectoryEntry): string {
  return JSON.stringify([entry.name, "topic" in entry && entry.topic]);
}

function entryOf({ properties: { headers = {} } }: AmqpMessage): DirectoryEntry | undefined {
  const { topic, queue, name, source, pausedQueue } = headers;
  if (typeof name === "string" && typeof pausedQueue === "string") return { name, pausedQueue };
  if (typeof name === "string" && typeof source === "string") return { name, source };
  return [topic, queue, name].every((part) => typeof part === "string") ? { topic, queue, name } : undefined;
}
