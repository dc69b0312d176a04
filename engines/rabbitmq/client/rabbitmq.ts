/**
 * Connections to RabbitMQ, with the package `amqplib`.
 *
 * @module
 */

import type { Channel, ChannelModel, ConfirmChannel } from "amqplib";
import { type Address, parseAddress, type Server } from "../../../runtime/engine_support/address.ts";
import { EngineError, type Failure } from "../../../runtime/engine_support/errors.ts";
import { type Socket, writeTogether } from "../../../runtime/engine_support/node_streams.ts";
import { messageOf, MuonError } from "../../../runtime/model/errors.ts";
import { type Clock, rejectAfter, sleep } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import { loadPackage, rethrow } from "../../../runtime/system/packages.ts";
import type { DialTlsOptions } from "../../../runtime/system/platform.ts";
import { StartError } from "../../../runtime/system/start_error.ts";

type Library = Pick<typeof import("amqplib"), "connect">;

/** How long to wait for a server that is starting, in ms. */
const START = 15_000;
/** How long a server may take to accept a connection, in ms. */
const CONNECT = 5_000;
/** How long a server may take to respond, in ms. A queue without a majority of its nodes never does. */
const RESPONSE = 15_000;
/** How long a connection that closes waits for a silent server, in ms. */
const GOODBYE = 1_000;
/** Pause before the next attempt to connect, in ms. */
export const RECONNECT = 250;

/** Most channels for short requests at a time. Servers limit the channels of a connection and of a user. */
const REQUESTS = 4;

/** The options of RabbitMQ's own URIs: the heartbeat in seconds, and the timeout in ms. */
const CONNECTION_OPTIONS = { heartbeat: /^[1-9]\d{0,3}$/, connection_timeout: /^[1-9]\d{0,6}$/ };

/** AMQP's reply codes. */
export const CODES = { denied: 403, missing: 404, locked: 405, refused: 406 } as const;

/** The messages of the server and of TLS. Any other failure means that it cannot be reached. */
const FAILURES: readonly (readonly [RegExp, Failure])[] = [
  [/Handshake terminated by server: 403/, "login"],
  [/ACCESS.REFUSED/, "denied"],
  [/No channels left/, "refused"],
  [/PRECONDITION.FAILED|NOT.ALLOWED|Expected ConnectionOpenOk|certificate|\bSSL|altnames/i, "refused"],
];

/** What amqplib's messages mean. It drops the server's reason for refusing a virtual host. */
const EXPLANATIONS: readonly (readonly [RegExp, string])[] = [
  [/No channels left/, "the connection has as many channels as the server's channel_max allows"],
  [
    /Expected ConnectionOpenOk/,
    "it refuses a further connection: check max-connections of the virtual host and of the user",
  ],
];

/**
 * Reads an address. Its path is the virtual host.
 *
 * @param options The options after `?` that the caller knows.
 * @throws {TypeError} If it is invalid.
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

/** Returns after how long a silence a connection ends, in ms: two heartbeats. RabbitMQ advises against those below 5 s. */
export function silenceOf({ options }: Address): number {
  return 2_000 * Number(options.get("heartbeat") ?? 5);
}

/** Options of {@link connectRabbitMq}. */
export interface RabbitMqOptions {
  /** The servers. Without a login, the user is `guest`. */
  readonly address: Address;
  /** Clock. */
  readonly clock: Clock;
  /** Logs when the connection is lost, and when it is back. */
  readonly log: Logger;
  /** Certificates for `amqps://`. @default {the system's authorities, no client certificate} */
  readonly tls?: DialTlsOptions | undefined;
  /** After how long a silence each side ends the connection, at the earliest, in ms. @default {as the address says} */
  readonly silence?: number | undefined;
}

