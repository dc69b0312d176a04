/**
 * Connections to Redis, with the package `ioredis`.
 *
 * @module
 */

import type { Redis, RedisOptions } from "ioredis";
import { messageOf, MuonError } from "../model/errors.ts";
import { type Clock, sleep } from "../system/clock.ts";
import type { Logger } from "../system/log.ts";
import type { DialTlsOptions } from "../system/platform.ts";
import { loadPackage, PackageError, rethrow } from "../system/packages.ts";
import { type Address, type AddressForm, BOOLEAN, parseAddress, TEXT } from "./address.ts";
import { EngineError, type Failure } from "./errors.ts";

/** How long a command waits for a connection, if it does not say, in ms. */
const PATIENCE = 5_000;
/** Pause before the next attempt to connect, in ms. */
const RETRY = 100;
/** How long the server may take to respond, in ms, before the connection counts as lost. */
const SILENCE = 10_000;

const FORM: AddressForm = {
  engine: "Redis",
  usage: "host:port, or redis://user:password@host:port/database, with rediss: for TLS",
  port: 6379,
  schemes: { redis: { secure: false }, rediss: { secure: true } },
  path: /^\d+$/,
  options: { db: /^\d+$/, family: /^[046]$/, username: TEXT, password: TEXT, tls: BOOLEAN },
};

/** A script that runs on the server, and how many of its arguments are keys. */
export interface RedisScript {
  /** Its text. */
  readonly lua: string;
  /** Number of keys, which come first among the arguments. */
  readonly numberOfKeys: number;
}

/** Options of {@link RedisLink}. */
export interface RedisLinkOptions {
  /**
   * The server: `host:port`, or `redis://user:password@host:port/database`; `rediss://` for TLS.
   *
   * @default {"127.0.0.1:6379"}
   */
  readonly address?: string | undefined;
  /** Certificates for `rediss://`. @default {the system's authorities, no client certificate} */
  readonly tls?: DialTlsOptions | undefined;
  /** Scripts by name. */
  readonly scripts?: Readonly<Record<string, RedisScript>>;
  /** Checks the server after each connection. If it throws, the command that needed the connection fails. */
  readonly check?: (client: Redis) => Promise<void>;
  /** Whether the commands of one turn of the event loop are sent together. Not for commands that wait. @default {false} */
  readonly batch?: boolean;
  /** Clock. */
  readonly clock: Clock;
  /** Logs when the connection is lost, and when it is back. */
  readonly log: Logger;
}

interface Channel {
  readonly listeners: Set<() => void>;
  /** Rejects if the server refuses the subscription. */
  readonly subscribed: Promise<unknown>;
}

/** What muon uses of the package. */
interface Library {
  readonly Redis: new (options: RedisOptions) => Redis;
}

/**
 * One connection to a Redis server. It is opened when it is first needed, and opened again after it was lost.
 *
 * @example
 * ```ts
 * await using link = await RedisLink.load({ address: "redis://10.0.0.2:6379", clock, log });
 * await link.run((redis) => redis.get("greeting"));
 * ```
 */
export class RedisLink implements AsyncDisposable {
  /** `host:port` of the server, for messages. */
  readonly server: string;
  /** Number of connections so far. If it has changed, responses may have been lost. */
  connections = 0;
  readonly #library: Library;
  readonly #options: RedisLinkOptions;
  readonly #settings: RedisOptions;
  readonly #channels = new Map<string, Channel>();
  #client: Redis | undefined;
  #opening: Promise<Redis> | undefined;
  #running = 0;
  #lost = false;
  #closed = false;

