/**
 * The connections of one subscription: one to each nsqd that has its topic.
 *
 * @module
 */

import { hostAndPort, type Server } from "../../../runtime/base/system/server_address.ts";
import type { Timer } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { NsqConnection, type NsqConnectOptions, nsqError, type NsqSubscribeOptions } from "./connection.ts";

/** How often lost connections are reopened, in ms. */
const RECONNECT_INTERVAL = 500;
/** How often nsqlookupd is queried for the topic's servers, in ms. */
const LOOKUP_INTERVAL = 5_000;

/** Options of {@link NsqReaders}. */
export interface NsqReadersOptions extends NsqSubscribeOptions {
  /**
   * The maximum number of unfinished messages at a time. It is divided among the nsqd servers, and each server may
   * deliver at least one message.
   */
  readonly concurrency: number;
  /** Returns the nsqd servers that have a topic, in addition to the servers in the address. */
  readonly lookUp: (topic: string) => Promise<readonly Server[]>;
  /** Returns how many unfinished messages of a connection do not count toward `concurrency`. */
  readonly countSetAsideMessages: (connection: NsqConnection) => number;
  /** Logs when the connection to a server is lost. */
  readonly log: Logger;
}

/** One nsqd server, with the state of the connection to it. */
interface NsqdState {
  readonly server: Server;
  connection?: NsqConnection;
  opening?: Promise<void> | undefined;
  problem?: Error | undefined;
}

/** Maintains a subscription's connections to all nsqd servers that have its topic. */
export class NsqReaders {
  readonly #connectOptions: NsqConnectOptions;
  readonly #options: NsqReadersOptions;
  /** The nsqd servers of the topic, by `host:port`. */
  readonly #nsqdStates = new Map<string, NsqdState>();
  #concurrency: number;
  #timer: Timer | undefined;
  #lastLookupAt = 0;
  #isLookupFailing = false;
  #isClosed = false;

  constructor(connectOptions: NsqConnectOptions, options: NsqReadersOptions) {
    this.#connectOptions = connectOptions;
    this.#options = options;
    this.#concurrency = options.concurrency;
  }

  /** The error that explains why no nsqd is connected, or `undefined` if at least one is connected. */
  get problem(): Error | undefined {
    if (this.#openConnections().length > 0) return undefined;
    const [{ server, problem, connection }] = [...this.#nsqdStates.values()] as [NsqdState];
    return problem ?? nsqError(`deliver "${this.#options.topic}"`, connection?.ended, server);
  }

  /** Opens the connections. Rejects if nsqlookupd does not respond, or if no nsqd does. */
  async start(): Promise<void> {
    await this.#lookUp();
    await Promise.all(this.#reopenLostConnections());
    const { problem } = this;
    if (problem !== undefined) throw problem;
    this.#scheduleMaintenance();
  }

  /** Changes how many messages may be unfinished at a time. */
  setConcurrency(concurrency: number = this.#concurrency): void {
    const connections = this.#openConnections();
    this.#concurrency = concurrency;
    const perConnection = Math.ceil(concurrency / connections.length);
    for (const connection of connections) {
      connection.ready(
        perConnection === 0 ? 0 : perConnection + this.#options.countSetAsideMessages(connection),
      );
    }
  }

  /** Closes all connections. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    await Promise.all(this.#openConnections().map((connection) => connection.close()));
  }

  #openConnections(): NsqConnection[] {
    return [...this.#nsqdStates.values()].flatMap(({ connection }) =>
      isOpen(connection) ? [connection!] : []
    );
  }

  #scheduleMaintenance(): void {
    const { clock } = this.#connectOptions;
    const { topic, log } = this.#options;
    this.#timer = clock.after(RECONNECT_INTERVAL, () => {
      this.#scheduleMaintenance();
      this.#reopenLostConnections();
      if (clock.now() - this.#lastLookupAt < LOOKUP_INTERVAL) return;
      this.#lookUp().then(() => this.#isLookupFailing = false, (error) => {
        if (!this.#isLookupFailing) log.warn("new nsqd are not found for now", { topic, error });
        this.#isLookupFailing = true;
      });
    });
  }

  async #lookUp(): Promise<void> {
    const { address: { servers }, clock } = this.#connectOptions;
    this.#lastLookupAt = clock.now();
    const allServers = [...servers, ...await this.#options.lookUp(this.#options.topic)];
    const serversByAddress = new Map(allServers.map((server) => [hostAndPort(server), server]));
    for (const [name, server] of serversByAddress) {
      if (!this.#nsqdStates.has(name)) this.#nsqdStates.set(name, { server });
    }
    for (const [name, { connection, opening }] of this.#nsqdStates) {
      if (!serversByAddress.has(name) && !isOpen(connection) && opening === undefined) {
        this.#nsqdStates.delete(name);
      }
    }
  }

  #reopenLostConnections(): Promise<void>[] {
    return [...this.#nsqdStates.values()].filter(({ connection }) => !isOpen(connection))
      .map((nsqd) => nsqd.opening ??= this.#connect(nsqd).finally(() => nsqd.opening = undefined));
  }

  async #connect(nsqd: NsqdState): Promise<void> {
    const { topic, channel, log } = this.#options;
    if (nsqd.connection !== undefined && nsqd.problem === undefined && channel.endsWith("#ephemeral")) {
      log.warn("the connection to nsqd was lost, and with it the events of a subscription without a queue", {
        topic,
      });
    }
    try {
      nsqd.connection = await NsqConnection.open(nsqd.server, this.#connectOptions, this.#options);
      nsqd.problem = undefined;
      if (this.#isClosed) return await nsqd.connection.close();
    } catch (error) {
      if (nsqd.problem !== undefined) return;
      nsqd.problem = error as Error;
      log.warn("the events of an nsqd are not received for now", { topic, channel, error });
    }
    this.setConcurrency();
  }
}

function isOpen(connection: NsqConnection | undefined): boolean {
  return connection !== undefined && connection.ended === undefined;
}
