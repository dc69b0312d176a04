/**
 * Requests to the nodes of a Kafka cluster, and their errors.
 *
 * muon uses the connections and the protocol of `@platformatic/kafka`. `contributing/decisions.md` says why it does not use
 * the package's `Producer` and `Consumer`.
 *
 * @module
 */

import type * as Package from "@platformatic/kafka";
import { hostAndPort } from "../../../runtime/engine_support/address.ts";
import { EngineError, type Failure } from "../../../runtime/engine_support/errors.ts";
import { withCertificates } from "../../../runtime/engine_support/rotation.ts";
import { messageOf } from "../../../runtime/model/errors.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import { loadPackage, PackageError, rethrow } from "../../../runtime/system/packages.ts";
import type { DialTlsOptions } from "../../../runtime/system/platform.ts";
import type { KafkaAddress } from "./address.ts";
import { Silence } from "./silence.ts";

/** Its dependency reads a file beside its code, unless the bundler is told to take the variant that contains it. */
const WITHOUT_WASM = "Kafka's client lacks the file native.wasm in this binary or bundle. For Bun, add " +
  '"paths": { "@platformatic/wasm-utils": ["./node_modules/@platformatic/wasm-utils/dist/bundled.js"] } to the ' +
  "compilerOptions of tsconfig.json, and build it again. For other bundlers, see docs/guides/single_file.md";

/** The package `@platformatic/kafka`. */
export type Kafka = typeof Package;

/**
 * Loads the package.
 *
 * @throws {PackageError} If it is not installed, or was bundled without its WebAssembly.
 */
export function loadKafka(): Promise<Kafka> {
  return loadPackage<Kafka>("@platformatic/kafka", {
    neededBy: "Kafka",
    load: async () => {
      try {
        return await import("@platformatic/kafka");
      } catch (error) {
        rethrow(error);
      }
    },
  }).catch(({ message, cause }: PackageError) => {
    throw new PackageError(messageOf(cause).includes("native.wasm") ? WITHOUT_WASM : message, { cause });
  });
}

/** How long a node may be silent, in ms. */
export const TIMEOUT = 10_000;
/** The library's own timeout, in ms. It is longer than that of any request. */
const NEVER = 2 * 3_600_000;
/** After how long an idle connection sends probes, in ms. A NAT forgets connections that stay idle for minutes. */
const KEEP_ALIVE = 30_000;

/** What to do about Kafka's errors. */
const ADVICE: Readonly<Record<string, string>> = {
  INVALID_SESSION_TIMEOUT:
    "--broker_lease must be within the server's group.min.session.timeout.ms and its maximum",
  MESSAGE_TOO_LARGE: "the record is larger than the topic allows: raise the topic's max.message.bytes",
  NOT_ENOUGH_REPLICAS:
    "fewer replicas are in sync than min.insync.replicas demands: start the missing nodes, or give the topic more replicas",
};

/** On what an account lacks a right, by Kafka's error. */
const RESOURCES: Readonly<Record<string, string>> = {
  TOPIC_AUTHORIZATION_FAILED: "topic",
  GROUP_AUTHORIZATION_FAILED: "group",
};

/** A node of the cluster. */
export interface Node {
  /** Its name or IP address. */
  readonly host: string;
  /** Its port. */
  readonly port: number;
}

/** A failed request. */
export class KafkaError extends EngineError {
  /** Kafka's name of the error, such as `NOT_COORDINATOR`. `undefined`: the server has not responded. */
  readonly kind: string | undefined;
  /** The message without the servers. */
  readonly reason: string;

  constructor(failure: Failure, reason: string, about: { readonly servers: string; readonly kind?: string }) {
    super(failure, reason, { engine: "Kafka", servers: about.servers });
    this.kind = about.kind;
    this.reason = reason;
  }
}

/** Returns Kafka's name of an error that a server has sent. */
export function kindOf(error: unknown): string | undefined {
  return error instanceof KafkaError ? error.kind : undefined;
}

/** Whether the same request may succeed later. */
export function isPassing(error: unknown): boolean {
  return error instanceof KafkaError && error.failure === "unreachable";
}

/** Whether the server has refused a request because of a right, a quota or a rule. */
export function isRefusal(error: unknown): error is KafkaError {
  return error instanceof KafkaError && ["denied", "full", "refused"].includes(error.failure);
}

