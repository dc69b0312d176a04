/**
 * Turns responses on the link into records, for lookups and watches.
 *
 * @module
 */

import type { DatagramSource } from "../../../runtime/base/system/platform.ts";
import { parseRecord, type ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import type { DnsMessage } from "../../../runtime/base/util/dns_message.ts";
import { serviceName, type Sighting, sightings } from "./form.ts";
import { decodePayload, type Payload, type Zlib } from "./payload.ts";

/** Most nodes whose payload waits to be decoded; more are dropped, as datagrams may be. */
const MAX_WAITING = 4_096;
/** Payloads that are remembered, and the longest one, in characters: a node says the same again and again. */
const MAX_REMEMBERED = 256;
const MAX_REMEMBERED_TEXT = 4_096;
/** Services that one question for all may lead to. */
const MAX_SERVICES = 4_096;

/** A lookup or watch of services. */
export interface Inquiry {
  /** Whether it is for all services. */
  readonly all: boolean;
  /** Names of its services; if it is for all, those that it has queried. */
  readonly services: Set<string>;
  /** Takes a node: a service's record with one node, and its time to live in ms; 0: it is gone. */
  readonly hear: (record: ServiceRecord, ttl: number) => void;
}

/** Options of {@link Listener}. */
export interface ListenerOptions {
  /** Inflates payloads. */
  readonly zlib: Zlib;
  /** Sends a query for a listed service that a lookup of all has not queried yet. */
  readonly ask: (service: string) => void;
}

/** Decodes responses in their order and passes nodes to lookups and watches. */
export class Listener {
  readonly #options: ListenerOptions;
  readonly #inquiries = new Set<Inquiry>();
  readonly #payloads = new Map<string, Payload | undefined>();
  #reading: Promise<void> = Promise.resolve();
  #waiting = 0;

  constructor(options: ListenerOptions) {
    this.#options = options;
  }

  /** Resolves when all responses so far are decoded. */
  get settled(): Promise<void> {
    return this.#reading;
  }

  /** Adds a lookup or watch, until the result is disposed. */
  add(inquiry: Inquiry): Disposable {
    this.#inquiries.add(inquiry);
    return { [Symbol.dispose]: () => void this.#inquiries.delete(inquiry) };
  }

  /** Decodes a response as far as lookups and watches need it. */
  hear(message: DnsMessage, from: DatagramSource): void {
    if (this.#inquiries.size === 0) return;
    const { nodes, listed } = sightings(message, from.here);
    for (const service of listed) this.#listed(service);
    for (const node of nodes) {
      if (!this.#wanted(node) || this.#waiting >= MAX_WAITING) continue;
      this.#waiting++;
      // One after the other, so that a goodbye cannot overtake the node's announcement.
      this.#reading = this.#reading.then(() => this.#read(node)).finally(() => this.#waiting--);
    }
  }

  #listed(service: string): void {
    let isNew = false;
    for (const { all, services } of this.#inquiries) {
      if (!all || services.has(service) || services.size >= MAX_SERVICES) continue;
      services.add(service);
      isNew = true;
    }
    if (isNew) this.#options.ask(service);
  }

  #wanted({ instance }: Sighting): boolean {
    for (const { all, services } of this.#inquiries) {
      if (all) return true;
      for (const service of services) if (instance.endsWith(`.${serviceName(service)}`)) return true;
    }
    return false;
  }

  async #read(node: Sighting): Promise<void> {
    const payload = await this.#payload(node.text);
    if (payload === undefined) return;
    const { service } = payload;
    const end = `.${serviceName(service)}`;
    const id = node.instance.slice(0, -end.length);
    if (id === "" || !node.instance.endsWith(end)) return;
    let record: ServiceRecord;
    try {
      record = parseRecord(payload.record({ id, address: node.address ?? "" }));
    } catch {
      return;
    }
    for (const { all, services, hear } of [...this.#inquiries]) {
      if (all || services.has(service)) hear(record, node.ttl * 1_000);
    }
  }

  async #payload(text: string): Promise<Payload | undefined> {
    if (this.#payloads.has(text)) return this.#payloads.get(text);
    const payload = await decodePayload(text, this.#options.zlib);
    if (text.length <= MAX_REMEMBERED_TEXT) {
      if (this.#payloads.size >= MAX_REMEMBERED) {
        for (const oldest of this.#payloads.keys()) {
          this.#payloads.delete(oldest);
          break;
        }
      }
      this.#payloads.set(text, payload);
    }
    return payload;
  }
}
