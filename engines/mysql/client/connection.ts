/**
 * One connection to MySQL or MariaDB, with the package `mysql2`.
 *
 * @module
 */

import { codeOf, isConnectionLimit } from "../../../runtime/engine_support/mysql_errors.ts";
import { bufferOf } from "../../../runtime/engine_support/node_streams.ts";
import { utf8 } from "../../../runtime/util/bytes.ts";
import type { MysqlAddress } from "./address.ts";

/** How long it may take to connect and log in, in ms. */
const CONNECTING = 4_000;
/** Time without traffic after which TCP probes a connection, in ms. NAT gateways forget a connection after some minutes. */
const KEEP_ALIVE = 60_000;

/** What muon uses of the package. */
export interface Mysql {
  /** Begins to connect. */
  createConnection(options: object): Client;
}

interface Client {
  readonly stream: { readonly bytesRead: number; destroy(): void };
  query(sql: string, done: (error: unknown, result: never) => void): void;
  execute(sql: string, values: readonly unknown[], done: (error: unknown, result: never) => void): void;
  on(event: "connect" | "error" | "end", listener: (error: unknown) => void): unknown;
  end(): void;
  destroy(): void;
}

/**
 * Runs statements on one connection. For several, the result is an array with that of each.
 *
 * @param values With them, the statement is prepared and kept. A text becomes its UTF-8.
 */
export type Query = <Result>(sql: string, values?: readonly Value[]) => Promise<Result>;

/** The value of a `?`. */
export type Value = string | number | Uint8Array | null;

/** A connection that runs one request at a time. */
export class Connection {
  /** Resolves after the login. */
  readonly opened: Promise<unknown>;
  /** Called when the connection is closed, for any reason. */
  onClose: (() => void) | undefined;
  /** After how long the server closes the connection if it is idle, in ms; `undefined` until its session is set up. */
  waitTimeout: number | undefined;
  readonly #client: Client;
  #fail: ((error: unknown) => void) | undefined;
  #failure: unknown;
  #received = 0;

  constructor(client: Client) {
    this.#client = client;
    this.opened = new Promise((resolve, reject) => {
      this.#fail = reject;
      client.on("connect", resolve);
    });
    client.on("error", (error) => this.close(error));
    client.on("end", () => this.close(new Error("the server has closed the connection")));
  }

  /** Runs statements. */
  readonly query: Query = (sql, values) =>
    new Promise((resolve, reject) => {
      if (this.#failure !== undefined) return reject(this.#failure);
      this.#fail = reject;
      const done = (error: unknown, result: never): void => error ? reject(error) : resolve(result);
      if (values === undefined) this.#client.query(sql, done);
      else this.#client.execute(sql, values.map(parameterOf), done);
    });

  /** Returns whether bytes have arrived since the last call. */
  readonly hasReceived = (): boolean => {
    const before = this.#received;
    this.#received = this.#client.stream.bytesRead;
    return this.#received > before;
  };

  /** Logs out and closes the connection. Without the logout, the server would log an aborted connection. */
  quit(): void {
    if (this.#failure === undefined) this.#client.end();
    this.close(new Error("the connection was closed"));
  }

  /** Closes the connection, which ends its transaction, and fails its request. */
  close(failure: unknown): void {
    if (this.#failure !== undefined) return;
    this.#failure = failure;
    // The package only half-closes its socket, and leaves a running query without a response.
    this.#client.destroy();
    this.#client.stream.destroy();
    this.#fail?.(failure);
    this.onClose?.();
  }
}

/** Opens the connections to one server. */
export class Connector implements Disposable {
  readonly #mysql: Mysql;
  readonly #address: MysqlAddress;
  readonly #opening = new Set<Connection>();
  /** `undefined`: it is not known whether the server has TLS. */
  #usesTls: boolean | undefined;
  #probing: Promise<Connection> | undefined;
  #closed = false;

  constructor(mysql: Mysql, address: MysqlAddress) {
    this.#mysql = mysql;
    this.#address = address;
  }

  /** Only one connection finds out that a server lacks TLS: the server blocks a host after many failed handshakes. */
  connect(): Promise<Connection> {
    if (this.#usesTls !== undefined || !this.#address.allowsPlain) return this.#open(this.#usesTls ?? true);
    if (this.#probing !== undefined) return this.#probing.then(() => this.connect());
    return this.#probing = this.#open(true).finally(() => this.#probing = undefined);
  }

  /** Gives up the connections that are not open yet. */
  [Symbol.dispose](): void {
    this.#closed = true;
    for (const connection of this.#opening) connection.close(new Error("the connection was closed"));
  }

  async #open(usesTls: boolean): Promise<Connection> {
    const { client, allowsPlain, reload } = this.#address;
    const isEncrypted = usesTls && client.ssl !== undefined;
    if (isEncrypted) await reload();
    if (this.#closed) throw new Error("the connection was closed");
    const connection = new Connection(this.#mysql.createConnection({
      ...client,
      // A copy, because the package keeps TLS sessions for each such object.
      ssl: isEncrypted ? { ...client.ssl as object } : undefined,
      connectTimeout: CONNECTING,
      keepAliveInitialDelay: KEEP_ALIVE,
      multipleStatements: true,
      flags: ["-LOCAL_FILES"],
      trace: false,
    }));
    this.#opening.add(connection);
    try {
      await connection.opened;
      this.#usesTls = usesTls;
      return connection;
    } catch (error) {
      if (allowsPlain && codeOf(error) === "HANDSHAKE_NO_SSL_SUPPORT") return await this.#open(false);
      // A server at its limit stays the same. After any other error, the next server at this address may have TLS.
      if (!isConnectionLimit(error)) this.#usesTls = undefined;
      else if (!usesTls) this.#usesTls = false;
      throw error;
    } finally {
      this.#opening.delete(connection);
    }
  }
}

function parameterOf(value: Value): unknown {
  if (value === null || typeof value === "number") return value;
  return bufferOf(typeof value === "string" ? utf8(value) : value);
}
