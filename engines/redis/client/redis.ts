/**
 * Connections to Redis, with the package `ioredis`.
 *
 * @module
 */

import { installCommand } from "../../../runtime/system/installer.ts";
import type { Redis, RedisOptions } from "ioredis";
import { messageOf, MuonError } from "../../../runtime/model/errors.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import type { DialTlsOptions } from "../../../runtime/system/platform.ts";
import { loadPackage, PackageError, rethrow } from "../../../runtime/system/packages.ts";
import { hostAndPort } from "../../../runtime/engine_support/address.ts";
import { certificateAdvice, EngineError, type Failure } from "../../../runtime/engine_support/errors.ts";
import { bufferOf } from "../../../runtime/engine_support/node_streams.ts";
import { RedisAddress } from "./address.ts";
import { adviceFor, isFinal, isReply, isTemporary } from "./errors.ts";
import { askCluster, askSentinel, fieldsOf, Primary, type Question } from "./primary.ts";
import type { TransferOptions } from "../../../runtime/engine_support/silence.ts";
import { Transfers } from "../../../runtime/engine_support/transfers.ts";

/** How long a command waits for a connection, if it does not say, in ms. */
const PATIENCE = 5_000;
/** Pause before the next attempt to connect, in ms. */
const RETRY = 100;
/** How long the server may take to respond, in ms, before the connection counts as lost. */
const SILENCE = 10_000;
/** How long a server that is only asked for the primary may take, and a replica to confirm, in ms. */
const BRIEF = 2_000;

/** A script that runs on the server, and how many of its arguments are keys. */
export interface RedisScript {
  /** Its text. */
  readonly lua: string;
  /** Number of keys, which come first among the arguments. @default {each call begins with that number} */
  readonly numberOfKeys?: number;
}

/** Options of {@link RedisLink}. */
export interface RedisLinkOptions {
  /**
   * The server: `host:port`, or `redis://user:password@host:port/database`; `rediss://` for TLS. With `?master_name=`,
   * the servers are Sentinels. With `?wait=1`, each operation waits until so many replicas have it.
   *
   * @default {"127.0.0.1:6379"}
   */
  readonly address?: string | undefined;
  /** Certificates for `rediss://`. @default {the system's authorities, no client certificate} */
  readonly tls?: DialTlsOptions | undefined;
  /** A key in the slot of all keys. With it, the address may name nodes of a cluster. @default {no cluster} */
  readonly slot?: string;
  /** The rules of an ACL that allow all commands of this link, for the error about a missing right. @default {none} */
  readonly rights?: string;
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

/** Options of {@link RedisLink.run}. */
export interface RunOptions extends TransferOptions {
  /** Ends the wait for a connection. @default {none} */
  readonly signal?: AbortSignal | undefined;
  /** Instead of `signal`, for a caller that creates its signal only when the signal is read. @default {none} */
  readonly caller?: Caller;
  /** How long to wait for a connection, in ms. @default {5000} */
  readonly patience?: number;
  /** Whether the work is one command, which runs again only if the server has refused it. @default {false} */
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

/** What muon uses of the package. */
interface Library {
  readonly Redis: new (options: RedisOptions) => Redis;
}

/**
 * One connection to a Redis server, or to the primary of several. It is opened when it is first needed, and opened again after it was lost.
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
  readonly #address: RedisAddress;
  readonly #channels = new Map<string, Channel>();
  readonly #transfers: Transfers;
  #client: Redis | undefined;
  /** The newest connection, even while it is opened, and where it leads. */
  #latest: { readonly client: Redis; readonly node: string } | undefined;
  #primary: Primary | undefined;
  #warned = false;
  #opening: Promise<Redis> | undefined;
  #running = 0;
  #lost = false;
  #closed = false;

