/**
 * Sends requests to the nodes of a Kafka cluster, and translates their errors.
 *
 * muon uses the connections and the protocol of `@platformatic/kafka`. `contributing/decisions.md` says why it does not use
 * the package's `Producer` and `Consumer`.
 *
 * @module
 */

import type * as Package from "@platformatic/kafka";
import { hostAndPort } from "../../../runtime/base/system/server_address.ts";
import { EngineError, type EngineFailure } from "../../../runtime/base/system/server_errors.ts";
import { withCertificates } from "../../shared/rotation.ts";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import { type Clock, rejectAfter } from "../../../runtime/base/system/clock.ts";
import type { DialTlsOptions } from "../../../runtime/base/system/platform.ts";
import type { KafkaAddress } from "./address.ts";
import type { KafkaPackage } from "./package.ts";
import { SilenceMonitor } from "./silence.ts";

/** How long a node may send nothing before a request fails, in ms. */
export const KAFKA_REQUEST_TIMEOUT = 10_000;
/**
 * The request timeout that is passed to the package, in ms. It is longer than any of muon's own timeouts, so those
 * expire first.
 */
const PACKAGE_REQUEST_TIMEOUT = 2 * 3_600_000;
/**
 * How long a connection may be idle before it sends TCP keep-alive probes, in ms. A NAT drops connections that stay
 * idle for minutes.
 */
const KEEP_ALIVE_DELAY = 30_000;

/** The advice that is added to an error message, by Kafka's name of the error. */
const ADVICE_BY_ERROR: Readonly<Record<string, string>> = {
  INVALID_SESSION_TIMEOUT:
    "--broker_lease must be within the server's group.min.session.timeout.ms and its maximum",
  MESSAGE_TOO_LARGE: "the record is larger than the topic allows: raise the topic's max.message.bytes",
  NOT_ENOUGH_REPLICAS:
    "fewer replicas are in sync than min.insync.replicas demands: start the missing nodes, or give the topic more replicas",
};

/** The kind of resource on which the account lacks a permission, by Kafka's name of the error. */
const DENIED_RESOURCE_BY_ERROR: Readonly<Record<string, string>> = {
  TOPIC_AUTHORIZATION_FAILED: "topic",
  GROUP_AUTHORIZATION_FAILED: "group",
};

/** A node of the cluster. */
export interface KafkaNode {
  /** The node's host name or IP address. */
  readonly host: string;
  /** The node's port. */
  readonly port: number;
}

/** The error of a failed request to Kafka. */
export class KafkaError extends EngineError {
  /** Kafka's name of the error, such as `NOT_COORDINATOR`. It is `undefined` if the server has not responded. */
  readonly kind: string | undefined;
  /** The error message without the addresses of the servers. */
  readonly reason: string;

  constructor(
    failure: EngineFailure,
    reason: string,
    details: { readonly servers: string; readonly kind?: string },
  ) {
    super(failure, reason, { engine: "Kafka", servers: details.servers });
    this.kind = details.kind;
    this.reason = reason;
  }
}

/** Returns Kafka's name of an error that a server has sent. */
export function kafkaErrorNameOf(error: unknown): string | undefined {
  return error instanceof KafkaError ? error.kind : undefined;
}

/** Whether an error is transient, so that the same request may succeed later. */
export function isTransientKafkaError(error: unknown): boolean {
  return error instanceof KafkaError && error.failure === "unreachable";
}

/** Whether the server has refused a request because of a missing permission, a quota or a policy. */
export function isRefusal(error: unknown): error is KafkaError {
  return error instanceof KafkaError && ["denied", "full", "refused"].includes(error.failure);
}

/** A `catch` handler that returns `undefined` if the account lacks a permission, and rethrows all other errors. */
export function ignoreAccessDenied(error: unknown): undefined {
  if (error instanceof KafkaError && error.failure === "denied") return undefined;
  throw error;
}

/** Options of {@link KafkaConnections}. */
export interface KafkaConnectionsOptions {
  /** The loaded package `@platformatic/kafka`. */
  readonly kafka: KafkaPackage;
  /** The parsed address of the cluster. */
  readonly address: KafkaAddress;
  /** The TLS certificates. */
  readonly tls: DialTlsOptions | undefined;
  /** The clock for timeouts. */
  readonly clock: Clock;
  /** Kafka's `client.id`, by which operators set quotas. */
  readonly clientId: string;
  /** Returns an access token, for `?mechanism=oauthbearer`. */
  readonly token: (() => string | Promise<string>) | undefined;
  /** Called when a node throttles this client because of a quota, with the length of the pause in ms. */
  readonly throttled: (ms: number) => void;
}

