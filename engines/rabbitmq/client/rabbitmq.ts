/**
 * Connections to RabbitMQ, with the package `amqplib`.
 *
 * @module
 */

import { Semaphore } from "../../../runtime/base/util/semaphore.ts";
import type { Channel, ChannelModel, ConfirmChannel } from "amqplib";
import { type Address, parseAddress, type Server } from "../../../runtime/base/system/server_address.ts";
import { EngineError, type EngineFailure } from "../../../runtime/base/system/server_errors.ts";
import { coalesceWrites, type Socket } from "../../shared/node_streams.ts";
import { messageOf, MuonError, withReason } from "../../../runtime/base/model/errors.ts";
import { type Clock, rejectAfter, sleep } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { loadPackage, rethrow } from "../../../runtime/base/system/packages.ts";
import type { DialTlsOptions } from "../../../runtime/base/system/platform.ts";
import { StartError } from "../../../runtime/base/system/start_error.ts";

type AmqpLibrary = Pick<typeof import("amqplib"), "connect">;

/** How long to wait for a server that is starting, in ms. */
const STARTUP_TIMEOUT = 15_000;
/** How long a server may take to accept a connection, in ms. */
const CONNECT_TIMEOUT = 5_000;
/** How long a server may take to respond to a request, in ms. A queue that lacks a majority of its nodes never responds. */
const RESPONSE_TIMEOUT = 15_000;
/** How long a closing connection waits for an unresponsive server, in ms. */
const CLOSE_TIMEOUT = 1_000;
/** The delay before the next attempt to connect, in ms. */
export const RABBITMQ_RECONNECT_DELAY = 250;

/**
 * The maximum number of channels that are used for short requests at a time. Servers limit the channels of a connection
 * and of a user.
 */
const MAX_CONCURRENT_REQUESTS = 4;

/** The connection options of RabbitMQ's standard URIs: the heartbeat in seconds, and the connection timeout in ms. */
const CONNECTION_OPTIONS = { heartbeat: /^[1-9]\d{0,3}$/, connection_timeout: /^[1-9]\d{0,6}$/ };

/** AMQP's reply codes. */
export const AMQP_REPLY_CODES = { denied: 403, missing: 404, locked: 405, refused: 406 } as const;

/**
 * The kind of failure for each known error message of the server or TLS. Any other error means that the server is
 * unreachable.
 */
const FAILURE_PATTERNS: readonly (readonly [RegExp, EngineFailure])[] = [
  [/Handshake terminated by server: 403/, "login"],
  [/ACCESS.REFUSED/, "denied"],
  [/No channels left/, "refused"],
  [/PRECONDITION.FAILED|NOT.ALLOWED|Expected ConnectionOpenOk|certificate|\bSSL|altnames/i, "refused"],
];

/**
 * Clearer explanations for some of amqplib's error messages. amqplib drops the server's reason for refusing a virtual
 * host.
 */
const ERROR_EXPLANATIONS: readonly (readonly [RegExp, string])[] = [
  [/No channels left/, "the connection has as many channels as the server's channel_max allows"],
  [
    /Expected ConnectionOpenOk/,
    "it refuses a further connection: check max-connections of the virtual host and of the user",
  ],
];

/**
 * Parses a RabbitMQ address. The path of the address is the virtual host.
 *
 * @param options The additional options after `?` that the caller accepts, each with the pattern of its valid values.
 * @throws {TypeError} If the address is invalid.
 */
export function parseRabbitMqAddress(
  address = "127.0.0.1",
  options: Readonly<Record<string, RegExp>> = {},
): Address {
  return parseAddress(address, {
    engine: "RabbitMQ",
    usage: "host:port, or amqp://user:password@host:port/vhost, with amqps: for TLS",
    port: 5672,
    schemes: { amqp: { secure: false }, rabbitmq: { secure: false }, amqps: { secure: true, port: 5671 } },
    path: /./s,
    options: { ...options, ...CONNECTION_OPTIONS },
  });
}

/**
 * Returns how long a connection may be silent before it is closed, in ms. This is two heartbeats. RabbitMQ advises
 * against heartbeats below 5 s.
 */
export function heartbeatTimeoutOf({ options }: Address): number {
  return 2_000 * Number(options.get("heartbeat") ?? 5);
}

/** Options of {@link connectRabbitMq}. */
export interface RabbitMqOptions {
  /** The servers. Without a login, the user is `guest`. */
  readonly address: Address;
  /** The clock for timeouts. */
  readonly clock: Clock;
  /** Logs when the connection is lost, and when it is restored. */
  readonly log: Logger;
  /** Certificates for `amqps://`. @default {the system's authorities, no client certificate} */
  readonly tls?: DialTlsOptions | undefined;
  /**
   * The minimum time without traffic after which either side closes the connection, in ms.
   * @default {as the address says}
   */
  readonly heartbeatTimeout?: number | undefined;
}

/** Loads the package `amqplib`. */
export function loadAmqp(): Promise<AmqpLibrary> {
  return loadPackage<AmqpLibrary>("amqplib", {
    neededBy: "RabbitMQ",
    load: async () => {
      try {
        return await import("amqplib");
      } catch (error) {
        rethrow(error);
      }
    },
  });
}

