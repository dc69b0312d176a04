/**
 * The connections of one subscription: one to each nsqd that has its topic.
 *
 * @module
 */

import { hostAndPort, type Server } from "../../../runtime/engine_support/address.ts";
import type { Timer } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import { type Access, Connection, nsqError, type Subscribe } from "./connection.ts";

/** Interval at which lost connections are opened again, in ms. */
const REPAIR = 500;
/** Interval at which nsqlookupd is asked, in ms. */
const LOOKUP = 5_000;

/** Options of {@link Readers}. */
export interface ReadersOptions extends Subscribe {
  /** Most messages that may be unfinished at a time. Each nsqd gets its share, and at least one. */
  readonly concurrency: number;
  /** Returns the nsqd of a topic besides those of the address. */
  readonly lookUp: (topic: string) => Promise<readonly Server[]>;
  /** Returns how many unfinished messages of a connection do not count for `concurrency`. */
  readonly aside: (connection: Connection) => number;
  /** Logs servers that are lost. */
  readonly log: Logger;
}

/** An nsqd. */
interface Source {
  readonly server: Server;
  connection?: Connection;
  opening?: Promise<void> | undefined;
  problem?: Error | undefined;
}

/** Keeps connections to all nsqd of a topic. */
export class Readers {
  readonly #access: Access;
  readonly #options: ReadersOptions;
  /** By `host:port`. */
  readonly #sources = new Map<string, Source>();
  #concurrency: number;
  #timer: Timer | undefined;
  #lookedUp = 0;
  #lookupFails = false;
  #closed = false;

  constructor(access: Access, options: ReadersOptions) {
    this.#access = access;
    this.#options = options;
    this.#concurrency = options.concurrency;
  }

  /** Why no nsqd delivers, if none does. */
  get problem(): Error | undefined {
    if (this.#open().length > 0) return undefined;
    const [{ server, problem, connection }] = [...this.#sources.values()] as [Source];
    return problem ?? nsqError(`deliver "${this.#options.topic}"`, connection?.ended, server);
  }

  /** Connects. Fails if nsqlookupd does not respond, or no nsqd does. */
  async start(): Promise<void> {
    await this.#lookUp();
    await Promise.all(this.#repair());
    const { problem } = this;
    if (problem !== undefined) throw problem;
    this.#maintain();
  }

  /** Changes how many messages may be unfinished at a time. */
  allow(concurrency: number = this.#concurrency): void {
    const open = this.#open();
    this.#concurrency = concurrency;
    const share = Math.ceil(concurrency / open.length);
    for (const connection of open) {
      connection.ready(share === 0 ? 0 : share + this.#options.aside(connection));
    }
  }

  /** Closes all connections. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#timer?.cancel();
    await Promise.all(this.#open().map((connection) => connection.close()));
  }

  #open(): Connection[] {
    return [...this.#sources.values()].flatMap(({ connection }) => isOpen(connection) ? [connection!] : []);
  }

  #maintain(): void {
    const { clock } = this.#access;
    const { topic, log } = this.#options;
    this.#timer = clock.after(REPAIR, () => {
      this.#maintain();
      this.#repair();
      if (clock.now() - this.#lookedUp < LOOKUP) return;
      this.#lookUp().then(() => this.#lookupFails = false, (error) => {
        if (!this.#lookupFails) log.warn("new nsqd are not found for now", { topic, error });
        this.#lookupFails = true;
      });
    });
  }

  async #lookUp(): Promise<void> {
    const { address: { servers }, clock } = this.#access;
    this.#lookedUp = clock.now();
    const all = [...servers, ...await this.#options.lookUp(this.#options.topic)];
    const named = new Map(all.map((server) => [hostAndPort(server), server]));
    for (const [name, server] of named) if (!this.#sources.has(name)) this.#sources.set(name, { server });
    for (const [name, { connection, opening }] of this.#sources) {
      if (!named.has(name) && !isOpen(connection) && opening === undefined) this.#sources.delete(name);
    }
  }

  #repair(): Promise<void>[] {
    return [...this.#sources.values()].filter(({ connection }) => !isOpen(connection))
      .map((source) => source.opening ??= this.#connect(source).finally(() => source.opening = undefined));
  }

  async #connect(source: Source): Promise<void> {
    const { topic, channel, log } = this.#options;
    if (source.connection !== undefined && source.problem === undefined && channel.endsWith("#ephemeral")) {
      log.warn("the connection to nsqd was lost, and with it the events of a subscription without a queue", {
        topic,
      });
    }
    try {
      source.connection = await Connection.open(source.server, this.#access, this.#options);
      source.problem = undefined;
      if (this.#closed) return await source.connection.close();
    } catch (error) {
      if (source.problem !== undefined) return;
      source.problem = error as Error;
      log.warn("the events of an nsqd are not received for now", { topic, channel, error });
    }
    this.allow();
  }
}

function isOpen(connection: Connection | undefined): boolean {
  return connection !== undefined && connection.ended === undefined;
}
