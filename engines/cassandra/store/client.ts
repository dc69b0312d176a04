/**
 * Connects to Cassandra with the package `cassandra-driver`, and translates the driver's errors.
 *
 * @module
 */

import {
  type Address,
  hostAndPort,
  parseAddress,
  TEXT_VALUE,
} from "../../../runtime/base/system/server_address.ts";
import { EngineError, type EngineFailure } from "../../../runtime/base/system/server_errors.ts";
import { readNamedFile } from "../../../runtime/base/system/secret_files.ts";
import { rotatingCertificates, withCertificates } from "../../shared/rotation.ts";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import { checkFormat } from "../../../runtime/base/model/stored_format.ts";
import { loadPackage, rethrow } from "../../../runtime/base/system/packages.ts";
import type { DialTlsOptions, Platform } from "../../../runtime/base/system/platform.ts";

const ADDRESS_USAGE = "cassandra://user:password@host:port/keyspace";
/**
 * How long to wait for a node's response, in ms. This is longer than the node's own read and write timeouts, because
 * the node's timeout errors are more informative.
 */
const RESPONSE_TIMEOUTS = { request: 6_000, schema: 60_000 } as const;

/** The kind of failure for each Cassandra error code that guarantees that the statement had no effect. */
const FAILURE_BY_CODE: Readonly<Record<number, EngineFailure>> = {
  0x0100: "login",
  0x2000: "refused",
  0x2100: "denied",
  0x2200: "refused",
  0x2300: "refused",
};

/** The code of the error for a prepared statement that a node does not know. */
const UNPREPARED_CODE = 0x2500;

/** A page of a result. */
export interface Page<Row> {
  /** The rows of the page. */
  readonly rows: readonly Row[];
  /** The cursor for the next page, if the result has more rows. */
  readonly pageState?: string | null | undefined;
}

/** A CQL statement, and the values of its `?` placeholders. */
export type Statement = readonly [cql: string, values?: readonly unknown[]];

interface Token {
  compare(other: Token): number;
}

/** A node, with its connections. */
interface Host {
  shutdown(waitForPending: boolean): Promise<void>;
}

/** A connection to a node. */
interface Connection {
  close(): void;
  once(event: "socketClose", listener: () => void): void;
}

/** The part of the `Client` of `cassandra-driver` that muon uses. */
interface Driver {
  readonly metadata: { newToken(key: Uint8Array): Token; clearPrepared(): void };
  readonly controlConnection?: {
    readonly connection?: Connection | null;
    readonly hosts?: { on(event: "add", listener: (host: Host) => void): void };
    _createConnection?(contactPoint: string): Promise<Connection>;
    shutdown(): void;
  };
  execute(cql: string, values: readonly unknown[] | undefined, options: object): Promise<Page<unknown>>;
  shutdown(): Promise<void>;
}

type Constructor = new (...args: unknown[]) => object;

interface DriverPackage {
  readonly Client: new (options: object) => Driver;
  readonly types: { readonly consistencies: Readonly<Record<string, number>> };
  readonly policies: {
    readonly loadBalancing: Readonly<Record<"TokenAwarePolicy" | "RoundRobinPolicy", Constructor>>;
    readonly reconnection: Readonly<Record<"ExponentialReconnectionPolicy", Constructor>>;
    readonly retry: Readonly<Record<"FallthroughRetryPolicy", Constructor>>;
  };
}

/**
 * Parses the address of a Cassandra cluster.
 *
 * @throws {TypeError} If the address is invalid.
 */
export function parseCassandraAddress(address: string): Address {
  const parsedAddress = parseAddress(address, {
    engine: "Cassandra",
    usage: ADDRESS_USAGE,
    port: 9042,
    schemes: { cassandra: { secure: false } },
    path: /^\w{1,48}$/,
    options: {
      dc: TEXT_VALUE,
      consistency: /^(quorum|local_quorum)$/,
      tls: /^true$/,
      ca: TEXT_VALUE,
      servername: TEXT_VALUE,
    },
  });
  const { path, options, text } = parsedAddress;
  const invalidAddressError = (reason: string) =>
    new TypeError(`Address of Cassandra must be ${ADDRESS_USAGE}: that of ${text} ${reason}`);
  if (path === "") throw invalidAddressError("has no keyspace");
  if (options.get("consistency") === "local_quorum" && !options.has("dc")) {
    throw invalidAddressError("needs the option dc for local_quorum");
  }
  return { ...parsedAddress, secure: ["tls", "ca", "servername"].some((name) => options.has(name)) };
}