  private constructor(library: Library, options: RedisLinkOptions) {
    this.#address = new RedisAddress(options.address ?? "127.0.0.1:6379", options.tls);
    this.server = this.#address.text;
    this.#library = library;
    this.#transfers = new Transfers(options.clock);
    this.#options = options;
    const { nodes, masterName } = this.#address;
    if (nodes.length > 1 && masterName === undefined && options.slot === undefined) {
      throw new TypeError("Address of Redis names several servers: add ?master_name= if they are Sentinels");
    }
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
      load: async () => {
        try {
          return await import("ioredis");
        } catch (error) {
          rethrow(error);
        }
      },
    });
    // npm accepts version 5, so that a project that uses it for other things can install muon.
    if (new library.Redis({ lazyConnect: true }).options.protocol === undefined) {
      throw new PackageError(
        `Redis needs ioredis 6 or later, for RESP3. Run: ${
          installCommand(["ioredis@6"])
        }. To keep your version, install ioredis6@npm:ioredis@6 ` +
          "and pass it in the option packages: { ioredis }",
      );
    }
    return new RedisLink(library, options);
  }

  /** For the work of {@link RedisLink.run}: whether no other work is running. */
  get isAlone(): boolean {
    return this.#running === 1;
  }

  /**
   * Runs commands. If there is no connection, waits for one. If the connection is lost meanwhile, runs them again, so that
   * the server may see them twice.
   *
   * @param work Must not keep the client.
   * @throws {MuonError} `unavailable`, if there is no connection. Errors of the server with a status that fits.
   */
  async run<T>(work: (client: Redis) => Promise<T>, options: RunOptions = {}): Promise<T> {
    const { caller = options, patience = PATIENCE, once = false } = options;
    const { clock } = this.#options;
    const until = clock.now() + patience;
    for (;;) {
      throwIfAborted(caller);
      let client: Redis | undefined;
      let sent = false;
      try {
        client = this.#client ??
          await (this.#opening ??= this.#open(patience).finally(() => this.#opening = undefined));
        // The caller may have given up meanwhile, and must not find later that it was done.
        throwIfAborted(caller);
        if (clock.now() > until) throw new Error("connected too late");
        sent = true;
        return await this.#busy(client, work, options);
      } catch (error) {
        throwIfAborted(caller);
        if (once && sent && !isReply(error)) throw this.#error("unknown", messageOf(error), error);
        const broken = client === undefined || client !== this.#client || client.status !== "ready" ||
          isTemporary(error);
        if (!broken || isFinal(error) || this.#closed || clock.now() + RETRY >= until) {
          throw this.#explain(error);
        }
        // After a failover, the address leads to the new primary, but this connection does not.
        if (/(^|-)(READONLY|MOVED) /.test(messageOf(error))) this.#drop(client);
        await sleep(clock, RETRY, { signal: caller.signal, background: patience === Infinity });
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
    this.#primary?.[Symbol.dispose]();
    // Also one that is being opened, as a silent server would keep it waiting.
    this.#latest?.client.disconnect();
    await this.#opening?.catch((): undefined => undefined);
  }

  async #open(patience: number): Promise<Redis> {
    const { log, check, clock } = this.#options;
    const { server } = this;
    // The connections that ask for the primary do not keep the process alive.
    const waiting = clock.after(SILENCE, () => {}, { background: patience === Infinity });
    const client = await this.#connectPrimary().finally(() => waiting.cancel());
    let problem: unknown;
    client.on("error", (error) => problem = error);
    client.on("message", (channel: string) => {
      for (const notified of [...this.#channels.get(channel)?.listeners ?? []]) notified();
    });
    try {
      // `ioredis` would go on with database 0 after an error.
      if (this.#address.database !== 0) await client.select(this.#address.database);
      await check?.(client);
      await this.#checkReplicas(client);
      const channels = [...this.#channels.keys()];
      if (channels.length > 0) await client.subscribe(...channels);
      if (this.#closed) throw new Error("the connection was closed");
    } catch (error) {
      client.disconnect();
      throw error;
    }
    client.on("end", () => {
      if (this.#client === client) this.#client = undefined;
      if (this.#closed) return;
      this.#lost = true;
      log.warn("the connection to Redis is lost, and is opened again", { server, error: problem });
    });
    client.stream.on("data", () => this.#transfers.received());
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

  async #connectPrimary(): Promise<Redis> {
    if (this.#closed) throw new Error("the connection was closed");
    const { nodes, masterName } = this.#address;
    const { scripts, batch = false, slot } = this.#options;
    if (masterName !== undefined) this.#primary ??= this.#follow(askSentinel(masterName));
    else if (nodes.length > 1) this.#primary ??= this.#follow(askCluster(slot!));
    const node = await this.#primary?.find() ?? nodes[0]!;
    const client = new this.#library.Redis({
      ...this.#address.settingsFor(node, "data"),
      scripts: { ...scripts },
      connectTimeout: PATIENCE,
      socketTimeout: SILENCE,
      enableAutoPipelining: batch,
      // With RESP3, notifications and commands share a connection.
      protocol: 3,
    });
    this.#latest = { client, node: hostAndPort(node) };
    try {
      const { mode, role } = fieldsOf(await (await connected(client)).call("HELLO", "3"));
      if (mode === "sentinel") {
        throw this.#error("refused", "it is a Sentinel. Add ?master_name=NAME to the address");
      }
      if (this.#primary !== undefined && role !== "master") {
        throw new Error(`${hostAndPort(node)} is no primary yet`);
      }
      if (mode !== "cluster" || slot === undefined || this.#primary !== undefined || this.#closed) {
        return client;
      }
    } catch (error) {
      client.disconnect();
      throw error;
    }
    client.disconnect();
    this.#primary = this.#follow(askCluster(slot));
    return await this.#connectPrimary();
  }

  #follow(question: Question): Primary {
    const { nodes, masterName } = this.#address;
    const role = masterName === undefined ? "data" : "sentinel";
    const limits = {
      connectTimeout: BRIEF,
      socketTimeout: BRIEF,
      disconnectTimeout: 0,
    };
    return new Primary({
      nodes,
      question,
      connect: (node) =>
        connected(new this.#library.Redis({ ...this.#address.settingsFor(node, role), ...limits })),
      found: (node) => void (node === this.#latest?.node || this.#drop(this.#latest?.client)),
      clock: this.#options.clock,
    });
  }

  /** Nothing runs on a server whose replicas are missing: it may have been replaced. */
  async #checkReplicas(client: Redis): Promise<void> {
    if (this.#address.wait) return await this.#confirm(client);
    if (this.#address.wait === 0 || this.#warned) return;
    if (!/^connected_slaves:[1-9]/m.test(await infoOf(client, "replication"))) return;
    this.#warned = true;
    this.#options.log.warn(
      "a failover of Redis can lose acknowledged writes, and grant a lock twice: add ?wait=1 to the address, or " +
        "?wait=0 to accept that",
      { server: this.server },
    );
  }

  /** Waits until the replicas have all that this connection has written. */
  async #confirm(client: Redis): Promise<void> {
    const wanted = this.#address.wait!;
    const count = await client.wait(wanted, BRIEF).catch((error) =>
      isFinal(error) ? Promise.reject(error) : 0
    );
    if (count >= wanted) return;
    this.#drop(client);
    throw new Error(`${count} of the ${wanted} replicas that ?wait= asks for have confirmed`);
  }

  /** Unlike `disconnect`, it does not wait for the server. */
  #drop(client: Redis | undefined): void {
    if (this.#client === client) this.#client = undefined;
    client?.stream?.destroy();
  }

  /** The connection keeps the process alive only while a command runs. */
  async #busy<T>(client: Redis, work: (client: Redis) => Promise<T>, transfer: TransferOptions): Promise<T> {
    const isWatched = transfer.progressed !== undefined || transfer.sends !== undefined;
    const watched = isWatched ? this.#transfers.add(transfer) : undefined;
    // The server is silent until it has a whole command. `ioredis` reads the option whenever it begins to wait.
    client.options.socketTimeout = SILENCE + this.#transfers.timeToSend;
    if (this.#running++ === 0) client.stream.ref();
    try {
      const result = await (this.isAlone ? withoutPipelining(client, work) : work(client));
      // As a reply of the server, a failure would count as a refusal of `work`.
      if (this.#address.wait) {
        await this.#confirm(client).catch((error) => Promise.reject(new Error(messageOf(error))));
      }
      return result;
    } finally {
      if (watched !== undefined) this.#transfers.delete(watched);
      if (--this.#running === 0) { for (const one of [client, this.#client]) one?.stream.unref(); }
    }
  }

  #explain(error: unknown): MuonError {
    if (error instanceof MuonError) return error;
    const [, failure = "unreachable", advice = ""] = adviceFor(error) ?? [];
    const { rights } = this.#options;
    const needs = failure === "denied" && rights !== undefined ? `. muon needs: ${rights}` : "";
    return this.#error(
      failure,
      messageOf(error) + advice + needs + (this.#latest?.client.options.tls ? certificateAdvice(error) : ""),
      error,
    );
  }

  #error(failure: Failure, reason: string, cause?: unknown): EngineError {
    return new EngineError(failure, reason, { engine: "Redis", servers: this.server, cause });
  }
}

/** Returns a section of `INFO`, or `""` if this user may not ask. */
export function infoOf(client: Redis, section: string): Promise<string> {
  return client.info(section).catch((error) => isReply(error) ? "" : Promise.reject(error));
}

function throwIfAborted(caller: Caller): void {
  if (caller.aborted !== false) caller.signal?.throwIfAborted();
}

/** Sends the first commands of some work at once. They would overtake commands that wait for the end of the turn. */
function withoutPipelining<T>(client: Redis, work: (client: Redis) => Promise<T>): Promise<T> {
  const { enableAutoPipelining } = client.options;
  client.options.enableAutoPipelining = false;
  try {
    return work(client);
  } finally {
    client.options.enableAutoPipelining = enableAutoPipelining;
  }
}

async function connected(client: Redis): Promise<Redis> {
  let problem: unknown;
  client.on("error", (error) => problem ??= error);
  // `ioredis` listens for one error. Deno reports a second one if the server refuses the client after the handshake.
  client.on("connect", () => client.stream.on("error", () => {}));
  try {
    await client.connect();
    return client;
  } catch (error) {
    client.disconnect();
    // The error of `connect` only says that the connection was closed.
    throw problem ?? error;
  }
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
