/**
 * The list of queues. AMQP has none, so subscriptions write their queues into a queue.
 *
 * @module
 */

import type { Message as AmqpMessage } from "amqplib";
import type { QueueState } from "../../../runtime/broker/broker.ts";
import type { ExternalQueueState } from "../../../runtime/broker/routes.ts";
import { EMPTY } from "../../../runtime/util/bytes.ts";
import type { Browsed, Browser } from "./browser.ts";
import { copyOf } from "./message.ts";
import { bindingKey } from "./names.ts";
import type { Target } from "./queue_writer.ts";
import { CLASSIC, type Site, STEPS } from "./topology.ts";

/** A queue, and its name on the server. */
export interface QueueEntry extends Pick<QueueState, "topic" | "queue"> {
  /** The server's name. Several topics may share it. */
  readonly name: string;
}

/** A retry queue. Earlier releases pass over these entries. */
export interface RetryEntry {
  /** The server's name. */
  readonly name: string;
  /** The server's name of the queue that its messages return to. */
  readonly source: string;
}

type Entry = QueueEntry | RetryEntry;

/** The queues that muon's subscribers have used. */
export class Directory {
  readonly #site: Site;
  readonly #browser: Browser;
  readonly #target: Target;

  constructor(site: Site, browser: Browser) {
    this.#site = site;
    this.#browser = browser;
    this.#target = { queue: site.names.own("queues"), options: CLASSIC };
  }

  /** Adds a queue. It may be there already. */
  add(entry: Entry): Promise<void> {
    const properties = { headers: entry, persistent: true, mandatory: true };
    return this.#site.writer.store({ body: EMPTY, properties }, this.#target);
  }

  /** Uses the list, so that it does not expire. */
  async keep(): Promise<void> {
    await this.#site.writer.ensure(this.#target);
  }

  /** Adds those of some queues that a policy has removed from the list. Returns their retry queues that have messages. */
  async refresh(entries: readonly QueueEntry[]): Promise<readonly RetryEntry[]> {
    const missing = new Map(entries.map((entry) => [keyOf(entry), entry]));
    const filled: RetryEntry[] = [];
    await this.#read(async (entry) => {
      missing.delete(keyOf(entry));
      if (!("source" in entry) || !entries.some(({ name }) => name === entry.source)) return true;
      const found = await this.#site.rabbit.find((channel) => channel.checkQueue(entry.name));
      if (found?.messageCount) filled.push(entry);
      return found !== undefined;
    });
    for (const entry of missing.values()) await this.add(entry);
    return filled;
  }

  /** Returns the queues. The server counts neither running events nor retries, and does not know the oldest. */
  async list(): Promise<readonly ExternalQueueState[]> {
    const states: ExternalQueueState[] = [];
    await this.#read(async (entry) => {
      if ("source" in entry) return true;
      const { topic, queue, name } = entry;
      const found = await this.#site.rabbit.find((channel) => channel.checkQueue(name));
      if (found === undefined) return false;
      states.push({
        topic,
        queue,
        members: found.consumerCount,
        waiting: found.messageCount,
        oldest: undefined,
        ...this.#site.names.isFormerQueue(name, entry) && { hasDefaultName: true },
      });
      return true;
    });
    return states;
  }

  /** Deletes a queue, and its retries. A queue that other topics share only loses its binding, if muon binds it. */
  async delete(topic: string, queue: string): Promise<void> {
    const { rabbit, names, leavesBindings } = this.#site;
    const isNamed = (entry: Entry): boolean =>
      "topic" in entry && entry.topic === topic && entry.queue === queue;
    const named = new Set<string>();
    const others = new Set<string>();
    await this.#read((entry) => {
      (isNamed(entry) ? named : others).add(entry.name);
      return true;
    });
    // Beside an external topic's queue, the queue from before the topic was external keeps its events.
    const meant = new Set(
      [...named].filter((name) => named.size === 1 || !names.isFormerQueue(name, { topic, queue })),
    );
    const isMeant = (entry: Entry): boolean => isNamed(entry) && meant.has(entry.name);
    for (const name of leavesBindings ? [] : meant.intersection(others)) {
      await rabbit.use((channel) => channel.unbindQueue(name, names.exchange, bindingKey(topic)));
    }
    const deleted = [...meant.difference(others)].flatMap((
      name,
    ) => [...STEPS.map((step) => names.retries(name, step)), name]);
    for (const name of deleted) await rabbit.use((channel) => channel.deleteQueue(name));
    await this.#read((entry) => !isMeant(entry) && !deleted.includes(entry.name));
  }

  /** Calls `keep` once for each queue. Removes entries that it does not keep, and repeated ones. */
  async #read(keep: (entry: Entry) => Promise<boolean> | boolean): Promise<void> {
    const list: Browsed = { queues: [this.#target.queue], copy: (message) => copyOf(message, {}) };
    await this.#browser.browse(list, async (page) => {
      const seen = new Set<string>();
      for (let message; (message = await page.next());) {
        const entry = entryOf(message);
        if (entry === undefined) continue;
        if (seen.has(keyOf(entry)) || !await keep(entry)) page.delete(message);
        seen.add(keyOf(entry));
      }
    });
  }
}

function keyOf(entry: Entry): string {
  return JSON.stringify([entry.name, "topic" in entry && entry.topic]);
}

function entryOf({ properties: { headers = {} } }: AmqpMessage): Entry | undefined {
  const { topic, queue, name, source } = headers;
  if (typeof name === "string" && typeof source === "string") return { name, source };
  return [topic, queue, name].every((part) => typeof part === "string") ? { topic, queue, name } : undefined;
}
