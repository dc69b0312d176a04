/**
 * The connection to Cassandra, by the package `cassandra-driver`, and what its errors mean.
 *
 * @module
 */

import { type Address, hostAndPort, parseAddress, TEXT } from "../../../runtime/engine_support/address.ts";
import { EngineError, type Failure } from "../../../runtime/engine_support/errors.ts";
import { readNamedFile } from "../../../runtime/engine_support/files.ts";
import { rotatingCertificates, withCertificates } from "../../../runtime/engine_support/rotation.ts";
import { messageOf } from "../../../runtime/model/errors.ts";
import { checkFormat } from "../../../runtime/model/stored_format.ts";
import { loadPackage, rethrow } from "../../../runtime/system/packages.ts";
import type { DialTlsOptions, Platform } from "../../../runtime/system/platform.ts";

const USAGE = "cassandra://user:password@host:port/keyspace";
/** How long a node may take, in ms: longer than its own timeouts for writes and reads, whose errors say more. */
const TIMEOUT = { request: 6_000, schema: 60_000 } as const;

/** The codes of Cassandra's errors that say that nothing was done. */
const FAILURES: Readonly<Record<number, Failure>> = {
  0x0100: "login",
  0x2000: "refused",
  0x2100: "denied",
  0x2200: "refused",
  0x2300: "refused",
};

/** The code of the error for a prepared statement that a node does not know. */
const UNPREPARED = 0x2500;

/** A page of a result. */
export interface Page<Row> {
  /** Its rows. */
  readonly rows: readonly Row[];
  /** Continues the result, if it has more. */
  readonly pageState?: string | null | undefined;
}

/** A statement and the values of its markers. */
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

/** What is used of the package's client. */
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

type Class = new (...args: unknown[]) => object;

interface Package {
  readonly Client: new (options: object) => Driver;
  readonly types: { readonly consistencies: Readonly<Record<string, number>> };
  readonly policies: {
    readonly loadBalancing: Readonly<Record<"TokenAwarePolicy" | "RoundRobinPolicy", Class>>;
    readonly reconnection: Readonly<Record<"ExponentialReconnectionPolicy", Class>>;
    readonly retry: Readonly<Record<"FallthroughRetryPolicy", Class>>;
  };
}

/**
 * Reads an address.
 *
 * @throws {TypeError} If it is invalid.
 */
export function parseCassandraAddress(address: string): Address {
  const parsed = parseAddress(address, {
    engine: "Cassandra",
    usage: USAGE,
    port: 9042,
    schemes: { cassandra: { secure: false } },
    path: /^\w{1,48}$/,
    options: { dc: TEXT, consistency: /^(quorum|local_quorum)$/, tls: /^true$/, ca: TEXT, servername: TEXT },
  });
  const { path, options, text } = parsed;
  const invalid = (why: string) =>
    new TypeError(`Address of Cassandra must be ${USAGE}: that of ${text} ${why}`);
  if (path === "") throw invalid("has no keyspace");
  if (options.get("consistency") === "local_quorum" && !options.has("dc")) {
    throw invalid("needs the option dc for local_quorum");
  }
  return { ...parsed, secure: ["tls", "ca", "servername"].some((name) => options.has(name)) };
}

/** Runs statements. Methods reject with an `EngineError`. */
export class CassandraClient implements AsyncDisposable {
  /** Name of the keyspace. */
  readonly keyspace: string;
  readonly #driver: Driver;
  readonly #servers: string;
  /** All that the driver has had. When it reconnects, it replaces them, and leaves the old ones connecting for ever. */
  readonly #hosts = new Set<Host>();
  /** Its control connections. If two reconnections race, it forgets the loser's, which stays open. */
  readonly #connections = new Set<Connection>();
  #closed = false;
  readonly #options: Readonly<Record<"read" | "serial" | "write" | "schema", object>>;

