/**
 * Connections to one nsqd, with the package `nsqjs`. The package's `Reader` and `Writer` are not used, because they do
 * not detect an unresponsive server, and they decide on retries and backoff themselves.
 *
 * @module
 */

import { type Address, hostAndPort, type Server } from "../../../runtime/base/system/server_address.ts";
import { EngineError, type EngineFailure } from "../../../runtime/base/system/server_errors.ts";
import { bufferOf, coalesceWrites, type Socket } from "../../shared/node_streams.ts";
import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import type { Clock, Timer } from "../../../runtime/base/system/clock.ts";
import { loadPackage, rethrow } from "../../../runtime/base/system/packages.ts";
import type { DialTlsOptions } from "../../../runtime/base/system/platform.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";

/** How long nsqd may take to accept a connection, in ms. */
const CONNECT_TIMEOUT = 5_000;
/** The interval of nsqd's heartbeats, in ms. nsqd closes a connection that has not responded to two heartbeats. */
const HEARTBEAT_INTERVAL = 10_000;
/** How long a closing connection waits for an unresponsive server, in ms. */
const CLOSE_TIMEOUT = 1_000;
/**
 * How long nsqd may buffer messages in order to send them together, in ms. This is the minimum that nsqd allows by
 * default.
 */
const OUTPUT_BUFFER_TIMEOUT = 25;

/** The kind of failure for each known error message of nsqd or TLS. Any other error means that nsqd is unreachable. */
const FAILURE_PATTERNS: readonly (readonly [RegExp, EngineFailure])[] = [
  [/E_AUTH_(FIRST|FAILED)|No authorizations found/, "login"],
  [/E_UNAUTHORIZED/, "denied"],
  [/E_(INVALID|BAD_|AUTH_DISABLED)|certificate|altnames|\bSSL|\bTLS/i, "refused"],
];

/** A message that nsqd has delivered. */
export interface NsqMessage {
  /** The message's id at the nsqd that has delivered it. */
  readonly id: string;
  /** When nsqd received the message, in ns since the epoch. */
  readonly timestamp: bigint;
  /** Number of this delivery. */
  readonly attempts: number;
  /** The message's body. */
  readonly body: Uint8Array;
  /** Acknowledges the message, which removes it from the channel. */
  finish(): void;
  /** Asks nsqd to redeliver the message after `delay` ms. */
  requeue(delay: number, backoff: false): void;
  /** Extends the message's reservation. */
  touch(): void;
}

/** The members of the package's connection classes that muon uses. The package has no types for them. */
interface NsqjsConnection {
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
  on(event: "ready" | "closed" | "connected", listener: () => void): NsqjsConnection;
  on(event: "error", listener: (error: Error) => void): NsqjsConnection;
  on(event: "message", listener: (message: NsqMessage) => void): NsqjsConnection;
}

interface NsqLibrary {
  readonly NSQDConnection: new (
    ...args: [host: string, port: number, topic: string, channel: string, options: object]
  ) => NsqjsConnection;
  readonly WriterNSQDConnection: new (host: string, port: number, options: object) => NsqjsConnection;
}

/** The dependencies and settings that are needed to connect to the NSQ servers. */
export interface NsqConnectOptions {
  /** The loaded package `nsqjs`. */
  readonly library: NsqLibrary;
  /** The parsed address. Its password is the secret for the `AUTH` command. */
  readonly address: Address;
  /** Returns at least one nsqd to publish to: the servers in the address, or else the servers that nsqlookupd knows. */
  readonly destinations: () => Promise<readonly Server[]>;
  /** The TLS certificates, or `undefined` if TLS is not required. */
  readonly tls: DialTlsOptions | undefined;
  /** The clock for timeouts. */
  readonly clock: Clock;
}

/** The subscription of a connection that receives messages. */
export interface NsqSubscribeOptions {
  /** The topic's name in NSQ. */
  readonly topic: string;
  /** The name of the NSQ channel, which is NSQ's term for a queue. */
  readonly channel: string;
  /** How long a message stays reserved, in ms. */
  readonly lease: number;
  /** Called with each message. */
  readonly receive: (message: NsqMessage, from: NsqConnection) => void;
}

/** Loads the package `nsqjs`. */
export async function loadNsq(): Promise<NsqLibrary> {
  const loadedPackage = await loadPackage<NsqLibrary & { readonly default?: NsqLibrary }>("nsqjs", {
    neededBy: "NSQ",
    load: async () => {
      // The main entry also loads `node-fetch`, which prints a deprecation warning in a binary. Hide the import
      // from webpack, because Next.js warns of a missing optional package unless its main entry is imported.
      try {
        // @ts-ignore -- only the main entry has types
        return await import(/* webpackIgnore: true */ "nsqjs/lib/nsqdconnection.js");
      } catch (error) {
        rethrow(error);
      }
    },
  });
  return loadedPackage.default ?? loadedPackage;
}

/** A connection to one nsqd. It does not reconnect after it has ended. */
export class NsqConnection {
  /** The reason why the connection has ended, or `undefined` while it is open. */
  ended: Error | undefined;
  readonly #client: NsqjsConnection;
  readonly #clock: Clock;
  readonly #closeCompletion = Promise.withResolvers<void>();
  #timer: Timer | undefined;

  private constructor(client: NsqjsConnection, clock: Clock) {
    this.#client = client;
    this.#clock = clock;
  }

