/**
 * Connections to one nsqd, with the package `nsqjs`. Its `Reader` and `Writer` are not used: they notice no silent
 * server, and decide on retries and pauses themselves.
 *
 * @module
 */

import { type Address, hostAndPort, type Server } from "../../../runtime/engine_support/address.ts";
import { EngineError, type Failure } from "../../../runtime/engine_support/errors.ts";
import { bufferOf, type Socket, writeTogether } from "../../../runtime/engine_support/node_streams.ts";
import { messageOf, MuonError } from "../../../runtime/model/errors.ts";
import type { Clock, Timer } from "../../../runtime/system/clock.ts";
import { loadPackage, rethrow } from "../../../runtime/system/packages.ts";
import type { DialTlsOptions } from "../../../runtime/system/platform.ts";
import { utf8 } from "../../../runtime/util/bytes.ts";

/** How long nsqd may take to accept a connection, in ms. */
const CONNECT = 5_000;
/** Interval of nsqd's heartbeats, in ms. It ends a connection that has not answered two. */
const HEARTBEAT = 10_000;
/** How long a connection that closes waits for a silent server, in ms. */
const GOODBYE = 1_000;
/** How long nsqd may keep messages back to send them together, in ms. This is the least that it allows by default. */
const FLUSH = 25;

/** nsqd's messages, and those of TLS. Any other failure means that it cannot be reached. */
const FAILURES: readonly (readonly [RegExp, Failure])[] = [
  [/E_AUTH_(FIRST|FAILED)|No authorizations found/, "login"],
  [/E_UNAUTHORIZED/, "denied"],
  [/E_(INVALID|BAD_|AUTH_DISABLED)|certificate|altnames|\bSSL|\bTLS/i, "refused"],
];

/** A message that nsqd has delivered. */
export interface NsqMessage {
  /** Its id at that nsqd. */
  readonly id: string;
  /** When nsqd received it, in ns since the epoch. */
  readonly timestamp: bigint;
  /** Number of this delivery. */
  readonly attempts: number;
  /** Its bytes. */
  readonly body: Uint8Array;
  /** Removes it from the channel. */
  finish(): void;
  /** Has it delivered again after `delay` ms. */
  requeue(delay: number, backoff: false): void;
  /** Extends its reservation. */
  touch(): void;
}

/** What muon uses of the package's connections, for which it has no types. */
interface Client {
  readonly conn: Socket & { _host?: string } | null;
  readonly lastReceivedTimestamp: number | null;
  readonly statemachine: { readonly identifyResponse: { readonly tls_v1?: boolean } | null };
  connect(): void;
  close(): void;
  clearIdentifyTimeout(): void;
  setRdy(count: number): void;
  produceMessages(
    topic: string,
    bodies: Uint8Array[],
    delay: undefined,
    done: (error: Error | null) => void,
  ): void;
  on(event: "ready" | "closed" | "connected", listener: () => void): Client;
  on(event: "error", listener: (error: Error) => void): Client;
  on(event: "message", listener: (message: NsqMessage) => void): Client;
}

interface Library {
  readonly NSQDConnection: new (
    ...args: [host: string, port: number, topic: string, channel: string, options: object]
  ) => Client;
  readonly WriterNSQDConnection: new (host: string, port: number, options: object) => Client;
}

/** How to reach the servers. */
export interface Access {
  /** The package. */
  readonly library: Library;
  /** Its password is the secret for `AUTH`. */
  readonly address: Address;
  /** Returns the nsqd to publish to, at least one: those of the address, or else those that nsqlookupd knows. */
  readonly destinations: () => Promise<readonly Server[]>;
  /** Certificates, if TLS is demanded. */
  readonly tls: DialTlsOptions | undefined;
  /** Clock. */
  readonly clock: Clock;
}

/** What a connection receives. */
export interface Subscribe {
  /** NSQ's name of the topic. */
  readonly topic: string;
  /** NSQ's name of the queue. */
  readonly channel: string;
  /** How long a message stays reserved, in ms. */
  readonly lease: number;
  /** Called with each message. */
  readonly receive: (message: NsqMessage, from: Connection) => void;
}

/** Loads the package. */
export async function loadNsq(): Promise<Library> {
  const module = await loadPackage<Library & { readonly default?: Library }>("nsqjs", {
    neededBy: "NSQ",
    load: async () => {
      try {
        return await import("nsqjs");
      } catch (error) {
        rethrow(error);
      }
    },
  });
  return module.default ?? module;
}

/** A connection. It is not opened again. */
export class Connection {
  /** Why it has ended. */
  ended: Error | undefined;
  readonly #client: Client;
  readonly #clock: Clock;
  readonly #closed = Promise.withResolvers<void>();
  #timer: Timer | undefined;

