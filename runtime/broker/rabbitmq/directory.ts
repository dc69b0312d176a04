/**
 * The list of queues. AMQP has none, so subscriptions write their queues into a queue.
 *
 * @module
 */

import type { Message as AmqpMessage } from "amqplib";
import { EMPTY } from "../../util/bytes.ts";
import type { QueueState } from "../broker.ts";
import type { Browser } from "./browser.ts";
import { CLASSIC, type Site, STEPS, store } from "./topology.ts";

/** A queue, and its name on the server. */
interface Entry extends Pick<QueueState, "topic" | "queue"> {
  readonly name: string;
}

/** The queues that muon's subscribers have used. */
export class Directory {
  readonly #site: Site;
  readonly #browser: Browser;
  readonly #queue: string;

  constructor(site: Site, browser: Browser) {
    this.#site = site;
    this.#browser = browser;
    this.#queue = site.names.own("queues");
  }

  /** Adds a queue. It may be there already. */
  add(entry: Entry): Promise<void> {
    const properties = { headers: entry, persistent: true, mandatory: true };
    return store(this.#site, { body: EMPTY, properties }, { queue: this.#queue, options: CLASSIC });
  }

  /** Returns the queues. The server counts neither running events nor retries, and does not know the oldest. */
  async list(): Promise<readonly QueueState[]> {
    const states: QueueState[] = [];
    await this.#read(async ({ topic, queue, name }) => {
      const found = await this.#site.rabbit.find((channel) => channel.checkQueue(name));
      if (found === undefined) return false;
      states.push({
        topic,
        queue,
        members: found.consumerCount,
        waiting: found.messageCount,
        oldest: undefined,
      });
      return true;
    });
    return states;
  }

  /** Deletes a queue, and its retries. */
  async delete(topic: string, queue: string): Promise<void> {
    const { rabbit, names } = this.#site;
    await this.#read(async (entry) => {
      if (entry.topic !== topic || entry.queue !== queue) return true;
      for (const name of [...STEPS.map((step) => names.retries(entry.name, step)), entry.name]) {
        await rabbit.use((channel) => channel.deleteQueue(name));
      }
      return false;
    });
  }

  /** Calls `keep` once for each queue. Removes entries that it does not keep, and repeated ones. */
  async #read(keep: (entry: Entry) => Promise<boolean>): Promise<void> {
    await this.#browser.browse(this.#queue, async (page) => {
      const seen = new Set<string>();
      for (let message; (message = await page.next());) {
        const entry = entryOf(message);
        if (entry === undefined) continue;
        if (seen.has(entry.name) || !await keep(entry)) page.delete(message);
        seen.add(entry.name);
      }
    });
  }
}

function entryOf({ properties: { headers = {} } }: AmqpMessage): Entry | undefined {
  const { topic, queue, name } = headers;
  return [topic, queue, name].every((part) => typeof part === "string") ? { topic, queue, name } : undefined;
}
