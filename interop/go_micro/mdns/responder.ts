/**
 * Announces the nodes of this process and responds to queries for them. It returns the messages to send and does no I/O.
 *
 * @module
 */

import type { DatagramSource } from "../../../runtime/base/system/platform.ts";
import { below, type Random } from "../../../runtime/base/system/random.ts";
import { type DnsMessage, TYPE } from "../../../runtime/base/util/dns_message.ts";
import {
  announcement,
  answerTo,
  type Entry,
  keyOf,
  LIST,
  listRecords,
  nodeRecords,
  probe,
  serviceName,
} from "./form.ts";

/** Probes before the first announcement. */
export const PROBES = 3;
/** Longest time between two probes, in ms. */
export const PROBE_GAP = 250;
/** Waits after each announcement but the last, in ms: each twice as long (RFC 6762 §8.3). */
const ANNOUNCE_GAPS = [1_000, 2_000];
/** Most questions of one message that get a response. */
export const MAX_QUESTIONS = 16;

/** A message to send: to the link, to this machine, or to the sender of a query. */
export interface Outgoing {
  /** The message. */
  readonly message: DnsMessage;
  /** Its receivers. */
  readonly to: "link" | "host" | { readonly address: string; readonly port: number };
}

interface Live {
  readonly entry: Entry;
  /** When it expires, on the steady clock. */
  readonly expires: number;
  /** The time to live that messages carry, in seconds. */
  readonly ttl: number;
  /** Number of probes and announcements sent. */
  readonly step: number;
  /** When the next one is due; `Infinity`: all were sent. */
  readonly due: number;
}

/**
 * The nodes of this process.
 *
 * @example
 * ```ts
 * const responder = new Responder({ host: "here", random });
 * responder.put(entry, { ttl: 60_000, now });
 * for (const { message, to } of responder.tick(now)) send(message, to); // the first probe
 * ```
 */
export class Responder {
  readonly #host: string;
  readonly #random: Random;
  readonly #live = new Map<string, Live>();

  /** @param options `host`: name of this machine in DNS; `random`: spreads the probes. */
  constructor(options: { readonly host: string; readonly random: Random }) {
    this.#host = options.host;
    this.#random = options.random;
  }

  /** When {@link Responder.tick} has something to do. */
  get due(): number {
    let due = Infinity;
    for (const live of this.#live.values()) due = Math.min(due, live.due, live.expires);
    return due;
  }

  /** The node registered under a key. */
  get(key: string): Entry | undefined {
    return this.#live.get(key)?.entry;
  }

  /**
   * Adds, changes or renews a node. A new one is probed for and announced, a changed one is announced again, and the same
   * entry is only renewed.
   *
   * @param options `ttl`: for how long, in ms; `now`: the time.
   */
  put(entry: Entry, options: { readonly ttl: number; readonly now: number }): void {
    const { ttl, now } = options;
    const key = keyOf(entry.record);
    const before = this.#live.get(key);
    const same = before?.entry === entry;
    this.#live.set(key, {
      entry,
      expires: now + ttl,
      ttl: Math.min(2 ** 31 - 1, Math.max(1, Math.ceil(ttl / 1_000))),
      step: same ? before.step : before === undefined ? 0 : PROBES,
      due: same ? before.due : now,
    });
  }

  /** Announces a node once more. */
  repeat(key: string, now: number): void {
    const live = this.#live.get(key);
    if (live !== undefined) this.#live.set(key, { ...live, step: PROBES + ANNOUNCE_GAPS.length, due: now });
  }

  /** Removes a node and returns its goodbye. */
  remove(key: string): Outgoing[] {
    const live = this.#live.get(key);
    if (live === undefined) return [];
    this.#live.delete(key);
    return [{ message: announcement(live.entry, 0), to: live.entry.scope }];
  }

  /** Removes all nodes and returns their goodbyes. */
  clear(): Outgoing[] {
    return [...this.#live.keys()].flatMap((key) => this.remove(key));
  }

  /** Returns the messages that are due: probes, announcements, and goodbyes of expired nodes. */
  tick(now: number): Outgoing[] {
    const outgoing: Outgoing[] = [];
    for (const [key, live] of this.#live) {
      if (live.expires <= now) outgoing.push(...this.remove(key));
      else if (live.due <= now) outgoing.push(this.#next(key, live, now));
    }
    return outgoing;
  }

  /**
   * Responds to a query with one message for each node, as Go Micro does. Nodes on loopback are only visible on this
   * machine.
   *
   * @param asked The query.
   * @param options `from`: its sender.
   */
  answer(asked: DnsMessage, options: { readonly from: DatagramSource }): Outgoing[] {
    const { from } = options;
    const outgoing: Outgoing[] = [];
    for (const question of asked.questions.slice(0, MAX_QUESTIONS)) {
      const { name, type } = question;
      const pointer = type === TYPE.PTR || type === TYPE.ANY;
      const services = new Map<string, number>();
      const say = (answers: Parameters<typeof answerTo>[1]["answers"]) =>
        outgoing.push({ message: answerTo(question, { id: asked.id, answers }), to: from });
      for (const { entry, ttl } of this.#live.values()) {
        if (entry.scope === "host" && !from.here) continue;
        const service = serviceName(entry.record.name);
        if (name === LIST && pointer) {
          services.set(entry.record.name, ttl);
        } else if (name === service && pointer) {
          say([{ name, ttl, type: TYPE.PTR, target: entry.instance }, ...nodeRecords(entry, ttl)]);
        } else if (name === entry.instance && type !== TYPE.PTR) {
          say(nodeRecords(entry, ttl));
        }
      }
      for (const [service, ttl] of services) say(listRecords(service, { host: this.#host, ttl }));
    }
    return outgoing;
  }

  #next(key: string, live: Live, now: number): Outgoing {
    const { entry, step, ttl } = live;
    const gap = step < PROBES ? this.#random.next() * PROBE_GAP : ANNOUNCE_GAPS[step - PROBES] ?? Infinity;
    this.#live.set(key, { ...live, step: step + 1, due: now + gap });
    return {
      message: step < PROBES
        ? probe(entry, { id: below(this.#random, 0x10000), ttl })
        : announcement(entry, ttl),
      to: entry.scope,
    };
  }
}