/**
 * Connects to RabbitMQ.
 *
 * @throws {StartError} If the package is not installed, the server refuses the connection, or no server responds within
 *   15 seconds.
 */
export async function connectRabbitMq(options: RabbitMqOptions): Promise<RabbitMq> {
  const rabbit = new RabbitMq(await loadAmqp(), options);
  await rabbit.open();
  return rabbit;
}

/**
 * A connection to RabbitMQ. After a loss, it reconnects to any server of the address when it is next needed. Its
 * channels end when the connection is lost. amqplib's own recovery is not used, because it supports only one server.
 */
export class RabbitMq implements AsyncDisposable {
  /** The reason why the server accepts no messages at the moment, such as "low on memory". */
  blockedReason: string | undefined;
  readonly #library: AmqpLibrary;
  readonly #options: RabbitMqOptions;
  #currentConnection: Promise<ChannelModel> | undefined;
  /** Index of the server that is tried first. */
  #serverIndex = 0;
  /** The error with which the last connection has ended. */
  #closedBy: Error | undefined;
  /** An idle open channel, which the next request reuses. */
  #idleChannel: Channel | undefined;
  readonly #closedChannels = new WeakSet<Channel>();
  readonly #requests = new Semaphore(MAX_CONCURRENT_REQUESTS);
  #isLost = false;
  #isClosed = false;

  constructor(library: AmqpLibrary, options: RabbitMqOptions) {
    this.#library = library;
    this.#options = options;
  }