  private constructor(library: Library, options: RedisLinkOptions) {
    const address = parseAddress(options.address ?? "127.0.0.1:6379", FORM);
    this.server = address.text;
    this.#library = library;
    this.#options = options;
    this.#settings = {
      ...settingsOf(address, options.tls),
      scripts: { ...options.scripts },
      connectionName: "muon",
      disableClientInfo: true,
      connectTimeout: PATIENCE,
      socketTimeout: SILENCE,
      lazyConnect: true,
      enableAutoPipelining: options.batch ?? false,
      // This class opens the next connection.
      retryStrategy: null,
      // With RESP3, notifications and commands share a connection.
      protocol: 3,
    };
  }

  /**
   * Loads the package.
   *
   * @throws {StartError} If the package `ioredis` is not installed.
   * @throws {TypeError} If the address is invalid.
   */
  static async load(options: RedisLinkOptions): Promise<RedisLink> {
    const library = await loadPackage<Library>("ioredis", {
      neededBy: "Redis",
      load: () => import("ioredis").catch(rethrow),
    });
    // npm accepts version 5, so that a project that uses it for other things can install muon.
    if (new library.Redis({ lazyConnect: true }).options.protocol === undefined) {
      throw new PackageError(
        "Redis needs ioredis 6 or later, for RESP3. Run: npm install ioredis@6. To keep your version, install ioredis6@npm:ioredis@6 " +
          "and pass it in the option packages: { ioredis }",
      );
    }
    return new RedisLink(library, options);
  }

  /**
   * Runs commands. If there is no connection, waits for one. If the connection is lost meanwhile, runs them again, so that
   * the server may see them twice.
   *
   * @param work Must not keep the client.
   * @param options `patience`: how long to wait, in ms. `signal`: ends the wait. @default {patience: 5000}
   * @throws {MuonError} `unavailable`, if there is no connection. Errors of the server with a status that fits.
   */
  async run<T>(
    work: (client: Redis) => Promise<T>,
    options: { readonly signal?: AbortSignal | undefined; readonly patience?: number } = {},
  ): Promise<T> {
    const { signal, patience = PATIENCE } = options;
    const { clock } = this.#options;
    const until = clock.now() + patience;
    for (;;) {
      signal?.throwIfAborted();
      let client: Redis | undefined;
      try {
        client = this.#client ?? await (this.#opening ??= this.#open());
        // The caller may have given up meanwhile, and must not find later that it was done.
        signal?.throwIfAborted();
        if (clock.now() > until) throw new Error("connected too late");
        return await this.#busy(client, work(client));
      } catch (error) {
        signal?.throwIfAborted();
        const broken = client === undefined || client.status !== "ready" || isTemporary(error);
        if (!broken || isFinal(error) || this.#closed || clock.now() + RETRY >= until) {
          throw this.#explain(error);
        }
        // After a failover, the address leads to the new primary, but this connection does not.
        if (messageOf(error).startsWith("READONLY ")) client?.disconnect();
        await sleep(clock, RETRY, { signal, background: patience === Infinity });
      }
    }
  }

  /**
   * Calls back for each notification on a channel, and when a lost connection is back, as notifications were missed
   * then.
   */
  async listen(channel: string, notified: () => void): Promise<Disposable> {
    let one = this.#channels.get(channel);
    if (one === undefined) {
      // A later connection subscribes by itself.
      const subscribed = this.run((client) => client.subscribe(channel));
      this.#channels.set(channel, one = { listeners: new Set(), subscribed });
    }
    const { listeners, subscribed } = one;
    listeners.add(notified);
    const leave = () => {
      listeners.delete(notified);
      if (listeners.size > 0 || this.#channels.get(channel) !== one) return;
      this.#channels.delete(channel);
      this.#client?.unsubscribe(channel).catch(() => {});
    };
    try {
      await subscribed;
    } catch (error) {
      leave();
      throw error;
    }
    return { [Symbol.dispose]: leave };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true;
    const client = await this.#opening?.catch((): undefined => undefined) ?? this.#client;
    client?.disconnect();
  }

  async #open(): Promise<Redis> {
    const { log, check } = this.#options;
    const { server } = this;
    const client = new this.#library.Redis(this.#settings);
    let problem: unknown;
    client.on("error", (error) => problem = error);
    client.on("message", (channel: string) => {
      for (const notified of [...this.#channels.get(channel)?.listeners ?? []]) notified();
    });
    try {
      // The error of `connect` only says that the connection was closed.
      await client.connect().catch((error) => {
        throw problem ?? error;
      });
      await check?.(client);
      const channels = [...this.#channels.keys()];
      if (channels.length > 0) await client.subscribe(...channels);
      if (this.#closed) throw new Error("the connection was closed");
    } catch (error) {
      client.disconnect();
      throw error;
    } finally {
      this.#opening = undefined;
    }
    client.on("end", () => {
      if (this.#client === client) this.#client = undefined;
      if (this.#closed) return;
      this.#lost = true;
      log.warn("the connection to Redis is lost, and is opened again", { server, error: problem });
    });
    if (this.#running === 0) client.stream.unref();
    this.#client = client;
    this.connections++;
    if (this.#lost) {
      this.#lost = false;
      log.info("connected to Redis again", { server });
      for (const { listeners } of this.#channels.values()) for (const notified of [...listeners]) notified();
    }
    return client;
  }

  /** The connection keeps the process alive only while a command runs. */
  async #busy<T>(client: Redis, work: Promise<T>): Promise<T> {
    if (this.#running++ === 0) client.stream.ref();
    try {
      return await work;
    } finally {
      if (--this.#running === 0) client.stream.unref();
    }
  }

  #explain(error: unknown): MuonError {
    if (error instanceof MuonError) return error;
    const message = messageOf(error);
    const [, failure = "unreachable", advice = ""] = ADVICE.find(([pattern]) => pattern.test(message)) ?? [];
    return new EngineError(failure, message + advice, {
      engine: "Redis",
      servers: this.server,
      cause: error,
    });
  }
}

const ADVICE: readonly (readonly [RegExp, Failure, string])[] = [
  [/^OOM /, "full", ". Give it more memory, or keep less"],
  [/^MISCONF /, "full", ". Its disk may be full"],
  [/^(WRONGPASS|NOAUTH) /, "login", ". Write the password into the address: redis://user:password@host:port"],
  [/^NOPERM /, "denied", ""],
  [/ECONNREFUSED/, "unreachable", ". Is it running there?"],
];

/** Whether a new connection may help: the server starts, or is a replica since a moment ago. */
function isTemporary(error: unknown): boolean {
  return /^(LOADING|READONLY|MASTERDOWN|CLUSTERDOWN|TRYAGAIN) /.test(messageOf(error));
}

/** Whether another attempt would fail, too. */
function isFinal(error: unknown): boolean {
  return error instanceof MuonError || /^(WRONGPASS|NOAUTH|NOPERM) |certificate/i.test(messageOf(error));
}

function settingsOf(address: Address, { ca, cert, key }: DialTlsOptions = {}): RedisOptions {
  const { servers, options } = address;
  if (servers.length > 1) throw new TypeError("Address of Redis must name one server");
  if (address.path !== "" && Number(options.get("db") ?? address.path) !== Number(address.path)) {
    throw new TypeError("Address of Redis names two databases: leave out ?db=");
  }
  const { host, port } = servers[0]!;
  const username = address.user || options.get("username");
  const password = address.password || options.get("password");
  // Node sends no name by itself, and refuses an IP address as one.
  const name = /^[\d.]+$|:/.test(host) ? {} : { servername: host };
  return {
    host,
    port,
    db: Number(address.path || (options.get("db") ?? 0)),
    ...(options.has("family") ? { family: Number(options.get("family")) } : {}),
    ...(username ? { username } : {}),
    ...(password ? { password } : {}),
    ...(address.secure || options.get("tls") === "true" ? { tls: { ...name, ca, cert, key } } : {}),
  };
}

/** `ioredis` writes only a `Buffer` as bytes. */
export function bufferOf(bytes: Uint8Array): Uint8Array {
  // deno-lint-ignore muon/globals
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Returns bytes as an argument of a command: as text if they are UTF-8, which `ioredis` writes much faster. */
export function argumentOf(bytes: Uint8Array): string | Uint8Array {
  try {
    return UTF8.decode(bytes);
  } catch {
    return bufferOf(bytes);
  }
}
