/**
 * A pool of the package `postgres` that makes room for the other pools of its process.
 *
 * Reads, writes and `LISTEN` have separate pools, and a role's `CONNECTION LIMIT` counts all of them. So if one pool gets
 * no connection, every pool for that server shrinks to a single connection, on which its statements wait for each other.
 *
 * @module
 */

import type { Sql } from "postgres";
import type { Clock } from "../../../runtime/system/clock.ts";
import { KeptPlans } from "./plans.ts";
import { PostgresSockets } from "./sockets.ts";

/** The function that the package exports. */
export type Postgres = (options: object) => Sql;

/** The error of a login if the server, the database or the role has as many connections as it may. */
export const TOO_MANY_CONNECTIONS = "53300";
/** Pause before the package's next attempt to connect, in s. */
const BACKOFF = 0.2;
/** How long a pool stays at a single connection at least, in ms. It may grow again when that connection has closed. */
const SHRUNK = 60_000;

/** The open clients of each process. */
const CLIENTS = new WeakMap<Clock, Set<PostgresClient>>();

/** Options of {@link PostgresClient}. */
export interface PostgresClientOptions {
  /** The package. */
  readonly postgres: Postgres;
  /** The server, as `host:port`. */
  readonly server: string;
  /** The options of the package with which to connect. */
  readonly settings: Readonly<Record<string, unknown>>;
  /** Renews the password and the certificates in the settings. Each new connection waits for it. @default {nothing} */
  readonly reload?: () => Promise<unknown>;
  /** Maximum number of connections, without that for `LISTEN`. */
  readonly connections: number;
  /** Also tells which clients belong to one process. */
  readonly clock: Clock;
  /** Called when a connection has closed. */
  readonly onClose: () => void;
}

/** The rows of a statement, with the id that the server has given its connection. */
export type Result<Row> = Row[] & { readonly state: { readonly pid: number } };

/** A pool of the package, whose size is fixed. */
interface FixedPool {
  readonly sql: Sql;
  readonly sockets: PostgresSockets;
  readonly max: number;
  readonly created: number;
}

/** Connections to one server. */
export class PostgresClient {
  readonly #options: PostgresClientOptions;
  readonly #all: Set<PostgresClient>;
  /** Pools that were replaced, and finish their statements. */
  readonly #replaced = new Set<FixedPool>();
  /** The connections that have completed a statement since the last call of {@link PostgresClient.hasReceived}. */
  readonly #completed = new Set<number>();
  readonly #plans = new KeptPlans(async () => (await this.query("DISCARD PLANS", [], false)).state.pid);
  #pool: FixedPool;
  #listener: FixedPool | undefined;

  /** Does not connect yet. */
  constructor(options: PostgresClientOptions) {
    this.#options = options;
    this.#pool = this.#create(options.connections);
    this.#all = (CLIENTS.get(options.clock) ?? new Set<PostgresClient>()).add(this);
    CLIENTS.set(options.clock, this.#all);
  }

  /** The maximum number of connections at the moment. */
  get max(): number {
    return this.#pool.max;
  }

  /** Sends a statement. */
  query<Row>(statement: string, parameters: readonly unknown[], prepare: boolean): Promise<Result<Row>> {
    const sent: Promise<unknown> = this.#pool.sql.unsafe(statement, parameters as never[], { prepare })
      .execute();
    const result = sent as Promise<Result<Row>>;
    result.then(prepare ? this.#usedPlan : this.#succeeded, this.#failed);
    return result;
  }

  /** Calls back with each notification, and without one if some may have been missed. */
  async listen(channel: string, notified: (payload?: string) => void): Promise<void> {
    if (!this.#all.has(this)) throw new Error("the connection was closed");
    const listener = this.#listener ??= this.#create(1);
    try {
      await listener.sql.listen(channel, notified, () => notified());
    } catch (error) {
      // Version 3 of the package would return this error for ever.
      if (this.#listener === listener) this.#listener = undefined;
      void close(listener);
      this.#failed(error);
      throw error;
    }
  }

  /**
   * Returns whether a connection has received a part of a long response since the last call. Connections that complete
   * statements do not count, as they would hide another connection that is silent.
   */
  hasReceived(): boolean {
    const pools = [this.#pool, ...this.#replaced];
    const receiving = pools.reduce((count, { sockets }) => count + sockets.countReceiving(), 0);
    const completing = this.#completed.size;
    this.#completed.clear();
    return receiving > completing;
  }

  /** Closes all connections, and fails their statements. */
  async close(): Promise<void> {
    this.#all.delete(this);
    for (const { sockets } of this.#replaced) sockets.destroy();
    await Promise.all([close(this.#pool), this.#listener && close(this.#listener)]);
  }

  /** The result of several statements is a list of results, which has no state. */
  readonly #succeeded = ({ state }: Partial<Result<unknown>>): void =>
    void this.#completed.add(state?.pid ?? 0);

  readonly #usedPlan = (result: Result<unknown>): void => {
    this.#succeeded(result);
    this.#plans.used(result.state.pid);
  };

  /** Version 3 of the package fails a statement for which its pool cannot grow. */
  readonly #failed = (error: unknown): void => {
    if (Object(error).code !== TOO_MANY_CONNECTIONS) return;
    this.#resize(1);
    this.#makeRoom();
  };

  #create(max: number): FixedPool {
    const { postgres, settings, reload, clock } = this.#options;
    const sockets = new PostgresSockets(reload);
    const sql = postgres({
      ...settings,
      ...sockets.option,
      max,
      fetch_types: false,
      onnotice: () => {},
      onclose: () => this.#closed(sql),
      // Version 4 of the package repeats a refused login for seconds, and shows that only by this call.
      backoff: (failures: number): number => {
        if (failures > 0 && sockets.size === 0) this.#makeRoom();
        return BACKOFF;
      },
    });
    return { sql, sockets, max, created: clock.now() };
  }

  #closed(sql: Sql): void {
    const { clock, connections, onClose } = this.#options;
    if (sql !== this.#pool.sql) return;
    this.#completed.clear();
    if (clock.now() - this.#pool.created >= SHRUNK) this.#resize(connections);
    onClose();
  }

  #makeRoom(): void {
    for (const client of this.#all) {
      if (client.#options.server === this.#options.server && client.#pool.sockets.size > 1) client.#resize(1);
    }
  }

  #resize(max: number): void {
    const old = this.#pool;
    if (old.max === max || !this.#all.has(this)) return;
    this.#pool = this.#create(max);
    this.#replaced.add(old);
    void old.sql.end().then(() => this.#replaced.delete(old));
    this.#options.onClose();
  }
}

/** The package does not know the sockets that are still connecting. */
async function close({ sql, sockets }: FixedPool): Promise<void> {
  await sql.end({ timeout: 0 });
  sockets.destroy();
}