/** Handles a rejection: returns `undefined` if the account lacks the right. */
export function unlessDenied(error: unknown): undefined {
  if (error instanceof KafkaError && error.failure === "denied") return undefined;
  throw error;
}

/** Options of {@link Connections}. */
export interface ConnectionsOptions {
  /** The package. */
  readonly kafka: Kafka;
  /** The cluster. */
  readonly address: KafkaAddress;
  /** Certificates. */
  readonly tls: DialTlsOptions | undefined;
  /** Clock. */
  readonly clock: Clock;
  /** Kafka's `client.id`, by which operators set quotas. */
  readonly clientId: string;
  /** Returns an access token, for `?mechanism=oauthbearer`. */
  readonly token: (() => string | Promise<string>) | undefined;
  /** Called when a node makes this client wait for so many ms because of a quota. */
  readonly throttled: (ms: number) => void;
}

/** One connection to each node. A node answers them in order, so requests that wait need connections of their own. */
export class Connections {
  readonly #options: ConnectionsOptions;
  readonly #pool: Package.ConnectionPool;
  readonly #silences = new WeakMap<Package.Connection, Silence>();
  /** The errors of sockets, such as alerts of TLS. The package tells a request only that its connection has closed. */
  readonly #errors = new WeakMap<Package.Connection, Error>();
  /** Whether any node has ever responded. */
  #reached = false;