  private constructor(
    { Client, policies, types }: Package,
    address: Address,
    sslOptions: object | undefined,
  ) {
    const { servers, user, password, options } = address;
    const { loadBalancing: { TokenAwarePolicy, RoundRobinPolicy }, reconnection, retry } = policies;
    this.keyspace = address.path;
    this.#servers = address.text;
    this.#driver = new Client({
      contactPoints: servers.map(hostAndPort),
      // The cluster names its other nodes without their ports.
      protocolOptions: { port: servers[0]!.port },
      localDataCenter: options.get("dc"),
      ...(user + password === "" ? {} : { credentials: { username: user, password } }),
      sslOptions,
      policies: {
        reconnection: new reconnection.ExponentialReconnectionPolicy(100, 2_000),
        ...(options.has("dc") ? {} : { loadBalancing: new TokenAwarePolicy(new RoundRobinPolicy()) }),
      },
      pooling: { heartBeatInterval: 5_000 },
      socketOptions: { connectTimeout: 4_000, readTimeout: TIMEOUT.request },
      monitorReporting: { enabled: false },
    });
    this.#trackLeftovers();
    const { quorum, serial, localQuorum, localSerial } = types.consistencies;
    const [consistency, serialConsistency] = options.get("consistency") === "local_quorum"
      ? [localQuorum, localSerial]
      : [quorum, serial];
    this.#options = {
      read: { prepare: true, isIdempotent: true, consistency },
      serial: { prepare: true, isIdempotent: true, consistency: serialConsistency },
      // Even "unavailable" can follow an accepted proposal. A second try would then find its own write, and fail.
      write: { prepare: true, consistency, serialConsistency, retry: new retry.FallthroughRetryPolicy() },
      schema: { readTimeout: TIMEOUT.schema },
    };
  }

  /** Connects, and checks that the keyspace exists and has a known format. */
  static async open(
    address: Address,
    { platform, tls }: { readonly platform: Platform; readonly tls: DialTlsOptions | undefined },
  ): Promise<CassandraClient> {
    const loaded = await loadPackage<Package & { readonly default?: Package }>("cassandra-driver", {
      neededBy: "Cassandra",
      load: async () => {
        try {
          return await import("cassandra-driver");
        } catch (error) {
          rethrow(error);
        }
      },
    });
    const { options, secure } = address;
    const file = options.get("ca");
    const files = await rotatingCertificates(
      async (part) =>
        part === "ca" && file ? await readNamedFile(file, { setting: "ca", platform }) : undefined,
      { platform, fallback: tls },
    );
    // The package's default is to accept any certificate.
    const checks = { rejectUnauthorized: true, servername: options.get("servername") };
    const ssl = withCertificates(checks, (part) => {
      // The package has no hook before it connects. If this attempt fails, the next one has the new file.
      void files.reload();
      return files.current[part];
    });
    const client = new CassandraClient(loaded.default ?? loaded, address, secure ? ssl : undefined);
    try {
      await client.#checkKeyspace();
      return client;
    } catch (error) {
      await client[Symbol.asyncDispose]();
      throw error;
    }
  }

  /**
   * Reads a page. A table that does not exist is empty.
   *
   * @param options `serial`: it first completes or rules out the writes that are under way.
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
      throw this.#translate(error, "unreachable");
    }
  }

  /** Reads all pages of a result. It asks `fetchSize` for the number of rows before each. */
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

  /** Runs a lightweight transaction, at most once. Returns its row, or `undefined` if it {@link isOutdated}. */
  async write<Row>([cql, values]: Statement): Promise<Row | undefined> {
    try {
      return (await this.#execute([cql, values ?? []], this.#options.write)).rows[0] as Row;
    } catch (error) {
      if (isOutdated(error)) return undefined;
      throw this.#translate(error, "unknown");
    }
  }

  /** Changes the schema. The error for a missing right has the statement, so that an operator can run it. */
  async define(cql: string): Promise<void> {
    await this.#driver.execute(cql, undefined, this.#options.schema).catch((cause) => {
      const error = this.#translate(cause, "unreachable");
      throw error.failure === "denied"
        ? this.error("denied", `${messageOf(cause)}. Ask its owner to run: ${cql}`)
        : error;
    });
  }

  /** Returns the token of a key, by which the rows of a table are ordered. */
  tokenOf(key: Uint8Array): Token {
    return this.#driver.metadata.newToken(key);
  }

  /** Returns an error that names the cluster. */
  error(failure: Failure, reason: string): EngineError {
    return new EngineError(failure, reason, { engine: "Cassandra", servers: this.#servers });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true;
    await this.#driver.shutdown();
    await this.#endLeftovers();
  }

  /** Collects what the driver opens. It may still do so after the close, if a reconnection was under way. */
  #trackLeftovers(): void {
    const control = this.#driver.controlConnection;
    control?.hosts?.on("add", (host) => {
      this.#hosts.add(host);
      if (this.#closed) void this.#endLeftovers();
    });
    if (control?._createConnection === undefined) return;
    const create = control._createConnection.bind(control);
    control._createConnection = async (contactPoint) => {
      const connection = await create(contactPoint);
      if (this.#closed) {
        connection.close();
        throw new Error("the client is closed");
      }
      this.#connections.add(connection);
      connection.once("socketClose", () => this.#connections.delete(connection));
      return connection;
    };
  }

  /** Ends what would keep the process alive after the driver's own shutdown. After a failed connect, that does nothing. */
  async #endLeftovers(): Promise<void> {
    const control = this.#driver.controlConnection;
    control?.shutdown();
    for (const connection of [control?.connection, ...this.#connections]) connection?.close();
    await Promise.allSettled([...this.#hosts].map((host) => host.shutdown(false)));
  }

  #execute([cql, values]: Statement, options: object): Promise<Page<unknown>> {
    return this.#driver.execute(cql, values, options).catch((error) => {
      // It has not run. The driver has failed to prepare it again, and hides why, such as a table that was dropped.
      if (!isUnprepared(error)) throw error;
      this.#driver.metadata.clearPrepared();
      return this.#driver.execute(cql, values, options);
    });
  }

  async #checkKeyspace(): Promise<void> {
    const { keyspace } = this;
    const select = (from: string) =>
      this.read<{ table_name: string }>([`SELECT ${from}`, [keyspace]]).then(({ rows }) => rows);
    if ((await select("keyspace_name FROM system_schema.keyspaces WHERE keyspace_name = ?")).length === 0) {
      const reason = `the keyspace ${keyspace} does not exist. Create it, with the replication that you need`;
      throw this.error("refused", reason);
    }
    for (
      const { table_name } of await select("table_name FROM system_schema.tables WHERE keyspace_name = ?")
    ) {
      // With one "_", it would be the name of the table format_2.
      checkFormat(`the keyspace ${keyspace}`, /^muon__format_(\d+)$/.exec(table_name)?.[1]);
    }
  }

  #translate(error: unknown, otherwise: Failure): EngineError {
    const [inner = error] = Object.values(Object(error).innerErrors ?? {});
    const { name, code } = Object(inner);
    const failure = name === "AuthenticationError"
      ? "login"
      : name === "ArgumentError"
      ? "refused"
      : FAILURES[code];
    // The driver has found no node to send it to.
    const unsent = Object(error).name === "NoHostAvailableError";
    const reason = messageOf(Object(inner).message ?? inner).replace(
      /Host \S+ requires authentication.*/,
      "it demands a user and a password",
    );
    return this.error(failure ?? (unsent ? "unreachable" : otherwise), reason);
  }
}

/** Whether no node knew the prepared statement, or the driver had just forgotten it. */
function isUnprepared(error: unknown): boolean {
  const { innerErrors = { error } } = Object(error);
  const all = Object.values(innerErrors ?? {}).map(Object);
  return all.length > 0 &&
    all.every(({ code, message }) => code === UNPREPARED || /^Unprepared response invalid/.test(message));
}

function lacksTable(error: unknown): boolean {
  const { code, message } = Object(error);
  return code === 0x2200 && /^(table \S+ does not exist|unconfigured table)/i.test(message);
}

/** Whether a statement was refused because the node lacks its table, one of its columns, or an index. */
export function isOutdated(error: unknown): boolean {
  const { code, failure, message } = Object(error);
  return (code === 0x2200 || failure === "refused") &&
    /table \S+ does(n't| not) exist|unconfigured table|Undefined column name|ALLOW FILTERING/i.test(message);
}
