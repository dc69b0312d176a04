/**
 * One connection to MySQL or MariaDB, with the package `mysql2`.
 *
 * @module
 */

import { codeOf, isConnectionLimit } from "./errors.ts";
import { bufferOf } from "../../shared/node_streams.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import type { MysqlAddress } from "./address.ts";

/** How long it may take to connect and log in, in ms. */
const CONNECT_TIMEOUT = 4_000;
/**
 * The idle time after which TCP sends keep-alive probes, in ms. NAT gateways forget an idle connection after a few
 * minutes.
 */
const KEEP_ALIVE_DELAY = 60_000;

/** The part of the package `mysql2` that muon uses. */
export interface MysqlDriver {
  /** Creates a connection, which starts to connect at once. */
  createConnection(options: object): DriverConnection;
}

interface DriverConnection {
  readonly stream: { readonly bytesRead: number; destroy(): void };
  query(sql: string, onResult: (error: unknown, result: never) => void): void;
  execute(sql: string, values: readonly unknown[], done: (error: unknown, result: never) => void): void;
  on(event: "connect" | "error" | "end", listener: (error: unknown) => void): unknown;
  end(): void;
  destroy(): void;
}

/**
 * Runs SQL on one connection. If the SQL has several statements, the result is an array with the result of each.
 *
 * @param values The values of the placeholders. If they are given, the statement is prepared and cached. A string is
 *   sent as its UTF-8 bytes.
 */
export type Query = <Result>(sql: string, values?: readonly MysqlParameter[]) => Promise<Result>;

/** The value of a `?` placeholder. */
export type MysqlParameter = string | number | Uint8Array | null;

/** A connection that runs one request at a time. */
export class Connection {
  /** Resolves after the login. */
  readonly opened: Promise<unknown>;
  /** Called when the connection is closed, for any reason. */
  onClose: (() => void) | undefined;
  /**
   * The idle time after which the server closes the connection (`wait_timeout`), in ms. `undefined` until the session
   * is set up.
   */
  waitTimeout: number | undefined;
  readonly #client: DriverConnection;
  #rejectRequest: ((error: unknown) => void) | undefined;
  #failure: unknown;
  #lastBytesRead = 0;

  constructor(client: DriverConnection) {
    this.#client = client;
    this.opened = new Promise((resolve, reject) => {
      this.#rejectRequest = reject;
      client.on("connect", resolve);
    });
    client.on("error", (error) => this.close(error));
    client.on("end", () => this.close(new Error("the server has closed the connection")));
  }

  /** Runs SQL on this connection. */
  readonly query: Query = (sql, values) =>
    new Promise((resolve, reject) => {
      if (this.#failure !== undefined) return reject(this.#failure);
      this.#rejectRequest = reject;
      const onResult = (error: unknown, result: never): void => error ? reject(error) : resolve(result);
      if (values === undefined) this.#client.query(sql, onResult);
      else this.#client.execute(sql, values.map(parameterOf), onResult);
    });

  /** Returns whether any bytes have arrived from the server since this function was last called. */
  readonly hasReceived = (): boolean => {
    const previousBytesRead = this.#lastBytesRead;
    this.#lastBytesRead = this.#client.stream.bytesRead;
    return this.#lastBytesRead > previousBytesRead;
  };

  /** Logs out and closes the connection. Without the logout, the server would log an aborted connection. */
  quit(): void {
    if (this.#failure === undefined) this.#client.end();
    this.close(new Error("the connection was closed"));
  }

  /** Closes the connection at once. This ends its open transaction, and rejects the running request with `failure`. */
  close(failure: unknown): void {
    if (this.#failure !== undefined) return;
    this.#failure = failure;
    // Destroy the socket too. `mysql2` only half-closes it, and leaves a running query without a response.
    this.#client.destroy();
    this.#client.stream.destroy();
    this.#rejectRequest?.(failure);
    this.onClose?.();
  }
}

/** Opens the connections to one server. */
export class Connector implements Disposable {
  readonly #driver: MysqlDriver;
  readonly #address: MysqlAddress;
  readonly #openingConnections = new Set<Connection>();
  /** Whether connections to the server use TLS, or `undefined` if it is not known yet whether the server supports TLS. */
  #usesTls: boolean | undefined;
  #tlsProbe: Promise<Connection> | undefined;
  #isClosed = false;

  constructor(mysql: MysqlDriver, address: MysqlAddress) {
    this.#driver = mysql;
    this.#address = address;
  }

  /**
   * Opens a connection. While it is unknown whether the server supports TLS, only one connection tries, and the others
   * wait for the result. The server blocks a host after many failed handshakes.
   */
  connect(): Promise<Connection> {
    if (this.#usesTls !== undefined || !this.#address.allowsPlain) {
      return this.#openConnection(this.#usesTls ?? true);
    }
    if (this.#tlsProbe !== undefined) return this.#tlsProbe.then(() => this.connect());
    return this.#tlsProbe = this.#openConnection(true).finally(() => this.#tlsProbe = undefined);
  }

  /** Cancels the connections that are still being opened. */
  [Symbol.dispose](): void {
    this.#isClosed = true;
    for (const connection of this.#openingConnections) {
      connection.close(new Error("the connection was closed"));
    }
  }

  async #openConnection(usesTls: boolean): Promise<Connection> {
    const { client, allowsPlain, reload } = this.#address;
    const isEncrypted = usesTls && client.ssl !== undefined;
    if (isEncrypted) await reload();
    if (this.#isClosed) throw new Error("the connection was closed");
    const connection = new Connection(this.#driver.createConnection({
      ...client,
      // Pass a new copy each time, because `mysql2` caches TLS sessions for each `ssl` object.
      ssl: isEncrypted ? { ...client.ssl as object } : undefined,
      connectTimeout: CONNECT_TIMEOUT,
      keepAliveInitialDelay: KEEP_ALIVE_DELAY,
      multipleStatements: true,
      flags: ["-LOCAL_FILES"],
      trace: false,
    }));
    this.#openingConnections.add(connection);
    try {
      await connection.opened;
      this.#usesTls = usesTls;
      return connection;
    } catch (error) {
      if (allowsPlain && codeOf(error) === "HANDSHAKE_NO_SSL_SUPPORT") {
        return await this.#openConnection(false);
      }
      // Remember whether the server uses TLS if it has only reached its connection limit. Forget it after any other
      // error, because the next server at this address may support TLS.
      if (!isConnectionLimit(error)) this.#usesTls = undefined;
      else if (!usesTls) this.#usesTls = false;
      throw error;
    } finally {
      this.#openingConnections.delete(connection);
    }
  }
}

function parameterOf(value: MysqlParameter): unknown {
  if (value === null || typeof value === "number") return value;
  return bufferOf(typeof value === "string" ? utf8(value) : value);
}