  /**
   * Opens a connection for publishing or, with `subscribe`, for receiving. Messages arrive only after a call of
   * {@link NsqConnection.ready}.
   */
  static async open(
    { host, port }: Server,
    access: NsqConnectOptions,
    subscribe?: NsqSubscribeOptions,
  ): Promise<NsqConnection> {
    const { library, address: { user, password }, tls, clock } = access;
    const options = {
      heartbeatInterval: HEARTBEAT_INTERVAL / 1_000,
      outputBufferTimeout: OUTPUT_BUFFER_TIMEOUT,
      authSecret: password || user || null,
      messageTimeout: subscribe === undefined ? null : Math.ceil(subscribe.lease),
      ...(tls &&
        { tls: true, ca: pemToBuffer(tls.ca), cert: pemToBuffer(tls.cert), key: pemToBuffer(tls.key) }),
    };
    const client = subscribe === undefined
      ? new library.WriterNSQDConnection(host, port, options)
      : new library.NSQDConnection(host, port, subscribe.topic, subscribe.channel, options);
    const connection = new NsqConnection(client, clock);
    const readiness = Promise.withResolvers<void>();
    client.on("ready", readiness.resolve)
      // Set the host explicitly. Otherwise TLS would check the certificate of an IP address against "localhost".
      .on("connected", () => client.conn!._host = host)
      .on("message", (message) => subscribe?.receive(message, connection))
      .on("error", (error) => {
        // Do not end the connection for these errors. They only mean that a message's reservation had expired, and nsqd
        // keeps the connection open.
        if (!/^E_(FIN|REQ|TOUCH)_FAILED/.test(error.message)) connection.ended ??= error;
      })
      .on("closed", () => connection.#onClosed());
    if (tls !== undefined) requireTls(client, (error) => connection.abort(error));
    connection.#timer = clock.after(
      CONNECT_TIMEOUT,
      () => connection.abort(new Error("it does not respond")),
    );
    client.connect();
    await Promise.race([readiness.promise, connection.#closeCompletion.promise]);
    connection.#timer.cancel();
    if (connection.ended !== undefined) throw nsqError("connect", connection.ended, { host, port });
    coalesceWrites(client.conn!);
    connection.#watchForSilence();
    return connection;
  }

  /** Sets how many messages may be unfinished at a time. */
  ready(count: number): void {
    if (this.ended === undefined) this.#client.setRdy(count);
  }

  /** Publishes a message, and resolves when nsqd has confirmed it. */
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

  /** Ends the connection immediately. */
  abort(reason: Error): void {
    this.ended ??= reason;
    this.#client.close();
  }

  /** Closes the connection gracefully, after nsqd has read everything that was sent. */
  async close(): Promise<void> {
    if (this.ended !== undefined) return;
    this.ended = new Error("the connection was closed");
    this.#timer?.cancel();
    // Close in a later tick, because the package sends the acknowledgement of a message only in the next tick.
    this.#timer = this.#clock.after(0, () => {
      this.#client.conn!.end();
      this.#timer = this.#clock.after(CLOSE_TIMEOUT, () => this.#client.close());
    });
    await this.#closeCompletion.promise;
  }

  #watchForSilence(previousReceivedAt: number | null = null): void {
    this.#timer = this.#clock.after(1.5 * HEARTBEAT_INTERVAL, () => {
      const { lastReceivedTimestamp: lastReceivedAt } = this.#client;
      if (lastReceivedAt === previousReceivedAt) this.abort(new Error("it does not respond"));
      else this.#watchForSilence(lastReceivedAt);
    }, { background: true });
  }

  #onClosed(): void {
    this.ended ??= new Error("the connection is lost");
    this.#timer?.cancel();
    this.#client.clearIdentifyTimeout();
    this.#closeCompletion.resolve();
  }
}

/**
 * Makes the connection fail if nsqd offers no TLS. The package would continue without TLS if nsqd has no certificate,
 * and would send the secret unencrypted.
 */
function requireTls(client: NsqjsConnection, refuse: (error: Error) => void): void {
  const originalClearTimeout = client.clearIdentifyTimeout.bind(client);
  // Hook into this method, because the package calls it after nsqd's response to IDENTIFY and before it sends its next
  // command.
  client.clearIdentifyTimeout = () => {
    client.clearIdentifyTimeout = originalClearTimeout;
    originalClearTimeout();
    const response = client.statemachine.identifyResponse;
    if (response !== null && !response.tls_v1) {
      refuse(new Error("it offers no TLS: start it with --tls-cert"));
    }
  };
}

function pemToBuffer(text: string | undefined): Uint8Array | null {
  return text === undefined ? null : bufferOf(utf8(text));
}

/** Classifies the error of a failed request as a kind of failure. */
export function classifyNsqError(error: unknown): EngineFailure {
  return FAILURE_PATTERNS.find(([pattern]) => pattern.test(messageOf(error)))?.[1] ?? "unreachable";
}

/** Returns an error for a failed operation. `action` completes the message "cannot …". */
export function nsqError(action: string, cause: unknown, server: Pick<Server, "host" | "port">): MuonError {
  if (cause instanceof MuonError) return cause;
  const options = { engine: "NSQ", servers: hostAndPort(server), cause };
  return new EngineError(classifyNsqError(cause), `cannot ${action}: ${messageOf(cause)}`, options);
}