  private constructor(client: Client, clock: Clock) {
    this.#client = client;
    this.#clock = clock;
  }

  /** Connects to publish, or to receive. Messages come only after {@link Connection.ready}. */
  static async open({ host, port }: Server, access: Access, subscribe?: Subscribe): Promise<Connection> {
    const { library, address: { user, password }, tls, clock } = access;
    const options = {
      heartbeatInterval: HEARTBEAT / 1_000,
      outputBufferTimeout: FLUSH,
      authSecret: password || user || null,
      messageTimeout: subscribe === undefined ? null : Math.ceil(subscribe.lease),
      ...(tls && { tls: true, ca: pem(tls.ca), cert: pem(tls.cert), key: pem(tls.key) }),
    };
    const client = subscribe === undefined
      ? new library.WriterNSQDConnection(host, port, options)
      : new library.NSQDConnection(host, port, subscribe.topic, subscribe.channel, options);
    const connection = new Connection(client, clock);
    const ready = Promise.withResolvers<void>();
    client.on("ready", ready.resolve)
      // Without this, TLS would check the certificate of an IP address against "localhost".
      .on("connected", () => client.conn!._host = host)
      .on("message", (message) => subscribe?.receive(message, connection))
      .on("error", (error) => {
        // nsqd goes on after these: the reservation of a message had ended.
        if (!/^E_(FIN|REQ|TOUCH)_FAILED/.test(error.message)) connection.ended ??= error;
      })
      .on("closed", () => connection.#end());
    if (tls !== undefined) demandTls(client, (error) => connection.abort(error));
    connection.#timer = clock.after(CONNECT, () => connection.abort(new Error("it does not respond")));
    client.connect();
    await Promise.race([ready.promise, connection.#closed.promise]);
    connection.#timer.cancel();
    if (connection.ended !== undefined) throw nsqError("connect", connection.ended, { host, port });
    writeTogether(client.conn!);
    connection.#watch();
    return connection;
  }

  /** Sets how many messages may be unfinished at a time. */
  ready(count: number): void {
    if (this.ended === undefined) this.#client.setRdy(count);
  }

  /** Resolves when nsqd has a message. */
  publish(topic: string, body: Uint8Array): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.ended !== undefined) throw new Error("the connection is lost");
      this.#client.produceMessages(
        topic,
        [bufferOf(body)],
        undefined,
        (error) => error ? reject(error) : resolve(),
      );
    });
  }

  /** Ends the connection at once. */
  abort(why: Error): void {
    this.ended ??= why;
    this.#client.close();
  }

  /** Ends the connection when nsqd has read all that was sent. */
  async close(): Promise<void> {
    if (this.ended !== undefined) return;
    this.ended = new Error("the connection was closed");
    this.#timer?.cancel();
    // The package sends the result of a message in the next tick.
    this.#timer = this.#clock.after(0, () => {
      this.#client.conn!.end();
      this.#timer = this.#clock.after(GOODBYE, () => this.#client.close());
    });
    await this.#closed.promise;
  }

  #watch(heard: number | null = null): void {
    this.#timer = this.#clock.after(1.5 * HEARTBEAT, () => {
      const { lastReceivedTimestamp: last } = this.#client;
      if (last === heard) this.abort(new Error("it does not respond"));
      else this.#watch(last);
    }, { background: true });
  }

  #end(): void {
    this.ended ??= new Error("the connection is lost");
    this.#timer?.cancel();
    this.#client.clearIdentifyTimeout();
    this.#closed.resolve();
  }
}

/** The package goes on without TLS if nsqd has no certificate, and would send the secret in the clear. */
function demandTls(client: Client, refuse: (error: Error) => void): void {
  const clear = client.clearIdentifyTimeout.bind(client);
  // It calls this between nsqd's response to IDENTIFY and its own next command.
  client.clearIdentifyTimeout = () => {
    client.clearIdentifyTimeout = clear;
    clear();
    const response = client.statemachine.identifyResponse;
    if (response !== null && !response.tls_v1) {
      refuse(new Error("it offers no TLS: start it with --tls-cert"));
    }
  };
}

function pem(text: string | undefined): Uint8Array | null {
  return text === undefined ? null : bufferOf(utf8(text));
}

/** Returns why a request has failed. */
export function failureIn(error: unknown): Failure {
  return FAILURES.find(([pattern]) => pattern.test(messageOf(error)))?.[1] ?? "unreachable";
}

/** Returns an error for a failed operation. `doing` completes "cannot …". */
export function nsqError(doing: string, cause: unknown, server: Pick<Server, "host" | "port">): MuonError {
  if (cause instanceof MuonError) return cause;
  const options = { engine: "NSQ", servers: hostAndPort(server), cause };
  return new EngineError(failureIn(cause), `cannot ${doing}: ${messageOf(cause)}`, options);
}