  /**
   * Opens the first connection.
   *
   * @throws {StartError} If the server refuses the connection, or no server responds within 15 seconds.
   */
  async open(): Promise<void> {
    const { address, clock } = this.#options;
    for (const deadline = clock.now() + STARTUP_TIMEOUT;; await sleep(clock, RABBITMQ_RECONNECT_DELAY)) {
      try {
        return void await this.connection();
      } catch (cause) {
        const failureKind = classifyAmqpError(cause);
        const isDown = failureKind === "unreachable";
        if (isDown && clock.now() < deadline && !this.#isClosed) continue;
        const reason = isDown
          ? `${
            messageOf(cause)
          }. Start a server, or say where it is, as in --broker_address or --transport_address`
          : failureKind === "login"
          ? "it refuses the user or the password. Write them into the address: amqp://user:password@host"
          : /ConnectionOpenOk/.test(messageOf(cause))
          ? `it has no virtual host "${
            address.path || "/"
          }", the user has no permissions there, or max-connections is reached`
          : `${messageOf(cause)}. Check the address and the certificates`;
        throw withReason(
          new StartError(`Cannot connect to RabbitMQ at ${address.text}: ${reason}`, { cause }),
          isDown ? "server_down" : undefined,
        );
      }
    }
  }

  /** Returns a second connection to the same servers. It opens at its first use. */
  createSecondConnection(): RabbitMq {
    return new RabbitMq(this.#library, this.#options);
  }

  /** Returns the open connection. If there is none, it tries to connect to each server once. */
  connection(): Promise<ChannelModel> {
    if (this.#isClosed) return Promise.reject(new Error("the connection was closed"));
    return this.#currentConnection ??= this.#openConnection().catch((error) => {
      this.#currentConnection = undefined;
      throw error;
    });
  }

  /** Opens a channel. An error from the server closes the channel, and rejects the request that caused the error. */
  channel(): Promise<Channel> {
    return this.#openChannel((amqpConnection) => amqpConnection.createChannel());
  }

  /** Opens a channel on which the server confirms messages. */
  confirmChannel(): Promise<ConfirmChannel> {
    return this.#openChannel((amqpConnection) => amqpConnection.createConfirmChannel());
  }

  /**
   * Runs `work` with exclusive use of a channel, and with a timeout of 15 seconds. If too many requests are running, it
   * first waits for one to finish.
   */
  use<T>(work: (channel: Channel) => Promise<T>): Promise<T> {
    return this.#requests.run(() => this.#request(work));
  }

  /** Runs a passive declaration and returns its result, or `undefined` if the queue or exchange does not exist. */
  find<T>(check: (channel: Channel) => Promise<T>): Promise<T | undefined> {
    return this.use(check).catch((error): undefined =>
      replyCodeOf(error) === AMQP_REPLY_CODES.missing ? undefined : rethrow(error)
    );
  }

  /** Rejects if a request takes longer than 15 seconds. */
  inTime<T>(request: Promise<T>): Promise<T> {
    return rejectAfter(
      this.#options.clock,
      RESPONSE_TIMEOUT,
      request,
      () => new Error("it does not respond"),
    );
  }

  /** Returns an error for a failed operation. `action` completes the message "cannot …". */
  error(action: string, cause: unknown, failure: EngineFailure = classifyAmqpError(cause)): MuonError {
    if (cause instanceof MuonError) return cause;
    const message = messageOf(cause);
    const reason = /with message "(.*)"$/s.exec(message)?.[1] ??
      ERROR_EXPLANATIONS.find(([pattern]) => pattern.test(message))?.[1] ?? message;
    const servers = this.#options.address.text;
    return new EngineError(failure, `cannot ${action}: ${reason}`, { engine: "RabbitMQ", servers, cause });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    const amqpConnection = await this.#currentConnection?.catch(ignore);
    if (amqpConnection === undefined) return;
    const timer = this.#options.clock.after(CLOSE_TIMEOUT, () => destroySocket(amqpConnection));
    await amqpConnection.close().catch(ignore);
    timer.cancel();
  }

  async #request<T>(work: (channel: Channel) => Promise<T>): Promise<T> {
    const idleChannel = this.#idleChannel;
    this.#idleChannel = undefined;
    const channel = idleChannel !== undefined && !this.#closedChannels.has(idleChannel)
      ? idleChannel
      : await this.channel();
    try {
      const result = await this.inTime(work(channel));
      if (this.#idleChannel === undefined) this.#idleChannel = channel;
      else await closeChannel(channel);
      return result;
    } catch (error) {
      void closeChannel(channel);
      throw error;
    }
  }

  async #openChannel<C extends Channel>(create: (amqpConnection: ChannelModel) => Promise<C>): Promise<C> {
    const amqpConnection = await this.connection();
    // Prefer the error that closed the connection. At a user's channel limit, the server closes the connection, and
    // gives its reason only there.
    const channel = await create(amqpConnection).catch((error) => rethrow(this.#closedBy ?? error));
    return channel.on("error", ignore).once("close", () => this.#closedChannels.add(channel));
  }

  async #openConnection(): Promise<ChannelModel> {
    const { address: { servers, text }, log } = this.#options;
    for (let attemptCount = 1;; attemptCount++) {
      try {
        const amqpConnection = await this.#dial(servers[this.#serverIndex % servers.length]!);
        if (this.#isLost) log.info("connected to RabbitMQ again", { servers: text });
        this.#isLost = false;
        this.#closedBy = undefined;
        return this.#watchConnection(amqpConnection);
      } catch (error) {
        this.#serverIndex++;
        if (attemptCount === servers.length || this.#isClosed) throw error;
      }
    }
  }

  #dial({ host, port, secure }: Server): Promise<ChannelModel> {
    const { address, tls, heartbeatTimeout = heartbeatTimeoutOf(address) } = this.#options;
    const { user, password, path, options } = address;
    return this.#library.connect({
      protocol: secure ? "amqps" : "amqp",
      hostname: host,
      port,
      ...(user !== "" && { username: user, password }),
      vhost: encodeURIComponent(path || "/"),
      // Each side closes the connection after it has missed two heartbeats.
      heartbeat: Math.ceil(heartbeatTimeout / 2_000),
    }, {
      ...(secure && { ca: tls?.ca, cert: tls?.cert, key: tls?.key }),
      noDelay: true,
      timeout: Number(options.get("connection_timeout") ?? CONNECT_TIMEOUT),
      clientProperties: { connection_name: "muon" },
    });
  }

  #watchConnection(amqpConnection: ChannelModel): ChannelModel {
    const { address: { text: servers }, log } = this.#options;
    coalesceWrites(socketOf(amqpConnection));
    return amqpConnection.on("error", ignore).on("blocked", (reason: string) => {
      this.blockedReason = reason;
      log.warn("RabbitMQ takes no messages for now", { servers, reason });
    }).on("unblocked", () => this.blockedReason = undefined).once("close", (error?: Error) => {
      this.#currentConnection = this.blockedReason = undefined;
      this.#closedBy = error;
      destroySocket(amqpConnection);
      if (this.#isClosed) return;
      this.#isLost = true;
      this.#serverIndex++;
      log.warn("the connection to RabbitMQ is lost, and is opened again", {
        servers,
        reason: error?.message,
      });
    });
  }
}

/** Returns the reply code with which the server has refused a request. */
export function replyCodeOf(error: unknown): unknown {
  return Object(error).code;
}

/** Closes a channel unless it is already closed. The server redelivers the channel's unacknowledged messages. */
export function closeChannel(channel: Channel): Promise<void> {
  return new Promise((resolve) => {
    // Also resolve on the `close` event, because amqplib's promise never settles if the connection ends first.
    channel.once("close", resolve).close().then(resolve, () => resolve());
  });
}

/** Classifies the error of a failed request as a kind of failure. */
export function classifyAmqpError(error: unknown): EngineFailure {
  return FAILURE_PATTERNS.find(([pattern]) => pattern.test(messageOf(error)))?.[1] ?? "unreachable";
}

function socketOf({ connection }: ChannelModel): Socket {
  return (connection as unknown as { readonly stream: Socket }).stream;
}

/**
 * Destroys a connection's socket. amqplib only half-closes the socket, which then stays open as long as the server is
 * unresponsive.
 */
function destroySocket(amqpConnection: ChannelModel): void {
  socketOf(amqpConnection).destroy(new Error("closed"));
}

function ignore(): undefined {}