/**
 * A pool with one connection to each node. A node responds to the requests of a connection in order, so a request that
 * waits on the server needs a separate pool.
 */
export class KafkaConnections {
  readonly #options: KafkaConnectionsOptions;
  readonly #pool: Package.ConnectionPool;
  readonly #silenceMonitors = new WeakMap<Package.Connection, SilenceMonitor>();
  /**
   * The socket error of each connection, such as a TLS alert. It is recorded here because the package reports to a
   * request only that its connection has closed.
   */
  readonly #socketErrors = new WeakMap<Package.Connection, Error>();
  /** Whether any node has ever responded. */
  #hasReachedCluster = false;

  constructor(options: KafkaConnectionsOptions) {
    const { kafka, clientId, address: { secure }, tls } = options;
    this.#options = options;
    const sasl = this.#saslOptions();
    this.#pool = new kafka.ConnectionPool(clientId, {
      requestTimeout: PACKAGE_REQUEST_TIMEOUT,
      ...secure && { tls: withCertificates({}, (part) => tls?.[part]) },
      ...sasl && { sasl },
    });
  }

  /**
   * Sends a request. The response may contain error codes, which the caller must pass to {@link check}.
   *
   * @param options `bytes` is the size of a large request. It extends the timeout, because the upload may take long.
   * @throws {KafkaError} If the node sends nothing for `timeout` ms.
   */
  async send<T>(
    node: KafkaNode,
    request: (connection: Package.Connection) => Promise<T>,
    { timeout = KAFKA_REQUEST_TIMEOUT, bytes = 0 }: { readonly timeout?: number; readonly bytes?: number } =
      {},
  ): Promise<T> {
    const connection = await this.#connect(node);
    const silenceMonitor = this.#silenceMonitorOf(connection);
    const timedOut = Promise.withResolvers<never>();
    using _watch = silenceMonitor.watch({ timeout, bytes }, () => {
      timedOut.reject(this.#timeoutError(node, timeout));
      connection.socket.destroy();
    });
    const response = await Promise.race([request(connection), timedOut.promise]).catch((error) => {
      // The package throws if a response has an error code. Return that response, so that the caller can check the
      // code.
      if (error.response !== undefined) return error.response as T;
      throw this.#toKafkaError(this.#socketErrors.get(connection) ?? error, node);
    });
    this.#hasReachedCluster = true;
    const { throttleTimeMs = 0 } = response as { readonly throttleTimeMs?: number };
    if (throttleTimeMs > 0) {
      silenceMonitor.throttled(throttleTimeMs);
      this.#options.throttled(throttleTimeMs);
    }
    return response;
  }

  /**
   * @throws {KafkaError} If the node throttles this client, because of a quota, until after `deadline` on the monotonic
   *   clock.
   */
  checkQuota(node: KafkaNode, deadline: number): void {
    const { clock, clientId } = this.#options;
    const connection = this.#pool.getEstablishedConnection(node);
    const silenceMonitor = connection && this.#silenceMonitors.get(connection);
    if (silenceMonitor === undefined || silenceMonitor.throttledUntil <= Math.max(deadline, clock.now())) {
      return;
    }
    throw this.error(
      "full",
      `the client "${clientId}" is over its quota: write less, or raise its producer_byte_rate`,
    );
  }

  /**
   * Throws if an error code in a response reports a failure.
   *
   * @param action The attempted action. It completes the error message "cannot …".
   * @param options `detail` is the server's own error message. `right` is the permission that the request needs on its
   *   topic or group.
   * @throws {KafkaError} Unless the code is 0.
   */
  check(
    code: number,
    action: string,
    { detail, right = "Read" }: { readonly detail?: string | null; readonly right?: string } = {},
  ): void {
    if (code === 0) return;
    const { kafka: { protocolErrors, protocolErrorsCodesById }, address } = this.#options;
    const { id: kind, message, canRetry } = protocolErrors[protocolErrorsCodesById[code] ?? ""] ??
      { id: `error ${code}`, message: "unknown to this client", canRetry: false };
    const failureKind = kind.endsWith("AUTHORIZATION_FAILED")
      ? "denied"
      : canRetry
      ? "unreachable"
      : "refused";
    const resource = DENIED_RESOURCE_BY_ERROR[kind];
    const advice = resource === undefined
      ? ADVICE_BY_ERROR[kind]
      : `grant this account ${right} on the ${resource}`;
    const explanation = advice ?? (detail || message).replace(/\.$/, "");
    throw new KafkaError(failureKind, `cannot ${action}: ${explanation} (${kind})`, {
      servers: address.text,
      kind,
    });
  }

  /** Creates an error that names the cluster. */
  error(failure: EngineFailure, reason: string): KafkaError {
    return new KafkaError(failure, reason, { servers: this.#options.address.text });
  }

  /** Closes all connections immediately. Pending requests fail. */
  close(): void {
    const sockets = Array.from(this.#pool, ([, connection]) => connection.socket);
    this.#pool.close(() => {});
    for (const socket of sockets) socket?.destroy();
  }

  async #connect(node: KafkaNode): Promise<Package.Connection> {
    const existingConnection = this.#pool.getEstablishedConnection(node);
    if (existingConnection?.isConnected()) return existingConnection;
    const timeoutError = () => this.#timeoutError(node, KAFKA_REQUEST_TIMEOUT);
    try {
      return await rejectAfter(
        this.#options.clock,
        KAFKA_REQUEST_TIMEOUT,
        this.#pool.get(node),
        timeoutError,
      );
    } catch (error) {
      throw this.#toKafkaError(error, node);
    }
  }

  /**
   * Returns the silence monitor of a connection. At the connection's first request, it creates the monitor and starts
   * listening to the socket.
   */
  #silenceMonitorOf(connection: Package.Connection): SilenceMonitor {
    const existingMonitor = this.#silenceMonitors.get(connection);
    if (existingMonitor !== undefined) return existingMonitor;
    const silenceMonitor = new SilenceMonitor(this.#options.clock);
    this.#silenceMonitors.set(connection, silenceMonitor);
    connection.once("error", (error) => this.#socketErrors.set(connection, error));
    connection.socket.on("data", () => silenceMonitor.heard()).setKeepAlive(true, KEEP_ALIVE_DELAY);
    return silenceMonitor;
  }

  #timeoutError(node: KafkaNode, timeout: number): KafkaError {
    return this.error("unreachable", `${hostAndPort(node)} has not responded for ${timeout / 1_000} s`);
  }

  #saslOptions(): Package.SASLOptions | undefined {
    const { address: { login }, token } = this.#options;
    if (login?.mechanism !== "OAUTHBEARER") return login;
    return {
      mechanism: login.mechanism,
      token: token!,
      oauthBearerExtensions: login.extensions,
      // Treat any text in the response as a refusal, because Kafka refuses a token with a text instead of an error code
      // (RFC 7628, section 3.2.2).
      authBytesValidator: (refusal, done) => {
        if (refusal.length === 0) done(null, refusal);
        else done(this.error("login", `the access token was refused: ${refusal}`));
      },
    };
  }

  #toKafkaError(error: unknown, node: KafkaNode): KafkaError {
    const { login, secure } = this.#options.address;
    const causes: unknown[] = [];
    for (
      let currentError = error;
      currentError !== undefined && causes.length < 8;
      currentError = Object(currentError).cause ?? Object(currentError).errors?.[0]
    ) {
      causes.push(currentError);
    }
    const kafkaError = causes.find((cause) => cause instanceof KafkaError);
    if (kafkaError !== undefined) return kafkaError;
    const reason = messageOf(causes.at(-1)).replace(/\.$/, "");
    const wasClosed = /closed|ECONNRESET|EPIPE|disconnected/i.test(reason);
    if (
      login !== undefined && !wasClosed &&
      causes.some((cause) => /SASL/.test(`${Object(cause).apiId} ${messageOf(cause)}`))
    ) {
      const userSuffix = "username" in login ? ` of "${login.username}"` : "";
      return this.error(
        "login",
        `the login${userSuffix} with ?mechanism=${login.mechanism} failed: ${reason}`,
      );
    }
    if (/certificate|requires TLS/i.test(reason)) {
      return this.error("refused", `${hostAndPort(node)}: ${reason}${secure ? "" : ": use kafkas://"}`);
    }
    // Add a hint if no node has ever responded, because Kafka closes the connection without an error message if it
    // expects another protocol.
    const hint = wasClosed && !this.#hasReachedCluster
      ? ". Check whether it expects TLS (kafkas://), a client certificate or a login, whether it limits connections, and that it is Kafka 3.5 or later"
      : "";
    return this.error("unreachable", `no connection to ${hostAndPort(node)}: ${reason}${hint}`);
  }
}