  constructor(options: ConnectionsOptions) {
    const { kafka, clientId, address: { secure }, tls } = options;
    this.#options = options;
    const sasl = this.#sasl();
    this.#pool = new kafka.ConnectionPool(clientId, {
      requestTimeout: NEVER,
      ...secure && { tls: withCertificates({}, (part) => tls?.[part]) },
      ...sasl && { sasl },
    });
  }

  /**
   * Sends a request. The response may have error codes: see {@link check}.
   *
   * @param options `bytes`: the size of a request that may take long to arrive.
   * @throws {KafkaError} If the node is silent for `timeout` ms.
   */
  async send<T>(
    node: Node,
    request: (connection: Package.Connection) => Promise<T>,
    { timeout = TIMEOUT, bytes = 0 }: { readonly timeout?: number; readonly bytes?: number } = {},
  ): Promise<T> {
    const connection = await this.#connect(node);
    const silence = this.#silenceOf(connection);
    const expired = Promise.withResolvers<never>();
    using _watch = silence.watch({ timeout, bytes }, () => {
      expired.reject(this.#silent(node, timeout));
      connection.socket.destroy();
    });
    const response = await Promise.race([request(connection), expired.promise]).catch((error) => {
      // The package throws if a response has an error code.
      if (error.response !== undefined) return error.response as T;
      throw this.#explain(this.#errors.get(connection) ?? error, node);
    });
    this.#reached = true;
    const { throttleTimeMs = 0 } = response as { readonly throttleTimeMs?: number };
    if (throttleTimeMs > 0) {
      silence.throttled(throttleTimeMs);
      this.#options.throttled(throttleTimeMs);
    }
    return response;
  }

  /** @throws {KafkaError} If a quota keeps a node from reading a request before a time of the monotonic clock. */
  checkQuota(node: Node, until: number): void {
    const { clock, clientId } = this.#options;
    const connection = this.#pool.getEstablishedConnection(node);
    const silence = connection && this.#silences.get(connection);
    if (silence === undefined || silence.throttledUntil <= Math.max(until, clock.now())) return;
    throw this.error(
      "full",
      `the client "${clientId}" is over its quota: write less, or raise its producer_byte_rate`,
    );
  }

  /**
   * Checks an error code of a response.
   *
   * @param doing Completes "cannot …".
   * @param about `detail`: the server's own words. `right`: what the request needs on its topic or group.
   * @throws {KafkaError} Unless the code is 0.
   */
  check(
    code: number,
    doing: string,
    { detail, right = "Read" }: { readonly detail?: string | null; readonly right?: string } = {},
  ): void {
    if (code === 0) return;
    const { kafka: { protocolErrors, protocolErrorsCodesById }, address } = this.#options;
    const { id: kind, message, canRetry } = protocolErrors[protocolErrorsCodesById[code] ?? ""] ??
      { id: `error ${code}`, message: "unknown to this client", canRetry: false };
    const failure = kind.endsWith("AUTHORIZATION_FAILED") ? "denied" : canRetry ? "unreachable" : "refused";
    const resource = RESOURCES[kind];
    const advice = resource === undefined ? ADVICE[kind] : `grant this account ${right} on the ${resource}`;
    const why = advice ?? (detail || message).replace(/\.$/, "");
    throw new KafkaError(failure, `cannot ${doing}: ${why} (${kind})`, { servers: address.text, kind });
  }

  /** Creates an error that names the cluster. */
  error(failure: Failure, reason: string): KafkaError {
    return new KafkaError(failure, reason, { servers: this.#options.address.text });
  }

  /** Closes all connections at once. Open requests fail. */
  close(): void {
    const sockets = Array.from(this.#pool, ([, connection]) => connection.socket);
    this.#pool.close(() => {});
    for (const socket of sockets) socket?.destroy();
  }

  async #connect(node: Node): Promise<Package.Connection> {
    const known = this.#pool.getEstablishedConnection(node);
    if (known?.isConnected()) return known;
    const expired = Promise.withResolvers<never>();
    const timer = this.#options.clock.after(TIMEOUT, () => expired.reject(this.#silent(node, TIMEOUT)));
    try {
      return await Promise.race([this.#pool.get(node), expired.promise]);
    } catch (error) {
      throw this.#explain(error, node);
    } finally {
      timer.cancel();
    }
  }

  /** Begins to observe a connection at its first request. */
  #silenceOf(connection: Package.Connection): Silence {
    const known = this.#silences.get(connection);
    if (known !== undefined) return known;
    const silence = new Silence(this.#options.clock);
    this.#silences.set(connection, silence);
    connection.once("error", (error) => this.#errors.set(connection, error));
    connection.socket.on("data", () => silence.heard()).setKeepAlive(true, KEEP_ALIVE);
    return silence;
  }

  #silent(node: Node, timeout: number): KafkaError {
    return this.error("unreachable", `${hostAndPort(node)} has not responded for ${timeout / 1_000} s`);
  }

  #sasl(): Package.SASLOptions | undefined {
    const { address: { login }, token } = this.#options;
    if (login?.mechanism !== "OAUTHBEARER") return login;
    return {
      mechanism: login.mechanism,
      token: token!,
      oauthBearerExtensions: login.extensions,
      // Kafka refuses a token with a text in place of an error code (RFC 7628, section 3.2.2).
      authBytesValidator: (refusal, done) => {
        if (refusal.length === 0) done(null, refusal);
        else done(this.error("login", `the access token was refused: ${refusal}`));
      },
    };
  }

  #explain(error: unknown, node: Node): KafkaError {
    const { login, secure } = this.#options.address;
    const chain: unknown[] = [];
    for (
      let at = error;
      at !== undefined && chain.length < 8;
      at = Object(at).cause ?? Object(at).errors?.[0]
    ) {
      chain.push(at);
    }
    const explained = chain.find((cause) => cause instanceof KafkaError);
    if (explained !== undefined) return explained;
    const reason = messageOf(chain.at(-1)).replace(/\.$/, "");
    const closed = /closed|ECONNRESET|EPIPE|disconnected/i.test(reason);
    if (
      login !== undefined && !closed &&
      chain.some((one) => /SASL/.test(`${Object(one).apiId} ${messageOf(one)}`))
    ) {
      const user = "username" in login ? ` of "${login.username}"` : "";
      return this.error("login", `the login${user} with ?mechanism=${login.mechanism} failed: ${reason}`);
    }
    if (/certificate|requires TLS/i.test(reason)) {
      return this.error("refused", `${hostAndPort(node)}: ${reason}${secure ? "" : ": use kafkas://"}`);
    }
    // Kafka closes the connection without a word if it expects another protocol.
    const hint = closed && !this.#reached
      ? ". Check whether it expects TLS (kafkas://), a client certificate or a login, whether it limits connections, and that it is Kafka 3.5 or later"
      : "";
    return this.error("unreachable", `no connection to ${hostAndPort(node)}: ${reason}${hint}`);
  }
}
