/**
 * Connections to Redis, with the package `ioredis`.
 *
 * @module
 */

import type { Redis, RedisOptions } from "ioredis";
import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { DialTlsOptions } from "../../../runtime/base/system/platform.ts";
import { loadPackage, rethrow } from "../../../runtime/base/system/packages.ts";
import { hostAndPort } from "../../../runtime/base/system/server_address.ts";
import {
  certificateAdvice,
  EngineError,
  type EngineFailure,
} from "../../../runtime/base/system/server_errors.ts";
import { bufferOf } from "../../shared/node_streams.ts";
import { RedisAddress } from "./address.ts";
import { adviceFor, isPermanentError, isReplyError, isTemporaryError } from "./errors.ts";
import { clusterQueryFor, fieldsOf, type PrimaryQuery, PrimaryTracker, sentinelQueryFor } from "./primary.ts";
import type { TransferOptions } from "../../../runtime/base/system/silence.ts";
import { Transfers } from "./transfers.ts";

/** The default time for which a command waits for a connection, in ms. */
const CONNECT_TIMEOUT = 5_000;
/** Pause before the next attempt to connect, in ms. */
const RETRY_DELAY = 100;
/** How long the server may take to respond before the connection is treated as lost, in ms. */
const SILENCE_TIMEOUT = 10_000;
/** The timeout for a server that is only queried for the primary, and for replicas to confirm a write, in ms. */
const SHORT_TIMEOUT = 2_000;

/** A Lua script that runs on the server, and how many of its arguments are keys. */
export interface RedisScript {
  /** The script's Lua source. */
  readonly lua: string;
  /** Number of keys, which come first among the arguments. @default {each call begins with that number} */
  readonly numberOfKeys?: number;
}

/** Options of {@link RedisConnection}. */
export interface RedisConnectionOptions {
  /**
   * The address of the server: `host:port`, or `redis://user:password@host:port/database`. Use `rediss://` for TLS.
   * With `?master_name=`, the servers are Sentinels. With `?wait=N`, each operation waits until N replicas have
   * confirmed it.
   *
   * @default {"127.0.0.1:6379"}
   */
  readonly address?: string | undefined;
  /** The TLS certificates for `rediss://`. @default {the system's authorities, no client certificate} */
  readonly tls?: DialTlsOptions | undefined;
  /**
   * A key in the cluster slot that all keys of this connection share. If it is set, the address may name the nodes of a
   * cluster. @default {no cluster}
   */
  readonly slot?: string;
  /**
   * The ACL rules that allow all commands of this connection. The error about a missing permission quotes them.
   * @default {none}
   */
  readonly rights?: string;
  /** The Lua scripts that can be called on the connection, by name. */
  readonly scripts?: Readonly<Record<string, RedisScript>>;
  /** Checks the server each time a connection is opened. If it throws, the command that needed the connection fails. */
  readonly check?: (client: Redis, address: RedisAddress) => Promise<unknown>;
  /**
   * Whether the commands of one tick of the event loop are sent together. Not suitable for blocking commands.
   * @default {false}
   */
  readonly batch?: boolean;
  /** The clock for timeouts and retries. */
  readonly clock: Clock;
  /** Logs when the connection is lost, and when it is back. */
  readonly log: Logger;
}

/** Options of {@link RedisConnection.run}. */
export interface RunOptions extends TransferOptions {
  /** Cancels waiting for a connection. @default {none} */
  readonly signal?: AbortSignal | undefined;
  /**
   * An alternative to `signal`, for a caller that creates its signal lazily, when the property is first read.
   * @default {none}
   */
  readonly caller?: Caller;
  /** How long to wait for a connection, in ms. @default {5000} */
  readonly patience?: number;
  /**
   * Whether the work is a single command that must not run twice. It is then retried only if the server has refused it.
   * @default {false}
   */
  readonly once?: boolean;
}

interface Caller {
  readonly signal?: AbortSignal | undefined;
  readonly aborted?: boolean;
}

interface Channel {
  readonly listeners: Set<() => void>;
  /** Rejects if the server refuses the subscription. */
  readonly subscribed: Promise<unknown>;
}

/** The part of the package `ioredis` that muon uses. */
interface IoredisPackage {
  readonly Redis: new (options: RedisOptions) => Redis;
}

/**
 * One connection to a Redis server, or to the primary of several servers. It is opened when it is first needed, and
 * reopened after it was lost.
 *
 * @example
 * ```ts
 * await using link = await RedisConnection.load({ address: "redis://10.0.0.2:6379", clock, log });
 * await link.run((redis) => redis.get("greeting"));
 * ```
 */