/** Runs CQL statements on a Cassandra cluster. Methods reject with an `EngineError`. */
export class CassandraClient implements AsyncDisposable {
  /** Name of the keyspace. */
  readonly keyspace: string;
  readonly #driver: Driver;
  readonly #servers: string;
  /**
   * Every host object that the driver has created. They must be shut down here: when the driver reconnects, it replaces
   * its hosts, and the old hosts keep trying to connect for ever.
   */
  readonly #hosts = new Set<Host>();
  /**
   * The driver's open control connections. They must be closed here: if two reconnections race, the driver forgets the
   * connection of the loser, which stays open.
   */
  readonly #connections = new Set<Connection>();
  #isClosed = false;
  readonly #options: Readonly<Record<"read" | "serial" | "write" | "schema", object>>;

  private constructor(
    { Client, policies, types }: DriverPackage,
    address: Address,
    sslOptions: object | undefined,
  ) {
    const { servers, user, password, options } = address;
    const { loadBalancing: { TokenAwarePolicy, RoundRobinPolicy }, reconnection, retry } = policies;
    this.keyspace = address.path;
    this.#servers = address.text;
    this.#driver = new Client({
      contactPoints: servers.map(hostAndPort),
      // Use the first server's port for all nodes, because the cluster announces its other nodes without their ports.
      protocolOptions: { port: servers[0]!.port },
      localDataCenter: options.get("dc"),
      ...(user + password === "" ? {} : { credentials: { username: user, password } }),
      sslOptions,
      policies: {
        reconnection: new reconnection.ExponentialReconnectionPolicy(100, 2_000),
        ...(options.has("dc") ? {} : { loadBalancing: new TokenAwarePolicy(new RoundRobinPolicy()) }),
      },
      pooling: { heartBeatInterval: 5_000 },
      socketOptions: { connectTimeout: 4_000, readTimeout: RESPONSE_TIMEOUTS.request },
      monitorReporting: { enabled: false },
    });
    this.#trackConnections();
    const { quorum, serial, localQuorum, localSerial } = types.consistencies;
    const [consistency, serialConsistency] = options.get("consistency") === "local_quorum"
      ? [localQuorum, localSerial]
      : [quorum, serial];
    this.#options = {
      read: { prepare: true, isIdempotent: true, consistency },
      serial: { prepare: true, isIdempotent: true, consistency: serialConsistency },
      // Never retry a write. Even an "unavailable" error can follow an accepted Paxos proposal, and a retry would then
      // find its own write and fail its condition.
      write: { prepare: true, consistency, serialConsistency, retry: new retry.FallthroughRetryPolicy() },
      schema: { readTimeout: RESPONSE_TIMEOUTS.schema },
    };
  }

  /** Connects, and checks that the keyspace exists and has a known format. */
  static async open(
    address: Address,
    { platform, tls }: { readonly platform: Platform; readonly tls: DialTlsOptions | undefined },
  ): Promise<CassandraClient> {
    const loadedPackage = await loadPackage<DriverPackage & { readonly default?: DriverPackage }>(
      "cassandra-driver",
      {
        neededBy: "Cassandra",
        load: async () => {
          try {
            return await import("cassandra-driver");
          } catch (error) {
            rethrow(error);
          }
        },
      },
    );
    const { options, secure } = address;
    const file = options.get("ca");
    const certificateFiles = await rotatingCertificates(
      async (part) =>
        part === "ca" && file ? await readNamedFile(file, { setting: "ca", platform }) : undefined,
      { platform, fallback: tls },
    );
    // Verify certificates explicitly, because `cassandra-driver` accepts any certificate by default.
    const tlsVerificationOptions = { rejectUnauthorized: true, servername: options.get("servername") };
    const sslOptions = withCertificates(tlsVerificationOptions, (part) => {
      // Reload the files in the background, because the driver has no hook that runs before it connects. If this
      // attempt fails with an old certificate, the next attempt uses the new file.
      void certificateFiles.reload();
      return certificateFiles.current[part];
    });
    const client = new CassandraClient(
      loadedPackage.default ?? loadedPackage,
      address,
      secure ? sslOptions : undefined,
    );
    try {
      await client.#checkKeyspace();
      return client;
    } catch (error) {
      await client[Symbol.asyncDispose]();
      throw error;
    }
  }

  /**
   * Reads one page of a result. A table that does not exist gives an empty page.
   *
   * @param options With `serial`, Cassandra first completes or discards the lightweight transactions that are in
   *   progress.
   */
  async read<Row>(
    [cql, values]: Statement,
    { serial, ...paging }: {
      readonly serial?: boolean;
      readonly fetchSize?: number;
      readonly pageState?: string;
    } = {},
  ): Promise<Page<Row>> {
    try {
      const options = { ...this.#options[serial ? "serial" : "read"], ...paging };
      return await this.#execute([cql, values ?? []], options) as Page<Row>;
    } catch (error) {
      if (lacksTable(error)) return { rows: [] };
      throw this.#toEngineError(error, "unreachable");
    }
  }

  /** Yields all pages of a result. Calls `fetchSize` before each page, to get the number of rows to request. */
  async *pages<Row>(
    statement: Statement,
    { fetchSize, signal }: { readonly fetchSize: () => number; readonly signal?: AbortSignal | undefined },
  ): AsyncGenerator<readonly Row[], void> {
    for (let pageState: Page<Row>["pageState"];;) {
      signal?.throwIfAborted();
      const page: Page<Row> = await this.read<Row>(statement, {
        fetchSize: fetchSize(),
        ...(pageState ? { pageState } : {}),
      });
      yield page.rows;
      if (!(pageState = page.pageState)) return;
    }
  }

  /**
   * Runs a lightweight transaction, at most once. Returns the result row, or `undefined` if the node lacks the table or
   * a column (see {@link isOutdatedSchemaError}).
   */
  async write<Row>([cql, values]: Statement): Promise<Row | undefined> {
    try {
      return (await this.#execute([cql, values ?? []], this.#options.write)).rows[0] as Row;
    } catch (error) {
      if (isOutdatedSchemaError(error)) return undefined;
      throw this.#toEngineError(error, "unknown");
    }
  }

  /**
   * Runs a statement that changes the schema. If a permission is missing, the error contains the statement, so that an
   * operator can run it.
   */
  async changeSchema(cql: string): Promise<void> {
    await this.#driver.execute(cql, undefined, this.#options.schema).catch((cause) => {
      const error = this.#toEngineError(cause, "unreachable");
      throw error.failure === "denied"
        ? this.error("denied", `${messageOf(cause)}. Ask its owner to run: ${cql}`)
        : error;
    });
  }

  /** Returns the partition token of a key. Cassandra orders the rows of a table by their tokens. */
  tokenOf(key: Uint8Array): Token {
    return this.#driver.metadata.newToken(key);
  }

  /** Returns an error that names the cluster. */
  error(failureKind: EngineFailure, reason: string): EngineError {
    return new EngineError(failureKind, reason, { engine: "Cassandra", servers: this.#servers });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    await this.#driver.shutdown();
    await this.#closeLeakedConnections();
  }

  /**
   * Tracks the hosts and control connections that the driver opens, so that they can be closed. The driver may still
   * open some after this client is closed, if a reconnection was in progress.
   */
  #trackConnections(): void {
    const controlConnection = this.#driver.controlConnection;
    controlConnection?.hosts?.on("add", (host) => {
      this.#hosts.add(host);
      if (this.#isClosed) void this.#closeLeakedConnections();
    });
    if (controlConnection?._createConnection === undefined) return;
    const createConnection = controlConnection._createConnection.bind(controlConnection);
    controlConnection._createConnection = async (contactPoint) => {
      const connection = await createConnection(contactPoint);
      if (this.#isClosed) {
        connection.close();
        throw new Error("the client is closed");
      }
      this.#connections.add(connection);
      connection.once("socketClose", () => this.#connections.delete(connection));
      return connection;
    };
  }

  /**
   * Closes the connections and hosts that would keep the process alive after the driver's own `shutdown()`. After a
   * failed connect, that `shutdown()` does nothing at all.
   */
  async #closeLeakedConnections(): Promise<void> {
    const controlConnection = this.#driver.controlConnection;
    controlConnection?.shutdown();
    for (const connection of [controlConnection?.connection, ...this.#connections]) connection?.close();
    await Promise.allSettled([...this.#hosts].map((host) => host.shutdown(false)));
  }

  #execute([cql, values]: Statement, options: object): Promise<Page<unknown>> {
    return this.#driver.execute(cql, values, options).catch((error) => {
      // Clear the prepared statements and retry once, which is safe because the statement has not run. The driver has
      // failed to prepare it again, and hides the cause, such as a dropped table.
      if (!isUnprepared(error)) throw error;
      this.#driver.metadata.clearPrepared();
      return this.#driver.execute(cql, values, options);
    });
  }

  async #checkKeyspace(): Promise<void> {
    const { keyspace } = this;
    const selectFrom = (from: string) =>
      this.read<{ table_name: string }>([`SELECT ${from}`, [keyspace]]).then(({ rows }) => rows);
    if (
      (await selectFrom("keyspace_name FROM system_schema.keyspaces WHERE keyspace_name = ?")).length === 0
    ) {
      const reason = `the keyspace ${keyspace} does not exist. Create it, with the replication that you need`;
      throw this.error("refused", reason);
    }
    for (
      const { table_name } of await selectFrom("table_name FROM system_schema.tables WHERE keyspace_name = ?")
    ) {
      // The name of the format marker has two underscores, because `muon_format_2` would be a user's table `format_2`.
      checkFormat(`the keyspace ${keyspace}`, /^muon__format_(\d+)$/.exec(table_name)?.[1]);
    }
  }

  #toEngineError(error: unknown, defaultFailure: EngineFailure): EngineError {
    const [innerError = error] = Object.values(Object(error).innerErrors ?? {});
    const { name, code } = Object(innerError);
    const failureKind = name === "AuthenticationError"
      ? "login"
      : name === "ArgumentError"
      ? "refused"
      : FAILURE_BY_CODE[code];
    // The statement was never sent if the driver found no available node.
    const wasNotSent = Object(error).name === "NoHostAvailableError";
    const reason = messageOf(Object(innerError).message ?? innerError).replace(
      /Host \S+ requires authentication.*/,
      "it demands a user and a password",
    );
    return this.error(failureKind ?? (wasNotSent ? "unreachable" : defaultFailure), reason);
  }
}

/**
 * Whether the error means that no node knew the prepared statement, or that the driver had just dropped it from its
 * cache.
 */
function isUnprepared(error: unknown): boolean {
  const { innerErrors = { error } } = Object(error);
  const errors = Object.values(innerErrors ?? {}).map(Object);
  return errors.length > 0 &&
    errors.every(({ code, message }) =>
      code === UNPREPARED_CODE || /^Unprepared response invalid/.test(message)
    );
}

function lacksTable(error: unknown): boolean {
  const { code, message } = Object(error);
  return code === 0x2200 && /^(table \S+ does not exist|unconfigured table)/i.test(message);
}

/**
 * Whether a statement was refused because the node's schema lacks the table, a column or an index that the statement
 * needs.
 */
export function isOutdatedSchemaError(error: unknown): boolean {
  const { code, failure: failureKind, message } = Object(error);
  return (code === 0x2200 || failureKind === "refused") &&
    /table \S+ does(n't| not) exist|unconfigured table|Undefined column name|ALLOW FILTERING/i.test(message);
}