/** Loads the package `amqplib`. */
export function loadAmqp(): Promise<Library> {
  return loadPackage<Library>("amqplib", {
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
 * @throws {StartError} If the package is not installed, the server refuses, or none responds within 15 seconds.
 */
export async function connectRabbitMq(options: RabbitMqOptions): Promise<RabbitMq> {
  const { address, clock } = options;
  const library = await loadAmqp();
  const rabbit = new RabbitMq(library, options);
  for (const deadline = clock.now() + START;; await sleep(clock, RECONNECT)) {
    try {
      await rabbit.connection();
      return rabbit;
    } catch (cause) {
      const failure = failureIn(cause);
      if (failure === "unreachable" && clock.now() < deadline) continue;
      const why = failure === "unreachable"
        ? `${
          messageOf(cause)
        }. Start a server, or say where it is, as in --broker_address or --transport_address`
        : failure === "login"
        ? "it refuses the user or the password. Write them into the address: amqp://user:password@host"
        : /ConnectionOpenOk/.test(messageOf(cause))
        ? `it has no virtual host "${
          address.path || "/"
        }", the user has no permissions there, or max-connections is reached`
        : `${messageOf(cause)}. Check the address and the certificates`;
      throw new StartError(`Cannot connect to RabbitMQ at ${address.text}: ${why}`, { cause });
    }
  }
}

/**
 * A connection that is opened again when it is next needed, to any server of the address. Channels end with it. amqplib's
 * own recovery is not used, as it knows only one server.
 */
export class RabbitMq implements AsyncDisposable {
  /** Why the server takes no messages now, such as "low on memory". */
  blocked: string | undefined;
  readonly #library: Library;
  readonly #options: RabbitMqOptions;
  #current: Promise<ChannelModel> | undefined;
  /** Index of the server that is tried first. */
  #next = 0;
  /** Why the last connection has ended. */
  #closedBy: Error | undefined;
  /** An open channel for the next request. */
  #spare: Channel | undefined;
  readonly #ended = new WeakSet<Channel>();
  #requests = 0;
  readonly #waiting: (() => void)[] = [];
  #lost = false;
  #closed = false;

  constructor(library: Library, options: RabbitMqOptions) {
    this.#library = library;
    this.#options = options;
  }

  /** Returns a second connection to the same servers. It opens at its first use. */
  another(): RabbitMq {
    return new RabbitMq(this.#library, this.#options);
  }

  /** Returns the connection. If there is none, it tries each server once. */
  connection(): Promise<ChannelModel> {
    if (this.#closed) return Promise.reject(new Error("the connection was closed"));
    return this.#current ??= this.#open().catch((error) => {
      this.#current = undefined;
      throw error;
    });
  }

  /** Opens a channel. An error of the server closes it, and rejects the request that caused it. */
  channel(): Promise<Channel> {
    return this.#openChannel((model) => model.createChannel());
  }

  /** Opens a channel on which the server confirms messages. */
  confirmChannel(): Promise<ConfirmChannel> {
    return this.#openChannel((model) => model.createConfirmChannel());
  }

  /** Does something on a channel that nobody else uses meanwhile, within 15 seconds. It may have to wait for its turn. */
  async use<T>(work: (channel: Channel) => Promise<T>): Promise<T> {
    if (this.#requests < REQUESTS) this.#requests++;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      return await this.#request(work);
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#requests--;
      else next();
    }
  }

  /** Returns what a passive declaration says, or `undefined` if there is no such queue or exchange. */
  find<T>(check: (channel: Channel) => Promise<T>): Promise<T | undefined> {
    return this.use(check).catch((error): undefined =>
      codeOf(error) === CODES.missing ? undefined : rethrow(error)
    );
  }

  /** Rejects if a request takes longer than 15 seconds. */
  inTime<T>(request: Promise<T>): Promise<T> {
    return rejectAfter(this.#options.clock, RESPONSE, request, () => new Error("it does not respond"));
  }

  /** Returns an error for a failed operation. `doing` completes "cannot …". */
  error(doing: string, cause: unknown, failure: Failure = failureIn(cause)): MuonError {
    if (cause instanceof MuonError) return cause;
    const message = messageOf(cause);
    const reason = /with message "(.*)"$/s.exec(message)?.[1] ??
      EXPLANATIONS.find(([pattern]) => pattern.test(message))?.[1] ?? message;
    const servers = this.#options.address.text;
    return new EngineError(failure, `cannot ${doing}: ${reason}`, { engine: "RabbitMQ", servers, cause });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true;
    const model = await this.#current?.catch(ignore);
    if (model === undefined) return;
    const timer = this.#options.clock.after(GOODBYE, () => destroy(model));
    await model.close().catch(ignore);
    timer.cancel();
  }

  async #request<T>(work: (channel: Channel) => Promise<T>): Promise<T> {
    const spare = this.#spare;
    this.#spare = undefined;
    const channel = spare !== undefined && !this.#ended.has(spare) ? spare : await this.channel();
    try {
      const result = await this.inTime(work(channel));
      if (this.#spare === undefined) this.#spare = channel;
      else await closeChannel(channel);
      return result;
    } catch (error) {
      void closeChannel(channel);
      throw error;
    }
  }

  async #openChannel<C extends Channel>(create: (model: ChannelModel) => Promise<C>): Promise<C> {
    const model = await this.connection();
    // At a user's limit of channels, the server closes the connection, and gives its reason only there.
    const channel = await create(model).catch((error) => rethrow(this.#closedBy ?? error));
    return channel.on("error", ignore).once("close", () => this.#ended.add(channel));
  }

  async #open(): Promise<ChannelModel> {
    const { address: { servers, text }, log } = this.#options;
    for (let tries = 1;; tries++) {
      try {
        const model = await this.#dial(servers[this.#next % servers.length]!);
        if (this.#lost) log.info("connected to RabbitMQ again", { servers: text });
        this.#lost = false;
        this.#closedBy = undefined;
        return this.#watch(model);
      } catch (error) {
        this.#next++;
        if (tries === servers.length || this.#closed) throw error;
      }
    }
  }

  #dial({ host, port, secure }: Server): Promise<ChannelModel> {
    const { address, tls, silence = silenceOf(address) } = this.#options;
    const { user, password, path, options } = address;
    return this.#library.connect({
      protocol: secure ? "amqps" : "amqp",
      hostname: host,
      port,
      ...(user !== "" && { username: user, password }),
      vhost: encodeURIComponent(path || "/"),
      // Each side gives up after two heartbeats that it has missed.
      heartbeat: Math.ceil(silence / 2_000),
    }, {
      ...(secure && { ca: tls?.ca, cert: tls?.cert, key: tls?.key }),
      noDelay: true,
      timeout: Number(options.get("connection_timeout") ?? CONNECT),
      clientProperties: { connection_name: "muon" },
    });
  }

  #watch(model: ChannelModel): ChannelModel {
    const { address: { text: servers }, log } = this.#options;
    writeTogether(socketOf(model));
    return model.on("error", ignore).on("blocked", (reason: string) => {
      this.blocked = reason;
      log.warn("RabbitMQ takes no messages for now", { servers, reason });
    }).on("unblocked", () => this.blocked = undefined).once("close", (error?: Error) => {
      this.#current = this.blocked = undefined;
      this.#closedBy = error;
      destroy(model);
      if (this.#closed) return;
      this.#lost = true;
      this.#next++;
      log.warn("the connection to RabbitMQ is lost, and is opened again", {
        servers,
        reason: error?.message,
      });
    });
  }
}

/** Returns the reply code with which the server has refused a request. */
export function codeOf(error: unknown): unknown {
  return Object(error).code;
}

/** Closes a channel, unless it is closed. The server delivers again what was not acknowledged. */
export function closeChannel(channel: Channel): Promise<void> {
  return new Promise((resolve) => {
    // amqplib's promise stays open if the connection ends first.
    channel.once("close", resolve).close().then(resolve, () => resolve());
  });
}

/** Returns why a request has failed. */
export function failureIn(error: unknown): Failure {
  return FAILURES.find(([pattern]) => pattern.test(messageOf(error)))?.[1] ?? "unreachable";
}

function socketOf({ connection }: ChannelModel): Socket {
  return (connection as unknown as { readonly stream: Socket }).stream;
}

/** amqplib only half-closes its socket, which then stays open as long as the server is silent. */
function destroy(model: ChannelModel): void {
  socketOf(model).destroy(new Error("closed"));
}

function ignore(): undefined {}