export class RedisConnection implements AsyncDisposable {
  /** The server's `host:port`, for error and log messages. */
  readonly server: string;
  /** How many times the connection has been opened. If this number has changed, responses may have been lost. */
  connections = 0;
  readonly #ioredisPackage: IoredisPackage;
  readonly #options: RedisConnectionOptions;
  readonly #address: RedisAddress;
  readonly #channels = new Map<string, Channel>();
  readonly #transfers: Transfers;
  #client: Redis | undefined;
  /** The newest connection, even while it is still being opened, and the `host:port` of its server. */
  #latestConnection: { readonly client: Redis; readonly node: string } | undefined;
  #primaryTracker: PrimaryTracker | undefined;
  #pendingConnection: Promise<Redis> | undefined;
  #runningCount = 0;
  #wasLost = false;
  #isClosed = false;

  private constructor(library: IoredisPackage, options: RedisConnectionOptions) {
    this.#address = new RedisAddress(options.address ?? "127.0.0.1:6379", options.tls);
    this.server = this.#address.text;
    this.#ioredisPackage = library;
    this.#transfers = new Transfers(options.clock);
    this.#options = options;
    const { nodes, masterName } = this.#address;
    if (nodes.length > 1 && masterName === undefined && options.slot === undefined) {
      throw new TypeError("Address of Redis names several servers: add ?master_name= if they are Sentinels");
    }
  }

  /**
   * Loads the package `ioredis`, and creates a connection that is not open yet.
   *
   * @throws {StartError} If the package `ioredis` is not installed.
   * @throws {TypeError} If the address is invalid.
   */
  static async load(options: RedisConnectionOptions): Promise<RedisConnection> {
    const ioredisPackage = await loadPackage<IoredisPackage>("ioredis", {
      neededBy: "Redis",
      load: async () => {
        try {
          return await import("ioredis");
        } catch (error) {
          rethrow(error);
        }
      },
    });
    return new RedisConnection(ioredisPackage, options);
  }

  /** Whether no other work is running. Only meaningful inside the work of {@link RedisConnection.run}. */
  get isAlone(): boolean {
    return this.#runningCount === 1;
  }

  /**
   * Runs commands, after waiting for a connection if necessary. If the connection is lost while they run, they are run
   * again, so the server may receive them twice.
   *
   * @param work Must not use the client after it has finished.
   * @throws {MuonError} `unavailable` if no connection can be made. An error from the server gets a matching status.
   */
  async run<T>(work: (client: Redis) => Promise<T>, options: RunOptions = {}): Promise<T> {
    const { caller = options, patience: retryTimeout = CONNECT_TIMEOUT, once = false } = options;
    const { clock } = this.#options;
    const retryUntil = clock.now() + retryTimeout;
    for (;;) {
      throwIfAborted(caller);
      let client: Redis | undefined;
      let wasSent = false;
      try {
        client = this.#client ??
          await (this.#pendingConnection ??= this.#openConnection(retryTimeout).finally(() =>
            this.#pendingConnection = undefined
          ));
        // Check again after connecting. If the caller has canceled in the meantime, the work must not take effect.
        throwIfAborted(caller);
        if (clock.now() > retryUntil) throw new Error("connected too late");
        wasSent = true;
        return await this.#runOnClient(client, work, options);
      } catch (error) {
        throwIfAborted(caller);
        if (once && wasSent && !isReplyError(error)) throw this.#error("unknown", messageOf(error), error);
        const isConnectionBroken = client === undefined || client !== this.#client ||
          client.status !== "ready" ||
          isTemporaryError(error);
        if (
          !isConnectionBroken || isPermanentError(error) || this.#isClosed ||
          clock.now() + RETRY_DELAY >= retryUntil
        ) {
          throw this.#toMuonError(error);
        }
        // Drop the connection after a failover: the address now leads to the new primary, but this connection does not.
        if (/(^|-)(READONLY|MOVED) /.test(messageOf(error))) this.#dropConnection(client);
        await sleep(clock, RETRY_DELAY, { signal: caller.signal, background: retryTimeout === Infinity });
      }
    }
  }

  /**
   * Calls `notified` for each notification on a channel. Also calls it when a lost connection is restored, because
   * notifications may have been missed.
   */
  async listen(channel: string, notified: () => void): Promise<Disposable> {
    let subscription = this.#channels.get(channel);
    if (subscription === undefined) {
      // Subscribe only once: each later connection subscribes to all channels by itself.
      const whenSubscribed = this.run((client) => client.subscribe(channel));
      this.#channels.set(channel, subscription = { listeners: new Set(), subscribed: whenSubscribed });
    }
    const { listeners, subscribed: whenSubscribed } = subscription;
    listeners.add(notified);
    const unsubscribe = () => {
      listeners.delete(notified);
      if (listeners.size > 0 || this.#channels.get(channel) !== subscription) return;
      this.#channels.delete(channel);
      this.#client?.unsubscribe(channel).catch(() => {});
    };
    try {
      await whenSubscribed;
    } catch (error) {
      unsubscribe();
      throw error;
    }
    return { [Symbol.dispose]: unsubscribe };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    this.#primaryTracker?.[Symbol.dispose]();
    // Also disconnect a connection that is still being opened, because an unresponsive server would keep it waiting.
    this.#latestConnection?.client.disconnect();
    await this.#pendingConnection?.catch((): undefined => undefined);
  }

  async #openConnection(retryTimeout: number): Promise<Redis> {
    const { log, check, clock } = this.#options;
    const { server } = this;
    // This timer keeps the process alive while it connects, because the connections that look up the primary do not.
    const keepAliveTimer = clock.after(SILENCE_TIMEOUT, () => {}, { background: retryTimeout === Infinity });
    const client = await this.#connectPrimary().finally(() => keepAliveTimer.cancel());
    let connectionError: unknown;
    client.on("error", (error) => connectionError = error);
    client.on("message", (channel: string) => {
      for (const listener of [...this.#channels.get(channel)?.listeners ?? []]) listener();
    });
    try {
      // Select the database here, because after an error `ioredis` would continue with database 0.
      if (this.#address.database !== 0) await client.select(this.#address.database);
      await check?.(client, this.#address);
      // A server without its replicas may have been replaced as the primary.
      if (this.#address.wait) await this.#waitForReplicas(client);
      const channelNames = [...this.#channels.keys()];
      if (channelNames.length > 0) await client.subscribe(...channelNames);
      if (this.#isClosed) throw new Error("the connection was closed");
    } catch (error) {
      client.disconnect();
      throw error;
    }
    client.on("end", () => {
      if (this.#client === client) this.#client = undefined;
      if (this.#isClosed) return;
      this.#wasLost = true;
      log.warn("the connection to Redis is lost, and is opened again", { server, error: connectionError });
    });
    client.stream.on("data", () => this.#transfers.received());
    if (this.#runningCount === 0) client.stream.unref();
    this.#client = client;
    this.connections++;
    if (this.#wasLost) {
      this.#wasLost = false;
      log.info("connected to Redis again", { server });
      for (const { listeners } of this.#channels.values()) for (const listener of [...listeners]) listener();
    }
    return client;
  }

  async #connectPrimary(): Promise<Redis> {
    if (this.#isClosed) throw new Error("the connection was closed");
    const { nodes, masterName } = this.#address;
    const { scripts, batch = false, slot } = this.#options;
    if (masterName !== undefined) this.#primaryTracker ??= this.#trackPrimary(sentinelQueryFor(masterName));
    else if (nodes.length > 1) this.#primaryTracker ??= this.#trackPrimary(clusterQueryFor(slot!));
    const node = await this.#primaryTracker?.find() ?? nodes[0]!;
    const client = new this.#ioredisPackage.Redis({
      ...this.#address.settingsFor(node, "data"),
      scripts: { ...scripts },
      connectTimeout: CONNECT_TIMEOUT,
      socketTimeout: SILENCE_TIMEOUT,
      enableAutoPipelining: batch,
      // With RESP3, notifications and commands share a connection.
      protocol: 3,
    });
    this.#latestConnection = { client, node: hostAndPort(node) };
    try {
      const { mode, role } = fieldsOf(await (await connectClient(client)).call("HELLO", "3"));
      if (mode === "sentinel") {
        throw this.#error("refused", "it is a Sentinel. Add ?master_name=NAME to the address");
      }
      if (this.#primaryTracker !== undefined && role !== "master") {
        throw new Error(`${hostAndPort(node)} is no primary yet`);
      }
      if (mode !== "cluster" || slot === undefined || this.#primaryTracker !== undefined || this.#isClosed) {
        return client;
      }
    } catch (error) {
      client.disconnect();
      throw error;
    }
    client.disconnect();
    this.#primaryTracker = this.#trackPrimary(clusterQueryFor(slot));
    return await this.#connectPrimary();
  }

  #trackPrimary(query: PrimaryQuery): PrimaryTracker {
    const { nodes, masterName } = this.#address;
    const role = masterName === undefined ? "data" : "sentinel";
    const timeoutOptions = {
      connectTimeout: SHORT_TIMEOUT,
      socketTimeout: SHORT_TIMEOUT,
      disconnectTimeout: 0,
    };
    return new PrimaryTracker({
      nodes,
      query,
      connect: (node) =>
        connectClient(
          new this.#ioredisPackage.Redis({ ...this.#address.settingsFor(node, role), ...timeoutOptions }),
        ),
      onPrimaryFound: (node) =>
        void (node === this.#latestConnection?.node || this.#dropConnection(this.#latestConnection?.client)),
      clock: this.#options.clock,
    });
  }

  /** Waits until the replicas have confirmed everything that this connection has written. */
  async #waitForReplicas(client: Redis): Promise<void> {
    const requiredReplicaCount = this.#address.wait!;
    const replicaCount = await client.wait(requiredReplicaCount, SHORT_TIMEOUT).catch((error) =>
      isPermanentError(error) ? Promise.reject(error) : 0
    );
    if (replicaCount >= requiredReplicaCount) return;
    this.#dropConnection(client);
    throw new Error(
      `${replicaCount} of the ${requiredReplicaCount} replicas that ?wait= asks for have confirmed`,
    );
  }

  /** Closes a connection at once. Unlike `disconnect`, this does not wait for the server. */
  #dropConnection(client: Redis | undefined): void {
    if (this.#client === client) this.#client = undefined;
    client?.stream?.destroy();
  }

  /** Runs the work on a connection. The connection keeps the process alive only while work is running. */
  async #runOnClient<T>(
    client: Redis,
    work: (client: Redis) => Promise<T>,
    transfer: TransferOptions,
  ): Promise<T> {
    const isWatched = transfer.progressed !== undefined || transfer.sends !== undefined;
    const watchedTransfer = isWatched ? this.#transfers.add(transfer) : undefined;
    // Extend the timeout by the time for sending, because the server sends nothing until it has received a whole
    // command. `ioredis` reads this option each time it begins to wait.
    client.options.socketTimeout = SILENCE_TIMEOUT + this.#transfers.timeToSend;
    if (this.#runningCount++ === 0) client.stream.ref();
    try {
      const result = await (this.isAlone ? withoutPipelining(client, work) : work(client));
      // Rethrow a failure as a plain error. As a reply from the server, it would be mistaken for a refusal of `work`.
      if (this.#address.wait) {
        await this.#waitForReplicas(client).catch((error) => Promise.reject(new Error(messageOf(error))));
      }
      return result;
    } finally {
      if (watchedTransfer !== undefined) this.#transfers.delete(watchedTransfer);
      if (--this.#runningCount === 0) {
        for (const candidate of [client, this.#client]) candidate?.stream.unref();
      }
    }
  }

  #toMuonError(error: unknown): MuonError {
    if (error instanceof MuonError) return error;
    const [, failureKind = "unreachable", advice = ""] = adviceFor(error) ?? [];
    const { rights } = this.#options;
    const rightsAdvice = failureKind === "denied" && rights !== undefined ? `. muon needs: ${rights}` : "";
    return this.#error(
      failureKind,
      messageOf(error) + advice + rightsAdvice +
        (this.#latestConnection?.client.options.tls ? certificateAdvice(error) : ""),
      error,
    );
  }

  #error(failure: EngineFailure, reason: string, cause?: unknown): EngineError {
    return new EngineError(failure, reason, { engine: "Redis", servers: this.server, cause });
  }
}

function throwIfAborted(caller: Caller): void {
  if (caller.aborted !== false) caller.signal?.throwIfAborted();
}

/**
 * Sends the first commands of `work` at once, instead of at the end of the tick. Use it only if no other commands are
 * waiting, because they would be overtaken.
 */
function withoutPipelining<T>(client: Redis, work: (client: Redis) => Promise<T>): Promise<T> {
  const { enableAutoPipelining } = client.options;
  client.options.enableAutoPipelining = false;
  try {
    return work(client);
  } finally {
    client.options.enableAutoPipelining = enableAutoPipelining;
  }
}

async function connectClient(client: Redis): Promise<Redis> {
  let connectionError: unknown;
  client.on("error", (error) => {
    connectionError ??= error;
    // Close the socket, because Deno leaves it open if the server refuses the client after the TLS handshake.
    if (client.status === "connect") client.stream.destroy();
  });
  // Ignore further socket errors, because `ioredis` listens for only one. Deno reports a second error if the server
  // refuses the client after the handshake.
  client.on("connect", () => client.stream.on("error", () => {}));
  try {
    await client.connect();
    return client;
  } catch (error) {
    client.disconnect();
    // Prefer the earlier error, because the error of `connect` only says that the connection was closed.
    throw connectionError ?? error;
  }
}

const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Converts bytes to an argument of a command. Valid UTF-8 becomes a string, which `ioredis` writes much faster. */
export function commandArgumentOf(bytes: Uint8Array): string | Uint8Array {
  try {
    return UTF8.decode(bytes);
  } catch {
    return bufferOf(bytes);
  }
}
